//! The request of the call for stray directories. Each line of its response is a [`Stray`](crate::strays::Stray).

/// What a tool wants of a broker's stray directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// List them.
    List,
    /// Delete the one with this path.
    Delete(&'a str),
}

impl<'a> Request<'a> {
    /// Its line, if it has one.
    pub fn encode(self) -> Option<String> {
        match self {
            Request::List => None,
            Request::Delete(path) => Some(path.to_owned()),
        }
    }

    /// The inverse of [`Request::encode`].
    pub fn decode(line: Option<&'a str>) -> Request<'a> {
        line.map_or(Request::List, Request::Delete)
    }
}
