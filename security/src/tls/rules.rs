//! `ssl.principal.mapping.rules`: from a certificate's subject to a user's name, exactly as by Kafka's `SslPrincipalMapper`.

use regex::{Captures, Regex};
use std::str::FromStr;

/// `DEFAULT`, or `RULE:pattern/replacement/` with `L` or `U` behind it; with commas between.
#[derive(Clone, Debug)]
pub struct MappingRules {
    rules: Vec<Rule>,
    text: String,
}

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { whole: Regex, anywhere: Regex, replacement: String, case: Option<char> },
}

impl Default for MappingRules {
    fn default() -> Self {
        MappingRules { rules: vec![Rule::Default], text: "DEFAULT".to_owned() }
    }
}

/// As they were read.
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
            let wrong = || {
                format!("rule {number}: expected DEFAULT, or RULE:PATTERN/REPLACEMENT/ with L, U or nothing after it")
            };
            let (rule, rest) = match text.strip_prefix("RULE:") {
                None if text.is_empty() => return Ok(MappingRules { rules, text: all.to_owned() }),
                None => (Rule::Default, text.strip_prefix("DEFAULT").ok_or_else(wrong)?),
                Some(rest) => {
                    let (pattern, rest) = until_slash(rest).ok_or_else(wrong)?;
                    let (replacement, rest) = until_slash(rest).ok_or_else(wrong)?;
                    let compile = |pattern: &str| {
                        Regex::new(pattern)
                            .map_err(|error| format!("rule {number}: {}", error.to_string().replace('\n', " ")))
                    };
                    let (anywhere, whole) = (compile(pattern)?, compile(&format!("^(?:{pattern})$"))?);
                    let case = rest.chars().next().filter(|letter| matches!(letter, 'L' | 'U'));
                    // Kafka passes over what else stands before the comma.
                    let rest = rest.find(',').map_or("", |at| &rest[at..]);
                    (Rule::Replace { whole, anywhere, replacement: replacement.to_owned(), case }, rest)
                }
            };
            if !rest.trim_start().is_empty() && !rest.trim_start().starts_with(',') {
                return Err(wrong());
            }
            rules.push(rule);
            text = rest;
        }
    }
}

impl MappingRules {
    /// The name that the first rule which matches all of `subject` makes of it.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace { whole, anywhere, replacement, case } => whole.is_match(subject).then(|| {
                let name = replace_all(anywhere, subject, replacement);
                match case {
                    Some('L') => name.to_lowercase(),
                    Some(_) => name.to_uppercase(),
                    None => name,
                }
            }),
        })
    }
}

/// What stands before the first slash without a backslash, and what behind it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut letters = text.char_indices();
    loop {
        match letters.next()? {
            (at, '/') => return Some((&text[..at], &text[at + 1..])),
            (_, '\\') => _ = letters.next(),
            _ => {}
        }
    }
}

/// Java's, which also finds an empty match right behind another match: `RULE:.*/a/` makes `aa`.
fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> String {
    let (mut out, mut copied, mut from) = (String::new(), 0, 0);
    while let Some(found) = (from <= text.len()).then(|| pattern.captures_at(text, from)).flatten() {
        let span = found.get_match().range();
        out.push_str(&text[copied..span.start]);
        expand(&found, replacement, &mut out);
        let step = if span.is_empty() { text[span.end..].chars().next().map_or(1, char::len_utf8) } else { 0 };
        (copied, from) = (span.end, span.end + step);
    }
    out + &text[copied..]
}

/// `$13` is group 1 and a 3 unless there are 13 groups; a group that there is not stays text.
fn expand(found: &Captures<'_>, replacement: &str, out: &mut String) {
    let mut rest = replacement.chars();
    while let Some(letter) = rest.next() {
        let after = rest.as_str();
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        let number = |len: usize| Some((after[..len].parse().ok().filter(|group| *group < found.len())?, len));
        let named = || after.strip_prefix('{')?.split_once('}');
        match letter {
            '\\' => out.extend(rest.next()),
            '$' if let Some((group, len)) = (1..=digits).rev().find_map(number) => {
                out.push_str(found.get(group).map_or("", |it| it.as_str()));
                rest = after[len..].chars();
            }
            '$' if let Some((name, behind)) = named() => {
                out.push_str(found.name(name).map_or("", |it| it.as_str()));
                rest = behind.chars();
            }
            _ => out.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_become_names_as_in_kafka() {
        for (rules, subject, name) in [
            ("DEFAULT", "CN=a,O=b", Some("CN=a,O=b")),
            ("RULE:^CN=(.*?),OU=Users.*$/$1/L, DEFAULT", "CN=Duke,OU=Users,O=x", Some("duke")),
            ("RULE:^CN=(.*?),OU=Users.*$/$1/L, DEFAULT", "CN=Duke", Some("CN=Duke")),
            ("RULE:CN=([^,]*),.*/$1/", "CN=a\\,b,O=c", Some("a\\")),
            ("RULE:CN=a/x/", "CN=ab", None),
            ("RULE:.*/admin/", "CN=a", Some("adminadmin")),
            ("RULE:^(a)(b)$/$13$7\\/$2/U", "ab", Some("A3$7/B")),
            ("RULE:^CN=(?<who>\\w+)\\/x$/${who}/,,", "CN=me/x", Some("me")),
        ] {
            assert_eq!(rules.parse::<MappingRules>().unwrap().apply(subject).as_deref(), name, "{rules}");
        }
    }

    #[test]
    fn a_rule_that_is_none_is_named() {
        for (rules, said) in
            [("DEFAULT,RULE:a/b", "rule 2: expected"), ("DEFAULTS", "rule 1"), ("RULE:(?=a)/b/", "look-around")]
        {
            let error = rules.parse::<MappingRules>().unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
