//! Java's regular expressions and replacement strings, for the principal rules.

use fancy_regex::{Captures, Regex, RegexBuilder};

/// The most backtracking steps for one match. Only patterns with look-around or backreferences backtrack.
const BACKTRACKS_MAX: usize = 100_000;

/// Java's predefined classes, which are ASCII only. Rust's include all of Unicode, and would accept other principals.
const CLASSES: [(&str, &str); 15] = [
    ("d", "digit"),
    ("s", "space"),
    ("w", "word"),
    ("p{Alnum}", "alnum"),
    ("p{Alpha}", "alpha"),
    ("p{ASCII}", "ascii"),
    ("p{Blank}", "blank"),
    ("p{Cntrl}", "cntrl"),
    ("p{Digit}", "digit"),
    ("p{Graph}", "graph"),
    ("p{Lower}", "lower"),
    ("p{Print}", "print"),
    ("p{Punct}", "punct"),
    ("p{Space}", "space"),
    ("p{Upper}", "upper"),
];

/// Compiles a pattern that may match anywhere.
pub(super) fn compile(pattern: &str) -> Result<Regex, String> {
    build(&translate(pattern))
}

/// Compiles a pattern that has to match the whole text.
pub(super) fn compile_whole(pattern: &str) -> Result<Regex, String> {
    compile(pattern)?;
    build(&format!("^(?:{})$", translate(pattern)))
}

fn build(pattern: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(pattern).backtrack_limit(BACKTRACKS_MAX).build();
    built.map_err(|error| error.to_string().replace('\n', " "))
}

/// Rewrites the escapes that mean something else in Rust.
fn translate(pattern: &str) -> String {
    let (mut out, mut rest) = (String::new(), pattern);
    while let Some((before, escape)) = rest.split_once('\\') {
        out.push_str(before);
        if let Some(quoted) = escape.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            out.push_str(&fancy_regex::escape(literal));
            rest = after;
            continue;
        }

        let is_property = escape.starts_with("p{") || escape.starts_with("P{");
        let end = escape.find('}').filter(|_| is_property).map_or(escape.ceil_char_boundary(1), |at| at + 1);
        let (name, after) = escape.split_at(end);
        let is_negated = name.starts_with(['D', 'S', 'W', 'P']);
        let positive = if is_negated { name[..1].to_ascii_lowercase() + &name[1..] } else { name.to_owned() };
        let class = CLASSES.iter().find(|(java, _)| *java == positive);
        match class {
            Some((_, class)) => out.extend(["[[:", if is_negated { "^" } else { "" }, class, ":]]"]),
            // These are word boundaries in Rust.
            None if matches!(name, "<" | ">") => out.push_str(name),
            None => out.extend(["\\", name]),
        }

        // A hyphen after a class, as in `[\w-.]`, is literal.
        if after.starts_with('-') && (class.is_some() || is_property) {
            out.push('\\');
        }
        rest = after;
    }
    out + rest
}

/// Replaces at most `count` matches. As in Java, an empty match may directly follow another match.
pub(super) fn replace(pattern: &Regex, text: &str, replacement: &str, count: usize) -> Result<String, String> {
    let (mut out, mut copied, mut from) = (String::new(), 0, 0);
    for _ in 0..count {
        let found = (from <= text.len()).then(|| pattern.captures_from_pos(text, from)).transpose();
        let Some(found) = found.map_err(|error| error.to_string())?.flatten() else { break };
        let Some(span) = found.get(0).map(|it| it.range()) else { break };
        out.push_str(&text[copied..span.start]);
        expand(pattern, &found, replacement, &mut out)
            .ok_or_else(|| format!("`{replacement}` refers to a group that the pattern lacks, or ends with `\\`"))?;
        let step = if span.is_empty() { text[span.end..].chars().next().map_or(1, char::len_utf8) } else { 0 };
        (copied, from) = (span.end, span.end + step);
    }
    Ok(out + &text[copied..])
}

/// Expands `$1`, `${name}` and `\x`. `$13` is group 1 and a literal 3, unless there is a group 13.
fn expand(pattern: &Regex, found: &Captures<'_, str>, replacement: &str, out: &mut String) -> Option<()> {
    let mut rest = replacement.chars();
    while let Some(character) = rest.next() {
        let after = rest.as_str();
        match character {
            '\\' => out.push(rest.next()?),
            '$' => {
                let (group, len) = if let Some(named) = after.strip_prefix('{') {
                    let (name, _) = named.split_once('}')?;
                    (pattern.capture_names().position(|it| it == Some(name))?, name.len() + 2)
                } else {
                    let digits = after.bytes().take_while(u8::is_ascii_digit).count();
                    let number = |len: usize| Some((after[..len].parse().ok().filter(|it| *it < found.len())?, len));
                    (1..=digits).map_while(number).last()?
                };
                out.push_str(found.get(group).map_or("", |it| it.as_str()));
                rest = after[len..].chars();
            }
            _ => out.push(character),
        }
    }
    Some(())
}
