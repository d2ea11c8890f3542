//! Lists, counts and untrusted names in messages.

use std::fmt;

/// A count with its noun: `1 record`, `2 records`.
pub fn counted(number: u64, one: &str) -> String {
    format!("{number} {one}{}", if number == 1 { "" } else { "s" })
}

/// The items with a separator between them.
pub fn joined(items: impl IntoIterator<Item = impl fmt::Display>, between: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(between)
}

/// The plural suffix for `count` items.
pub fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// A human-readable duration: `90 s`, `14 min`, `2 h 5 min`.
pub fn duration(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        _ => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

/// Escapes control characters as `\n` or `\u{1b}`, so that the text stays on one line and cannot control a terminal.
/// Use it for any text that a client may have chosen.
pub fn escaped(text: impl fmt::Display) -> String {
    let mut safe = String::new();
    for c in text.to_string().chars() {
        if is_control(c) { safe.extend(c.escape_default()) } else { safe.push(c) }
    }
    safe
}

/// As [`escaped`], but keeps the line breaks and tabs of a message. A name inside it must be escaped first to stay on
/// its line.
pub fn escaped_message(message: impl fmt::Display) -> String {
    let line = |line: &str| joined(line.split('\t').map(escaped), "\t");
    joined(message.to_string().split('\n').map(line), "\n")
}

/// The same JSON, with those control characters escaped that JSON allows inside strings.
pub fn escaped_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for c in json.chars() {
        if c > ' ' && is_control(c) { safe += &format!("\\u{:04x}", u32::from(c)) } else { safe.push(c) }
    }
    safe
}

/// Whether a terminal acts on a character instead of showing it: C0 and C1 controls, line separators and bidirectional
/// overrides.
pub fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        assert_eq!(escaped("a\x1b[2J\r\n\t\u{9b}\u{202e}"), r"a\u{1b}[2J\r\n\t\u{9b}\u{202e}");
        assert_eq!(escaped(r#"größe \ "x" 'y'"#), r#"größe \ "x" 'y'"#);
        assert_eq!(escaped_message("a\n\tb\x07\r"), "a\n\tb\\u{7}\\r");
        assert_eq!(escaped_json("{\n  \"a\": \"\u{9b}ö\"\n}"), "{\n  \"a\": \"\\u009bö\"\n}");
    }
}
