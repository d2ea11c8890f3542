//! The text of the call with which a tool compares the SCRAM credentials of two regions. Its request has no lines.

/// One line of the response. Every new password gets a random salt, so only copies of a credential share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Salt<'a> {
    /// The code of the SCRAM mechanism.
    pub mechanism: i8,
    /// The hash of the salt, which any client may learn.
    pub hash: u64,
    /// The user's name.
    pub user: &'a str,
}

impl<'a> Salt<'a> {
    /// Its line.
    pub fn encode(self) -> String {
        format!("{} {:x} {}", self.mechanism, self.hash, self.user)
    }

    /// The inverse of [`Salt::encode`].
    pub fn decode(line: &'a str) -> Option<Salt<'a>> {
        let (mechanism, rest) = line.split_once(' ')?;
        let (hash, user) = rest.split_once(' ')?;
        Some(Salt { mechanism: mechanism.parse().ok()?, hash: u64::from_str_radix(hash, 16).ok()?, user })
    }
}
