//! Parses JAAS configuration: `CLASS required key="value" …;` in a setting, or `NAME { … };` sections in a file.
//! Tokenization follows Java's `StreamTokenizer`. Class names are only recognized, never loaded. Errors never quote a
//! value.

use super::Mechanism;
use super::scram::Hash;
use crate::Secret;
use crate::settings::{Keys, SettingError};
use std::collections::BTreeMap;

/// The setting that holds an inline JAAS configuration.
pub const KEY: &str = "sasl.jaas.config";
const FILE_PROPERTY: &str = "java.security.auth.login.config";
pub(crate) const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// A login module's options.
pub type Options = BTreeMap<String, String>;

/// A login module: its class and options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    class: String,
    options: Secret<Options>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Sign(char),
}

/// The tokens of a text, each with its byte position.
struct Words<'a> {
    text: &'a str,
    tokens: std::iter::Peekable<std::vec::IntoIter<(usize, Token)>>,
}

/// The modules of a setting.
pub fn line(text: &str) -> Result<Vec<Module>, String> {
    let (mut words, mut modules) = (Words::of(text)?, Vec::new());
    while words.tokens.peek().is_some() {
        modules.push(words.module()?);
    }
    Ok(modules)
}

/// The modules of a file, by section.
pub fn sections(text: &str) -> Result<BTreeMap<String, Vec<Module>>, String> {
    let (mut words, mut sections) = (Words::of(text)?, BTreeMap::new());
    while words.tokens.peek().is_some() {
        let (name, mut modules) = (words.word("the name of a section")?, Vec::new());
        words.sign('{')?;
        while !words.skip('}') {
            modules.push(words.module()?);
        }
        words.sign(';')?;
        sections.insert(name, modules);
    }
    Ok(sections)
}

/// Returns the options of `mechanism`'s login module on a listener, if configured. The listener's own setting takes
/// precedence over the JAAS `file`.
pub(super) fn of_listener(
    keys: Keys<'_>,
    mechanism: Mechanism,
    file: Option<&str>,
) -> Result<Option<Options>, SettingError> {
    of_server(keys, &keys.own_for(mechanism, KEY), mechanism.module(), file)
}

/// A listener's setting for the login module of GSSAPI.
pub(crate) fn kerberos_key(keys: Keys<'_>) -> String {
    keys.own(&format!("gssapi.{KEY}"))
}

/// As [`of_listener`], for GSSAPI.
pub(crate) fn of_kerberos_listener(keys: Keys<'_>, file: Option<&str>) -> Result<Option<Options>, SettingError> {
    of_server(keys, &kerberos_key(keys), KERBEROS, file)
}

/// Returns the options of a client's Kerberos module, from its setting or else from the JAAS file that the system properties
/// name; blocks.
pub(crate) fn of_kerberos_client(keys: Keys<'_>) -> Result<Option<Options>, SettingError> {
    let Some(path) = keys.system_property(FILE_PROPERTY).filter(|_| keys.get(KEY).is_none()) else {
        return of_line(keys, KEY, KERBEROS);
    };
    let file = std::fs::read_to_string(path.trim_start_matches("file:"))
        .map_err(|error| SettingError { key: FILE_PROPERTY.to_owned(), why: format!("cannot read {path}: {error}") })?;
    of_file(keys, &file, &["KafkaClient"], KERBEROS)
}

fn of_server(keys: Keys<'_>, key: &str, class: &str, file: Option<&str>) -> Result<Option<Options>, SettingError> {
    let Some(file) = file.filter(|_| keys.get(key).is_none()) else { return of_line(keys, key, class) };
    let own = keys.own("KafkaServer").replacen("listener.name.", "", 1);
    of_file(keys, file, &[&own, "KafkaServer"], class)
}

/// Returns the options of the login module `class`, from the first of these sections that the file has.
fn of_file(keys: Keys<'_>, file: &str, names: &[&str], class: &str) -> Result<Option<Options>, SettingError> {
    let wrong = |why| SettingError { key: FILE_PROPERTY.to_owned(), why };
    let mut sections = sections(file).map_err(wrong)?;
    let modules = names.iter().find_map(|name| sections.remove(*name)).unwrap_or_default();
    let Some(mut options) = options(modules, class).map_err(wrong)? else { return Ok(None) };
    for (option, value) in &mut options {
        *value = expand(value, keys).map_err(|why| wrong(format!("{option}: {why}")))?;
    }
    Ok(Some(options))
}

/// Fills each `${name}` from the system properties, as Java does in a JAAS file. Kafka does not do this in `sasl.jaas.config`.
fn expand(value: &str, keys: Keys<'_>) -> Result<String, &'static str> {
    let (mut rest, mut expanded) = (value, String::new());
    while let Some((before, behind)) = rest.split_once("${") {
        // `${{…}}` and a placeholder that is not closed are literal text.
        let end = if behind.starts_with('{') { "}}" } else { "}" };
        let Some((name, behind)) = behind.split_once(end) else { break };
        expanded += before;
        expanded += match name {
            _ if end == "}}" => &rest[before.len()..rest.len() - behind.len()],
            "/" => "/",
            // The name stays out of the message: it may be a part of a password.
            _ => keys.system_property(name).ok_or("its ${…} placeholder is not set; add -DNAME=VALUE to KAFKA_OPTS")?,
        };
        rest = behind;
    }
    expanded += rest;
    if expanded.is_empty() && !value.is_empty() { Err("its ${…} placeholder is empty") } else { Ok(expanded) }
}

/// Returns the options of the login module `class` from the setting `key`.
pub(super) fn of_line(keys: Keys<'_>, key: &str, class: &str) -> Result<Option<Options>, SettingError> {
    let Some(text) = keys.get(key) else { return Ok(None) };
    let modules = line(text).map_err(|why| keys.error(key, why))?;
    // As in Kafka, the class of a line need not be that of its mechanism.
    let first = modules.first().map(|module| module.options.0.clone());
    Ok(options(modules, class).map_err(|why| keys.error(key, why))?.or(first))
}

fn options(modules: Vec<Module>, class: &str) -> Result<Option<Options>, String> {
    let known = [Mechanism::Plain, Mechanism::Scram(Hash::Sha256), Mechanism::Bearer].map(Mechanism::module);
    if modules.iter().any(|module| !known.contains(&module.class.as_str()) && module.class != KERBEROS) {
        return Err(format!(
            "it names a class that is not one of Kafka's, and Java classes cannot be loaded; expected {class}"
        ));
    }
    let mut own = modules.into_iter().filter(|module| module.class == class).map(|module| module.options.0);
    let Some(mut options) = own.next() else { return Ok(None) };
    // Kafka looks a PLAIN user up in all modules, and takes the first that has it.
    if class == Mechanism::Plain.module() {
        for (option, value) in own.flatten() {
            options.entry(option).or_insert(value);
        }
    }
    Ok(Some(options))
}

impl<'a> Words<'a> {
    fn of(text: &'a str) -> Result<Self, String> {
        let (mut letters, mut tokens) = (text.char_indices().peekable(), Vec::new());
        let is_of_word = |c: char| c.is_ascii_alphanumeric() || ".-_$".contains(c) || c >= '\u{a0}';
        while let Some((at, letter)) = letters.next() {
            let token = match letter {
                _ if letter <= ' ' || letter == '\u{feff}' => continue,
                // A single slash also starts a comment.
                '/' => {
                    let (end, skipped) = if text[at..].starts_with("/*") { ("*/", 2) } else { ("\n", 1) };
                    let behind =
                        text[at + skipped..].find(end).map_or(text.len(), |len| at + skipped + len + end.len());
                    while letters.next_if(|(at, _)| *at < behind).is_some() {}
                    continue;
                }
                '"' | '\'' => {
                    let mut word = String::new();
                    loop {
                        match letters.next().map(|(_, next)| next) {
                            Some('\\') => word.extend(escaped(&mut letters)),
                            Some(next) if next == letter => break Token::Word(word),
                            Some('\n' | '\r') | None => {
                                return Err(format!("{}: a quote is not closed", place(text, at)));
                            }
                            Some(next) => word.push(next),
                        }
                    }
                }
                _ if is_of_word(letter) => {
                    let rest =
                        std::iter::from_fn(|| letters.next_if(|(_, next)| is_of_word(*next)).map(|(_, next)| next));
                    Token::Word(std::iter::once(letter).chain(rest).collect())
                }
                _ => Token::Sign(letter),
            };
            tokens.push((at, token));
        }
        Ok(Words { text, tokens: tokens.into_iter().peekable() })
    }

    fn module(&mut self) -> Result<Module, String> {
        let (class, mut options) = (self.word("the name of a class")?, Options::new());
        let is_flag = |word: &str| {
            ["required", "requisite", "sufficient", "optional"].iter().any(|it| it.eq_ignore_ascii_case(word))
        };
        if self.tokens.next_if(|(_, token)| matches!(token, Token::Word(word) if is_flag(word))).is_none() {
            return Err(self.expected("`required` after the class"));
        }
        while !self.skip(';') {
            let key = self.word("KEY=\"VALUE\", or the `;` that ends it")?;
            self.sign('=')?;
            options.insert(key, self.word("a value in quotes")?);
        }
        Ok(Module { class, options: Secret(options) })
    }

    fn word(&mut self, what: &str) -> Result<String, String> {
        match self.tokens.next_if(|(_, token)| matches!(token, Token::Word(_))) {
            Some((_, Token::Word(word))) => Ok(word),
            _ => Err(self.expected(what)),
        }
    }

    fn skip(&mut self, sign: char) -> bool {
        self.tokens.next_if(|(_, token)| *token == Token::Sign(sign)).is_some()
    }

    fn sign(&mut self, sign: char) -> Result<(), String> {
        if self.skip(sign) { Ok(()) } else { Err(self.expected(&format!("`{sign}`"))) }
    }

    fn expected(&mut self, what: &str) -> String {
        format!("{}: expected {what}", place(self.text, self.tokens.peek().map_or(self.text.len(), |(at, _)| *at)))
    }
}

/// Decodes the escape sequence after a backslash.
fn escaped(letters: &mut std::iter::Peekable<std::str::CharIndices<'_>>) -> Option<char> {
    let (_, letter) = letters.next()?;
    let Some(mut code) = letter.to_digit(8) else {
        let known = "abfnrtv".find(letter).map(|at| ['\x07', '\x08', '\x0c', '\n', '\r', '\t', '\x0b'][at]);
        return Some(known.unwrap_or(letter));
    };
    for _ in 0..if letter <= '3' { 2 } else { 1 } {
        code = letters
            .next_if(|(_, next)| next.is_digit(8))
            .and_then(|(_, next)| next.to_digit(8))
            .map_or(code, |digit| code * 8 + digit);
    }
    char::from_u32(code)
}

fn place(text: &str, at: usize) -> String {
    let line = text[..at].rsplit('\n').next().unwrap_or_default();
    format!("line {}, column {}", text[..at].matches('\n').count() + 1, line.chars().count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_javas() {
        let modules =
            line("a.B Required /* x */ one=\"1\\t\\\"\\101\" user_a-b='ä' bare=x.y; / all this\n C optional;").unwrap();
        let options: Vec<(&str, &str)> = modules[0].options.0.iter().map(|(key, value)| (&**key, &**value)).collect();
        assert_eq!(options, [("bare", "x.y"), ("one", "1\t\"A"), ("user_a-b", "ä")]);
        assert_eq!(modules[1].class, "C");
        let file = sections("KafkaServer {\n A required;\n B required x=\"1\";\n};\nClient { C required; };").unwrap();
        assert_eq!((file["KafkaServer"].len(), file["Client"].len()), (2, 1));
    }

    #[test]
    fn an_error_has_its_position_and_reveals_no_secret() {
        for (text, said) in [
            ("A required password=\"secret\"", "line 1, column 29: expected KEY=\"VALUE\", or the `;`"),
            ("A password=\"secret\";", "column 3: expected `required`"),
            ("A required\n password=\"secret;", "line 2, column 11: a quote is not closed"),
            ("A required password=secret@x;", "column 27"),
        ] {
            let error = line(text).unwrap_err();
            assert!(error.contains(said) && !error.contains("secret"), "{error}");
        }
        let jndi = line("com.sun.security.auth.module.JndiLoginModule required;").unwrap();
        assert!(options(jndi, Mechanism::Plain.module()).unwrap_err().contains("Java classes cannot be loaded"));
    }

    fn plain_options(modules: &str) -> Result<Options, String> {
        let (values, file) =
            (BTreeMap::new(), format!("KafkaServer {{ {modules} }};").replace("PLAIN", Mechanism::Plain.module()));
        let properties =
            BTreeMap::from([("word", "a\"${b}"), ("empty", "")].map(|(key, value)| (key.to_owned(), value.to_owned())));
        let keys = Keys::of_listener(&values, "IN").with_system_properties(&properties);
        of_listener(keys, Mechanism::Plain, Some(&file)).map(Option::unwrap).map_err(|error| error.to_string())
    }

    #[test]
    fn placeholders_of_a_file_are_filled_or_refused() {
        let password =
            |text: &str| plain_options(&format!("PLAIN required user_a=\"{text}\";")).map(|it| it["user_a"].clone());
        for (text, expect) in [
            ("${word}", "a\"${b}"),
            ("x${/}${empty}y${word}", "x/ya\"${b}"),
            ("${{word}}${/}", "${{word}}/"),
            ("$word ${word", "$word ${word"),
        ] {
            assert_eq!(password(text).as_deref(), Ok(expect), "{text}");
        }
        for text in ["${secret}", "${empty}", "${}"] {
            let error = password(text).unwrap_err();
            assert!(error.contains("user_a: its ${…} placeholder") && !error.contains("secret"), "{error}");
        }
        let unused = format!("{KERBEROS} required keyTab=\"${{user.home}}\"; PLAIN required user_a=b;");
        assert!(plain_options(&unused).is_ok());
    }

    #[test]
    fn users_of_all_plain_modules_count() {
        let options = plain_options("PLAIN required user_a=first; PLAIN required user_a=second user_b=other;").unwrap();
        assert_eq!(Vec::from_iter(options.values()), ["first", "other"]);
    }
}
