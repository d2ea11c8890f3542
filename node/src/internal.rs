//! Items that are public only for the `ringlog` binary, the simulator and the fuzzer.
//!
//! They are unsupported: any release may change or remove them.

pub use crate::counters::ShardCounters;
pub use crate::credential_reload::CredentialReloader;
pub use crate::disk_reads::{DiskReadQueue, MAX_WAIT_MS};
pub use crate::lifecycle::Lifecycle;
pub use crate::mailboxes::{Mailboxes, mesh};
pub use crate::reconfig::{MainThreadTask, Reconfigurer};
pub use crate::request_kinds::{is_produce, is_serialized, may_overtake};
