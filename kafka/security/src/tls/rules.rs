//! `ssl.principal.mapping.rules`: maps a certificate's subject to a principal name, as Kafka's `SslPrincipalMapper`
//! does.

use fancy_regex::{Captures, Regex, RegexBuilder};
use std::str::FromStr;

/// The most backtracking steps for one match, which runs on a shard. Only patterns with look-around or backreferences
/// backtrack.
const BACKTRACKS_MAX: usize = 100_000;

/// A comma-separated list of rules. Each is `DEFAULT`, or `RULE:pattern/replacement/` with an optional `L` or `U`
/// suffix for lower or upper case.
#[derive(Clone, Debug)]
pub struct MappingRules {
    rules: Vec<Rule>,
    text: String,
}

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { whole: Box<Regex>, anywhere: Box<Regex>, replacement: String, case: Option<char> },
}

impl Default for MappingRules {
    fn default() -> Self {
        MappingRules { rules: vec![Rule::Default], text: "DEFAULT".to_owned() }
    }
}

/// Formats the rules as they were configured.
impl std::fmt::Display for MappingRules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for MappingRules {
    type Err = String;

    fn from_str(mut text: &str) -> Result<Self, String> {
        let (mut rules, all) = (Vec::new(), text);
        loop {
            text = text.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            let number = rules.len() + 1;
            let syntax_error = || {
                format!("rule {number}: expected DEFAULT, or RULE:PATTERN/REPLACEMENT/ with L, U or nothing after it")
            };
            let (rule, rest) = match text.strip_prefix("RULE:") {
                None if text.is_empty() => return Ok(MappingRules { rules, text: all.to_owned() }),
                None => (Rule::Default, text.strip_prefix("DEFAULT").ok_or_else(syntax_error)?),
                Some(rest) => {
                    let (pattern, rest) = split_at_slash(rest).ok_or_else(syntax_error)?;
                    let (replacement, rest) = split_at_slash(rest).ok_or_else(syntax_error)?;
                    let compile = |pattern: &str| {
                        RegexBuilder::new(&from_java(pattern))
                            .backtrack_limit(BACKTRACKS_MAX)
                            .build()
                            .map(Box::new)
                            .map_err(|error| format!("rule {number}: {}", error.to_string().replace('\n', " ")))
                    };
                    let (anywhere, whole) = (compile(pattern)?, compile(&format!("^(?:{pattern})$"))?);
                    let case = rest.chars().next().filter(|character| matches!(character, 'L' | 'U'));
                    // Kafka ignores any other text before the comma.
                    let rest = rest.find(',').map_or("", |at| &rest[at..]);
                    (Rule::Replace { whole, anywhere, replacement: replacement.to_owned(), case }, rest)
                }
            };
            if !rest.trim_start().is_empty() && !rest.trim_start().starts_with(',') {
                return Err(syntax_error());
            }
            rules.push(rule);
            text = rest;
        }
    }
}

impl MappingRules {
    /// Maps `subject` to a principal name with the first rule that matches all of it. Returns `None` if no rule
    /// matches.
    pub fn apply(&self, subject: &str) -> Option<String> {
        for rule in &self.rules {
            let Rule::Replace { whole, anywhere, replacement, case } = rule else { return Some(subject.to_owned()) };

            // At the backtracking limit the client is refused, since a later rule could give it another principal.
            if whole.is_match(subject).ok()? {
                let name = replace_all(anywhere, subject, replacement)?;
                return Some(match case {
                    Some('L') => name.to_lowercase(),
                    Some(_) => name.to_uppercase(),
                    None => name,
                });
            }
        }
        None
    }
}

/// Escapes a hyphen after a predefined class, as in `[\w-.]`. Java reads it literally, and Rust as a broken range.
fn from_java(pattern: &str) -> String {
    let (mut out, mut rest) = (String::new(), pattern);
    while let Some((before, escaped)) = rest.split_once('\\') {
        let is_property = escaped.starts_with("p{") || escaped.starts_with("P{");
        let end = escaped.find('}').filter(|_| is_property).map_or(escaped.ceil_char_boundary(1), |at| at + 1);
        out.extend([before, "\\", &escaped[..end]]);
        rest = &escaped[end..];
        if rest.starts_with('-') && (is_property || escaped.starts_with(['w', 'W', 'd', 'D', 's', 'S'])) {
            out.push('\\');
        }
    }
    out + rest
}

/// Splits `text` at its first unescaped slash.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (at, '/') => return Some((&text[..at], &text[at + 1..])),
            (_, '\\') => _ = characters.next(),
            _ => {}
        }
    }
}

/// Behaves like Java's `replaceAll`, which also finds an empty match directly after another match: `RULE:.*/a/` gives
/// `aa`.
fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> Option<String> {
    let (mut out, mut copied, mut from) = (String::new(), 0, 0);
    while from <= text.len()
        && let Some(found) = pattern.captures_from_pos(text, from).ok()?
    {
        let span = found.get(0)?.range();
        out.push_str(&text[copied..span.start]);
        expand(&found, replacement, &mut out);
        let step = if span.is_empty() { text[span.end..].chars().next().map_or(1, char::len_utf8) } else { 0 };
        (copied, from) = (span.end, span.end + step);
    }
    Some(out + &text[copied..])
}

/// Expands the group references in `replacement`. `$13` is group 1 followed by a literal 3, unless there is a group 13.
/// A reference to a group number that does not exist stays literal text.
fn expand(found: &Captures<'_, str>, replacement: &str, out: &mut String) {
    let mut rest = replacement.chars();
    while let Some(character) = rest.next() {
        let after = rest.as_str();
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        let number = |len: usize| Some((after[..len].parse().ok().filter(|group| *group < found.len())?, len));
        let named = || after.strip_prefix('{')?.split_once('}');
        match character {
            '\\' => out.extend(rest.next()),
            '$' => {
                if let Some((group, len)) = (1..=digits).rev().find_map(number) {
                    out.push_str(found.get(group).map_or("", |it| it.as_str()));
                    rest = after[len..].chars();
                } else if let Some((name, remainder)) = named() {
                    out.push_str(found.name(name).map_or("", |it| it.as_str()));
                    rest = remainder.chars();
                } else {
                    out.push(character);
                }
            }
            _ => out.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_map_to_principals_as_in_kafka() {
        for (rules, subject, name) in [
            ("DEFAULT", "CN=a,O=b", Some("CN=a,O=b")),
            ("RULE:^CN=(.*?),OU=Users.*$/$1/L, DEFAULT", "CN=Duke,OU=Users,O=x", Some("duke")),
            ("RULE:^CN=(.*?),OU=Users.*$/$1/L, DEFAULT", "CN=Duke", Some("CN=Duke")),
            ("RULE:CN=([^,]*),.*/$1/", "CN=a\\,b,O=c", Some("a\\")),
            ("RULE:CN=a/x/", "CN=ab", None),
            ("RULE:.*/admin/", "CN=a", Some("adminadmin")),
            ("RULE:^(a)(b)$/$13$7\\/$2/U", "ab", Some("A3$7/B")),
            ("RULE:^CN=(?<who>\\w+)\\/x$/${who}/,,", "CN=me/x", Some("me")),
            (r"RULE:^CN=([\w-.]+)\d-[\p{L}-_]$/$1/", "CN=a-b.c1--", Some("a-b.c")),
            ("RULE:^CN=(?!admin)(.*)$/$1/,DEFAULT", "CN=alice", Some("alice")),
            ("RULE:^CN=(?!admin)(.*)$/$1/,DEFAULT", "CN=admin", Some("CN=admin")),
            (r"RULE:^.*(?<=CN=)(\w+),O=\1$/$1/", "CN=a,O=a", Some("a")),
            (r"RULE:^(a|aa)*\1(?=b)/x/,DEFAULT", &"a".repeat(60), None),
        ] {
            assert_eq!(rules.parse::<MappingRules>().unwrap().apply(subject).as_deref(), name, "{rules}");
        }
    }

    #[test]
    fn errors_name_the_invalid_rule() {
        for (rules, expected) in
            [("DEFAULT,RULE:a/b", "rule 2: expected"), ("DEFAULTS", "rule 1"), ("RULE:(a/b/", "parenthesis")]
        {
            let error = rules.parse::<MappingRules>().unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
