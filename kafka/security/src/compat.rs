//! The names of release 0.3 that have been replaced. The binary uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items.

use crate::tls::session::{Session, Side};

pub(crate) mod in_acl {
    pub use crate::acl::Requester as Asker;
}

impl<S: Side> Session<S> {
    #[doc(hidden)]
    #[deprecated(note = "use `wants_write`")]
    pub fn has_words(&self) -> bool {
        self.wants_write()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `take_alert`")]
    pub fn last_words(&mut self) -> Vec<u8> {
        self.take_alert()
    }
}
