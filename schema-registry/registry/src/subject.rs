//! Subject names. `:.name:orders` is `orders` in the context `.name`, and `:.name:` is that context itself.

use crate::error::{Code, Result};
use crate::limits::SUBJECT_BYTES_MAX;

/// The scope in which Confluent 8 keeps settings for all contexts.
pub(crate) const GLOBAL_SCOPE: &str = ":.__GLOBAL:";

/// The context of unqualified subjects.
pub(crate) const DEFAULT_CONTEXT: &str = ".";

/// The context and the bare name.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    if !subject.starts_with(":.") {
        return (DEFAULT_CONTEXT, subject);
    }
    subject[1..].split_once(':').unwrap_or((&subject[1..], ""))
}

pub(crate) fn context(subject: &str) -> &str {
    split(subject).0
}

/// The stored form of `subject`, which belongs to `context` unless it names its own.
///
/// A stored form is its own stored form. Otherwise a request would be checked under one name, and its record applied under another.
pub(crate) fn qualify(context: &str, subject: &str) -> String {
    let full = if subject.starts_with(":.") { subject.to_owned() } else { format!(":{context}:{subject}") };
    let (context, name) = split(full.trim_start_matches(":.:"));
    if context == DEFAULT_CONTEXT { name.to_owned() } else { format!(":{context}:{name}") }
}

/// Like [`qualify`], for a name that a client has chosen.
pub(crate) fn checked(context: &str, subject: &str) -> Result<String> {
    let subject = qualify(context, subject);
    if subject.len() > SUBJECT_BYTES_MAX || subject.chars().any(char::is_control) {
        let message = format!("A subject has at most {SUBJECT_BYTES_MAX} bytes, and no control characters.");
        return Err(Code::InvalidSubject.with(message));
    }
    Ok(subject)
}

/// The topic whose ACLs apply.
pub(crate) fn topic(subject: &str) -> &str {
    let name = split(subject).1;
    name.strip_suffix("-value").or_else(|| name.strip_suffix("-key")).unwrap_or(name)
}

/// Whether `subjectPrefix` selects the subject. The context `:*:` stands for all.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    match prefix.strip_prefix(":*:") {
        Some(prefix) => name.starts_with(prefix),
        None => context == split(prefix).0 && name.starts_with(split(prefix).1),
    }
}
