//! Subject names. `:.name:orders` is `orders` in the context `.name`, and `:.name:` is that context itself.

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
pub(crate) fn qualify(context: &str, subject: &str) -> String {
    let (context, name) = if subject.starts_with(":.") { split(subject) } else { (context, subject) };
    if context == DEFAULT_CONTEXT { name.to_owned() } else { format!(":{context}:{name}") }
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
