//! What the other crates of this workspace need from the broker. **Unsupported**: anything here may change or disappear in any
//! release.

pub use crate::serve::bundle::ProduceBundle;
pub use crate::serve::shard_message::{ShardEffect, ShardMessage};
pub use crate::serve::strays::StrayTask;
