//! Why a call to a registry failed.

/// A failed call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The client's settings are invalid.
    #[error("{0}")]
    Settings(String),
    /// No response arrived.
    #[error("{0}")]
    Unreachable(String),
    /// The registry responded with an error.
    #[error("{message}")]
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The API's `error_code`, such as 40401, or the status if the response has none.
        code: i64,
        /// The registry's explanation.
        message: String,
    },
    /// The response is not what the API specifies.
    #[error("the registry's response to {0} is not valid; check that the URL is that of a schema registry")]
    Malformed(String),
    /// A schema, or one of its references, cannot be used.
    #[error("{0}")]
    Schema(String),
}

impl Error {
    /// Whether the registry has no such subject, version or schema.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Error::Rejected { code: 40400..=40499, .. })
    }
}
