//! The names of release 0.3 that have been replaced. The binary uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items.

pub(crate) mod in_acl {
    pub use crate::acl::Requester as Asker;
}
