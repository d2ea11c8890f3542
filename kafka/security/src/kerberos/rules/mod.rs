//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name, as Kafka's `KerberosShortNamer` does.
//!
//! ```text
//! RULE:[2:$1@$0](kafka@.*)s/@.*//L      kafka/host@REALM ─► kafka@REALM ─► kafka
//!       │ │      │        │      └ optional: L or U, for lower or upper case
//!       │ │      │        └ optional: replaces the first match, or each with `g`
//!       │ │      └ optional: the rule applies only if this matches the whole text
//!       │ └ the text: $0 is the realm, $1 and $2 are the components
//!       └ the rule applies only to principals with this many components
//! ```

#[cfg(test)]
mod oracle;

use super::java_regex;
use crate::printable;
use fancy_regex::Regex;

/// The first rule that applies decides.
#[derive(Clone, Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// The first component of any principal in the default realm.
    Default,
    Custom(Box<Custom>),
}

#[derive(Clone, Debug)]
struct Custom {
    components: usize,
    format: String,
    filter: Option<Regex>,
    /// The pattern, its replacement, and the most matches to replace.
    substitution: Option<(Regex, String, usize)>,
    case: Option<fn(&str) -> String>,
}

impl Rules {
    pub(super) fn parse(rules: &[&str]) -> Result<Rules, String> {
        let parse = |(index, text): (usize, &&str)| match *text {
            "DEFAULT" => Ok(Rule::Default),
            _ => Custom::parse(text)
                .map(|it| Rule::Custom(it.into()))
                .map_err(|why| format!("rule {}: {why}", index + 1)),
        };
        rules.iter().enumerate().map(parse).collect::<Result<_, _>>().map(Rules)
    }

    /// Whether a rule depends on the default realm.
    pub(super) fn has_default(&self) -> bool {
        self.0.iter().any(|rule| matches!(rule, Rule::Default))
    }

    /// Returns the user name of `principal`, or why it has none.
    pub(super) fn apply(&self, principal: &str, default_realm: &str) -> Result<String, String> {
        let Some((name, realm)) = principal.split_once('@') else { return Ok(principal.to_owned()) };
        let parts = Vec::from_iter([realm].into_iter().chain(name.split('/')));
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return Err("expected NAME@REALM or NAME/HOST@REALM".to_owned());
        }

        // An error ends the search, since a later rule could give the client another name.
        for (index, rule) in self.0.iter().enumerate() {
            let user = match rule {
                Rule::Default => (realm == default_realm).then(|| parts[1].to_owned()),
                Rule::Custom(rule) => rule.apply(&parts).map_err(|why| format!("rule {}: {why}", index + 1))?,
            };
            if let Some(user) = user {
                return Ok(user);
            }
        }
        if !self.has_default() && realm == default_realm {
            return Err("no rule applies; add DEFAULT to accept every principal of the default realm".to_owned());
        }
        Err(format!("no rule applies, and DEFAULT covers only the default_realm of krb5.conf, `{default_realm}`"))
    }
}

impl Custom {
    fn parse(text: &str) -> Result<Custom, String> {
        const SYNTAX: &str = "expected DEFAULT or RULE:[COUNT:FORMAT](PATTERN)s/PATTERN/REPLACEMENT/, without a comma, \
                              and without parentheses inside the first PATTERN";
        let (head, mut rest) = text.strip_prefix("RULE:[").and_then(|it| it.split_once(']')).ok_or(SYNTAX)?;
        let (count, format) = head.split_once(':').ok_or(SYNTAX)?;
        let count = count.parse::<i32>().ok().filter(|_| count.bytes().all(|it| it.is_ascii_digit())).ok_or(SYNTAX)?;
        let components = count.unsigned_abs() as usize;

        let (mut filter, mut substitution) = (None, None);
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
            (filter, rest) = (Some(pattern), after);
        }
        if let Some((pattern, after)) = rest.strip_prefix("s/").and_then(|it| it.split_once('/'))
            && let Some((replacement, after)) = after.split_once('/')
        {
            let (count, after) = after.strip_prefix('g').map_or((1, after), |after| (usize::MAX, after));
            (substitution, rest) = (Some((pattern, replacement.to_owned(), count)), after);
        }
        let case: Option<fn(&str) -> String> = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => None,
            "L" => Some(str::to_lowercase),
            "U" => Some(str::to_uppercase),
            _ => return Err(SYNTAX.to_owned()),
        };

        // The patterns are compiled last, because a syntax error cuts them at the wrong place.
        let filter = filter.map(java_regex::compile_whole).transpose()?;
        let substitution = substitution.map(|(from, to, count)| java_regex::compile(from).map(|it| (it, to, count)));
        Ok(Custom { components, format: format.to_owned(), filter, substitution: substitution.transpose()?, case })
    }

    /// `parts` are the realm and the components. Returns `None` if the rule does not apply.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, String> {
        if parts.len() != self.components + 1 {
            return Ok(None);
        }
        let mut pieces = self.format.split('$');
        let mut name = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (number, literal) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
            let part = number.parse().ok().and_then(|index: usize| parts.get(index));
            name.extend([*part.ok_or_else(|| format!("the principal has no component ${number}"))?, literal]);
        }

        if let Some(filter) = &self.filter
            && !filter.is_match(name.as_str()).map_err(|error| error.to_string())?
        {
            return Ok(None);
        }
        if let Some((pattern, replacement, count)) = &self.substitution {
            name = java_regex::replace(pattern, &name, replacement, *count)?;
        }
        if name.contains(['/', '@']) {
            return Err(format!("its result {} contains / or @", printable(&name)));
        }
        Ok(Some(self.case.map_or_else(|| name.clone(), |change| change(&name))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(rules: &str, principal: &str) -> Result<String, String> {
        Rules::parse(&Vec::from_iter(rules.split(',')))?.apply(principal, "HOME")
    }

    #[test]
    fn principals_map_to_users() {
        for (rules, principal, user) in [
            ("DEFAULT", "kafka/host@HOME", "kafka"),
            ("RULE:[1:$1@$0](.*@AD)s/@.*//L,DEFAULT", "Alice@AD", "alice"),
            ("RULE:[1:$1@$0](.*@AD)s/@.*//L,DEFAULT", "Bob@HOME", "Bob"),
            (r"RULE:[2:$1-$2](app-[\w-.]+)s/\./_/g/U", "app/a.b-c.d@AD", "APP-A_B-C_D"),
            (r"RULE:[1:$1](\w+)s/.+/ascii/,DEFAULT", "jörg@HOME", "jörg"),
        ] {
            assert_eq!(apply(rules, principal).as_deref(), Ok(user), "{rules}");
        }
    }

    #[test]
    fn errors_name_the_rule() {
        for (rules, principal, expect) in [
            ("DEFAULT", "alice@AD", "default_realm of krb5.conf, `HOME`"),
            ("DEFAULT,RULE:[1:$1]((a|b))", "a@HOME", "rule 2: expected DEFAULT or"),
            ("RULE:[1:$1@$0],DEFAULT", "a@HOME", "rule 1: its result a@HOME contains"),
            ("RULE:[1:$2],DEFAULT", "a@HOME", "rule 1: the principal has no component $2"),
            ("RULE:[1:$1]s/a/$1/,DEFAULT", "a@HOME", "rule 1: `$1` refers to a group"),
            ("DEFAULT", "a/b/c@HOME", "expected NAME@REALM"),
        ] {
            let error = apply(rules, principal).unwrap_err();
            assert!(error.contains(expect), "{rules}: {error}");
        }
    }
}
