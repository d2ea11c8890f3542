//! The errors of the REST API, with Confluent's codes. Clients match on the first words of some messages.
//!
//! `registry_client::Remedy` matches on the advice that names an HTTP call or a parameter.

use crate::json::{number, object, string};

/// An `error_code`. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    Unauthenticated = 401,
    Forbidden = 40301,
    NoRoute = 404,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoSubjectConfig = 40408,
    NoSubjectMode = 40409,
    MethodNotAllowed = 405,
    Incompatible = 409,
    TooLarge = 413,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    ContextNotEmpty = 42211,
    Store = 50001,
    Timeout = 50002,
    NotLoaded = 50301,
}

/// A request's failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) code: Code,
    pub(crate) message: String,
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Code {
    pub(crate) fn with(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into() }
    }
}

impl Error {
    pub(crate) fn subject_not_found(subject: &str) -> Error {
        Code::SubjectNotFound.with(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn version_not_found(version: i32) -> Error {
        Code::VersionNotFound.with(format!("Version {version} not found."))
    }

    pub(crate) fn invalid_schema(reason: impl std::fmt::Display) -> Error {
        Code::InvalidSchema.with(format!("Invalid schema: {reason}"))
    }

    pub(crate) fn store(reason: impl std::fmt::Display) -> Error {
        Code::Store.with(format!(
            "The topic `_schemas` is not available: {reason}. Try again, or see `ringlog cluster status`."
        ))
    }

    /// The HTTP status and the body.
    pub(crate) fn response(&self) -> (u16, String) {
        let code = self.code as u16;
        let body = object([("error_code", number(code)), ("message", string(&self.message))]);
        (if code < 1000 { code } else { code / 100 }, body.to_string())
    }
}
