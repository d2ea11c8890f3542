//! The paths and methods of earlier releases that were renamed, or moved to the `transport` crate.
//! The binary uses none of them.

#![expect(deprecated, reason = "it refers to the released `Transport` trait")]

use crate::TcpTransport;
use std::ops::{Deref, DerefMut};
use transport::{Migration, MigrationState, Transport};

pub(crate) mod in_root {
    pub use transport::{Migration as Leaving, MigrationState as Moving, TransportCounters as Tally};
}

pub(crate) mod in_limits {
    pub use transport::Limits;
}

/// Lets callers of release 0.1, which do not import [`Transport`], call its methods. Inherent wrappers would instead
/// shadow the trait for the callers of later releases, and cause warnings there.
#[doc(hidden)]
impl Deref for TcpTransport {
    type Target = dyn Transport;

    fn deref(&self) -> &Self::Target {
        self
    }
}

#[doc(hidden)]
impl DerefMut for TcpTransport {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self
    }
}

impl TcpTransport {
    #[doc(hidden)]
    #[deprecated(note = "use `used_bytes`")]
    pub fn spent_bytes(&self) -> usize {
        self.used_bytes()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `enable_migration`")]
    pub fn share(&mut self, me: usize) {
        self.enable_migration(me);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `poll_migration`")]
    pub fn poll_leaving(&mut self) -> Option<Migration> {
        self.poll_migration()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `abort_migration`")]
    pub fn lose(&mut self, moving: &MigrationState) {
        self.abort_migration(moving);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `timer_count`")]
    pub fn time_count(&self) -> usize {
        self.timer_count()
    }
}
