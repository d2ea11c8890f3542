//! Contexts in subject names: `:.eu:orders` is `orders` in the context `.eu`.

/// The prefix `:.name:` of a subject. Empty if it has none.
pub fn context(subject: &str) -> &str {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    end.map_or("", |end| &subject[..end + ":.:".len()])
}

/// The name by which to request a subject that a schema of `referrer` references.
///
/// It is in the referrer's context unless it names its own. The prefix `:.:` stays, because the registry's URL can select a context.
pub fn referenced(referrer: &str, subject: &str) -> String {
    if context(subject).is_empty() { format!("{}{subject}", context(referrer)) } else { subject.to_owned() }
}

/// Whether two names are equal apart from their contexts, which a registry adds to or removes from a requested name.
pub fn has_same_name(subject: &str, other: &str) -> bool {
    subject[context(subject).len()..] == other[context(other).len()..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_is_in_its_referrers_context_unless_it_names_one() {
        for (referrer, subject, expected) in
            [("a", "b", "b"), (":.eu:a", "b", ":.eu:b"), (":.eu:a", ":.us:b", ":.us:b"), (":.eu:a", ":.:b", ":.:b")]
        {
            assert_eq!(referenced(referrer, subject), expected);
        }
    }
}
