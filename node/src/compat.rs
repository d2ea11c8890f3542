//! The paths of release 0.1 that later releases renamed. The binary uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items.

use crate::config::Level;
use crate::endpoints::Bound;
use std::net::TcpListener;

impl Level {
    /// The operator need not act. As a constant, it still works in patterns.
    #[doc(hidden)]
    #[deprecated(note = "use `Level::WithoutEffect`")]
    #[expect(non_upper_case_globals, reason = "it stands in for a variant")]
    pub const Info: Level = Level::WithoutEffect;
}

impl Bound {
    /// The socket that a shard accepts from. Panics if only QUIC serves the listener, which release 0.1 could not configure.
    #[doc(hidden)]
    #[deprecated(note = "use `ShardSockets::of`")]
    pub fn socket_of(&self, shard: usize) -> &TcpListener {
        self.tcp_socket(shard).unwrap_or_else(|| panic!("listener {} has no TCP socket", self.name))
    }
}

pub(crate) mod in_root {
    #[deprecated(note = "use `node::shards`")]
    pub mod crew {
        pub use crate::shards::{Contents, ShardSettings as Orders, Shards as Crew, ShardsError as CrewError};
    }
}

pub(crate) mod in_cold {
    pub use crate::cold::Wait as Patience;
}
