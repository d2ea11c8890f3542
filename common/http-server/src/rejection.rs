//! Why a port does not accept a request's credentials.

use std::fmt;

/// Clients give up when their credentials are called wrong. So a node says that only if it has loaded all that could
/// prove them right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The credentials are missing or wrong: 401 or 403.
    Invalid(String),
    /// The users, ACLs or keys that decide are not loaded yet: 503, which clients retry, also on another node.
    NotLoaded(String),
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Rejection::Invalid(why) | Rejection::NotLoaded(why)) = self;
        f.write_str(why)
    }
}
