//! The bounds on untrusted schemas and payloads. A stack overflow would abort the broker, so every recursion is bounded.

use crate::{Dependency, ParseError};

/// The size of one schema. With its escapes and key, it must also fit in a record of `_schemas`.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The size of a schema together with all its dependencies.
pub const TOTAL_BYTES_MAX: usize = 8 << 20;
/// The number of a schema's transitive references.
pub const DEPENDENCIES_MAX: usize = 1000;
/// The length of a chain of references, which the caller that resolves them checks.
pub const REFERENCE_DEPTH_MAX: usize = 32;
/// The nesting of brackets in a schema or a document, and of values in a payload.
pub const DEPTH_MAX: usize = 100;
/// The steps of one comparison, in which parts that did not change are free. Named types and `$ref` can make a small schema expand
/// exponentially.
pub const COMPARISON_STEPS_MAX: usize = 2_000_000;
/// The number of incompatibilities that a comparison reports.
pub const INCOMPATIBILITIES_MAX: usize = 50;
/// The size of a decoded payload. An array of nulls takes no bytes per element, so the input does not bound it.
pub const DECODED_BYTES_MAX: usize = 32 << 20;
/// The stack that every operation stays within, in an unoptimized build too. It is the default of Rust's threads.
pub const STACK_BYTES: usize = 2 << 20;

pub(crate) fn check_sizes(text: &str, dependencies: &[Dependency<'_>]) -> Result<(), ParseError> {
    let total = text.len() + dependencies.iter().map(|it| it.text.len()).sum::<usize>();
    let problem = if text.len() > SCHEMA_BYTES_MAX {
        format!("the schema has {} bytes, and the limit is {SCHEMA_BYTES_MAX}; split it with references", text.len())
    } else if dependencies.len() > DEPENDENCIES_MAX {
        format!("the schema depends on {} others, and the limit is {DEPENDENCIES_MAX}", dependencies.len())
    } else if total > TOTAL_BYTES_MAX {
        format!("the schema and its references have {total} bytes, and the limit is {TOTAL_BYTES_MAX}")
    } else {
        return Ok(());
    };
    Err(ParseError(problem))
}
