//! Lists and counts in messages.

use std::fmt;

/// So many of something: `1 record`, `2 records`.
pub fn counted(number: u64, one: &str) -> String {
    format!("{number} {one}{}", if number == 1 { "" } else { "s" })
}

/// The items with a separator between them.
pub fn joined(items: impl IntoIterator<Item = impl fmt::Display>, between: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(between)
}

/// The ending of a noun for so many.
pub fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
