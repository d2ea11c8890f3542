//! What can be wrong with a schema, a change to it, or a payload.

use std::fmt;

/// A schema is invalid or exceeds a limit. The text says what is wrong and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ParseError(pub String);

/// A payload does not match its schema, or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub String);

/// A JSON document does not match the schema. The text names the field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EncodeError(pub String);

/// One reason why a reader cannot read a writer's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The name that other registries give this case, such as `READER_FIELD_MISSING_DEFAULT_VALUE`. Clients' tests match on it.
    pub kind: &'static str,
    /// Where in the schema, such as `/fields/2`.
    pub path: String,
    /// What is wrong, with the field's name. It says "reader" and "writer", because either can be the new schema.
    pub problem: String,
    /// What to do about it.
    pub remedy: String,
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}; {}", self.kind, self.path, self.problem, self.remedy)
    }
}
