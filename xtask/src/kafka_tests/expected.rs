//! Parses `expected-failures.txt`, whose head describes the format. `verdict` applies it.

use super::outcome::Outcome;
use super::selection::short_name;

const CATEGORIES: [&str; 4] = ["needs the broker's JVM", "Java plug-in", "feature not built", "deliberate difference"];

#[derive(Debug, Default)]
pub(super) struct Expected {
    pub(super) entries: Vec<Entry>,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) category: &'static str,
    /// `Class`, `Class#method` or `Class#method[variant]`; after the `#`, a `*` matches any text.
    pub(super) pattern: String,
    /// Text that the failure must contain, so that an entry cannot hide another failure of the same test.
    pub(super) message: String,
}

impl Expected {
    /// `classes` has the candidate classes, one a line.
    pub(super) fn parse(text: &str, classes: &str) -> Result<Self, String> {
        let mut entries = Vec::new();
        let mut category = None;
        for (index, line) in text.lines().map(str::trim).enumerate() {
            let error = |what: &str| format!("expected-failures.txt:{}: {what}", index + 1);
            if line.is_empty() {
                category = None;
            } else if let Some(heading) = line.strip_prefix('[') {
                let (name, _) = heading.split_once("] ").ok_or_else(|| error("expected `[CATEGORY] REASON`"))?;
                let known = CATEGORIES.into_iter().find(|known| *known == name);
                category = Some(known.ok_or_else(|| error(&format!("expected a category of {CATEGORIES:?}")))?);
            } else if !line.starts_with('#') {
                let category = category.ok_or_else(|| error("expected `[CATEGORY] REASON` above this entry"))?;
                let (pattern, message) = line.split_once(" => ").ok_or_else(|| error("expected `TEST => MESSAGE`"))?;
                let entry = Entry { category, pattern: pattern.to_owned(), message: message.to_owned() };
                if !classes.lines().any(|class| short_name(class) == entry.class()) {
                    return Err(error(&format!("stale entry: {} is not in classes.txt", entry.class())));
                }
                entries.push(entry);
            }
        }
        Ok(Self { entries })
    }
}

impl Entry {
    pub(super) fn class(&self) -> &str {
        self.pattern.split_once('#').map_or(&self.pattern, |(class, _)| class)
    }

    pub(super) fn covers(&self, outcome: &Outcome) -> bool {
        glob(&self.pattern, &outcome.test) || glob(&self.pattern, outcome.method())
    }
}

fn glob(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(prefix)
        .is_some_and(|tail| (0..=tail.len()).filter_map(|start| tail.get(start..)).any(|tail| glob(rest, tail)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_needs_a_category_a_reason_a_message_and_a_known_class() {
        for (text, error) in [
            ("A#a => x", ":1: expected `[CATEGORY] REASON` above"),
            ("[Java plug-in] Why.\n\nA#a => x", ":3: expected `[CATEGORY] REASON` above"),
            ("[Java plug-in] \nA#a => x", ":1: expected `[CATEGORY] REASON`"),
            ("[flaky] Why.\nA#a => x", ":1: expected a category"),
            ("[Java plug-in] Why.\nA#a => ", ":2: expected `TEST => MESSAGE`"),
            ("[Java plug-in] Why.\nB#a => x", ":2: stale entry"),
            ("[Java plug-in] Why.\n* => x", ":2: stale entry"),
        ] {
            assert!(Expected::parse(text, "p.A").unwrap_err().contains(error), "{text}");
        }
    }

    #[test]
    fn patterns_match_whole_names() {
        assert!(glob("A#*[*=streams*]", "A#a[x=1, protocol=streams]"));
        assert!(!glob("A#*[*=streams*]", "A#a[protocol=classic]"));
        assert!(!glob("A#a", "A#ab"));
    }

    #[test]
    fn the_projects_list_is_well_formed() {
        let list = include_str!("../../../testing/kafka-tests/expected-failures.txt");
        Expected::parse(list, include_str!("../../../testing/kafka-tests/classes.txt")).unwrap();
    }
}
