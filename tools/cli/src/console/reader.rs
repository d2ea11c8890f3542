//! Lines of standard input as records: Kafka's `LineMessageReader` with all of its properties.

use crate::failure::Failure;
use client::record::{Headers, ProducerHeader, ProducerRecord};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The bytes before and after a separator.
type Split<'a> = (&'a [u8], &'a [u8]);

/// How a line is split into headers, key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LineReader {
    parse_key: bool,
    key_separator: String,
    parse_headers: bool,
    headers_delimiter: String,
    headers_separator: String,
    headers_key_separator: String,
    ignore_error: bool,
    null_marker: Option<String>,
    /// The default key and headers, for lines that do not supply them.
    template: ProducerRecord<'static>,
}

/// The properties, in Kafka's spelling.
const KNOWN: &[&str] = &[
    "parse.key",
    "key.separator",
    "parse.headers",
    "headers.delimiter",
    "headers.separator",
    "headers.key.separator",
    "ignore.error",
    "null.marker",
];

impl LineReader {
    /// Creates a reader. Missing properties get Kafka's defaults.
    pub(crate) fn new(properties: &BTreeMap<String, String>) -> Result<Self, Failure> {
        if let Some(name) = properties.keys().find(|name| !KNOWN.contains(&name.as_str()) && *name != "topic") {
            return Err(Failure::usage(format!("the reader has no property '{name}'; it knows {}", KNOWN.join(", "))));
        }
        let is = |name: &str| properties.get(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let text = |name: &str, default: &str| properties.get(name).map_or(default, String::as_str).to_owned();
        let reader = Self {
            parse_key: is("parse.key"),
            key_separator: text("key.separator", "\t"),
            parse_headers: is("parse.headers"),
            headers_delimiter: text("headers.delimiter", "\t"),
            headers_separator: text("headers.separator", ","),
            headers_key_separator: text("headers.key.separator", ":"),
            ignore_error: is("ignore.error"),
            null_marker: properties.get("null.marker").cloned(),
            template: ProducerRecord::default(),
        };
        reader.check()?;
        Ok(reader)
    }

    /// Sets the default key and headers.
    pub(crate) fn template(self, template: ProducerRecord<'static>) -> Self {
        LineReader { template, ..self }
    }

    fn check(&self) -> Result<(), Failure> {
        let null = self.null_marker.as_ref();
        let pairs = [
            ("headers.delimiter", Some(&self.headers_delimiter), "headers.separator", &self.headers_separator),
            ("headers.delimiter", Some(&self.headers_delimiter), "headers.key.separator", &self.headers_key_separator),
            ("headers.separator", Some(&self.headers_separator), "headers.key.separator", &self.headers_key_separator),
            ("null.marker", null, "key.separator", &self.key_separator),
            ("null.marker", null, "headers.separator", &self.headers_separator),
            ("null.marker", null, "headers.delimiter", &self.headers_delimiter),
            ("null.marker", null, "headers.key.separator", &self.headers_key_separator),
        ];
        match pairs.into_iter().find(|(_, one, _, other)| *one == Some(*other)) {
            Some((one, _, other, value)) => Err(Failure::usage(format!(
                "{one} and {other} may not be equal: both are '{value}'; choose another for one of them"
            ))),
            None => Ok(()),
        }
    }

    /// Parses a line without its terminator. `line` is its number, for error messages.
    pub(crate) fn parse<'a>(&'a self, text: &'a [u8], line: u64) -> Result<ProducerRecord<'a>, Failure> {
        let headers =
            self.split_field(self.parse_headers, text, &self.headers_delimiter, "headers delimiter", line, text)?;
        let rest = headers.map_or(text, |(_, rest)| rest);
        let key = self.split_field(self.parse_key, rest, &self.key_separator, "key separator", line, text)?;
        let value = key.map_or(rest, |(_, rest)| rest);
        let headers = match headers {
            Some((headers, _)) if !self.is_null(headers) => self.headers(headers, line)?,
            _ => self.template.headers.clone(),
        };
        let key = key.map_or_else(|| self.template.key.clone(), |(key, _)| self.bytes(key));
        Ok(ProducerRecord { key, value: self.bytes(value), headers })
    }

    /// Splits `text` at the separator. Returns `None` unless `wanted`, or if the separator is missing and
    /// `ignore.error` is set.
    fn split_field<'a>(
        &self,
        wanted: bool,
        text: &'a [u8],
        separator: &str,
        what: &'static str,
        line: u64,
        whole: &[u8],
    ) -> Result<Option<Split<'a>>, Failure> {
        if !wanted {
            return Ok(None);
        }
        match split_once(text, separator) {
            Some(parts) => Ok(Some(parts)),
            None if self.ignore_error => Ok(None),
            None => Err(Failure::failed(format!("No {what} found on line number {line}: '{}'", shown(whole)))),
        }
    }

    fn headers<'a>(&self, text: &'a [u8], line: u64) -> Result<Headers<'a>, Failure> {
        let mut pairs = split(text, &self.headers_separator);
        // Drop trailing empty items, as Java's `split` does.
        while pairs.len() > 1 && pairs.last().is_some_and(|pair| pair.is_empty()) {
            pairs.pop();
        }
        pairs.into_iter().map(|pair| self.header(pair, line)).collect()
    }

    fn header<'a>(&self, pair: &'a [u8], line: u64) -> Result<ProducerHeader<'a>, Failure> {
        match split_once(pair, &self.headers_key_separator) {
            Some((key, _)) if self.is_null(key) => Err(Failure::failed(format!(
                "Header keys should not be equal to the null marker '{}' as they can't be null (line number {line})",
                shown(key)
            ))),
            Some((key, value)) => Ok((String::from_utf8_lossy(key), self.bytes(value))),
            None if self.ignore_error => Ok((String::from_utf8_lossy(pair), None)),
            None => Err(Failure::failed(format!(
                "No header key separator found in pair '{}' on line number {line}",
                shown(pair)
            ))),
        }
    }

    fn is_null(&self, text: &[u8]) -> bool {
        self.null_marker.as_ref().is_some_and(|marker| marker.as_bytes() == text)
    }

    fn bytes<'a>(&self, text: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        (!self.is_null(text)).then_some(Cow::Borrowed(text))
    }
}

/// Converts bytes to text for an error message.
fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Splits at the first separator. Invalid UTF-8 is preserved, where Kafka's tool replaces it.
fn split_once<'a>(text: &'a [u8], separator: &str) -> Option<(&'a [u8], &'a [u8])> {
    if separator.is_empty() {
        return Some((&[], text));
    }
    let at = text.windows(separator.len()).position(|window| window == separator.as_bytes())?;
    Some((&text[..at], &text[at + separator.len()..]))
}

fn split<'a>(mut text: &'a [u8], separator: &str) -> Vec<&'a [u8]> {
    let mut parts = Vec::new();
    while let Some((before, after)) = split_once(text, separator).filter(|_| !separator.is_empty()) {
        parts.push(before);
        text = after;
    }
    parts.push(text);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(properties: &[(&str, &str)]) -> Result<LineReader, Failure> {
        LineReader::new(&properties.iter().map(|&(k, v)| (k.to_owned(), v.to_owned())).collect())
    }

    /// A record as `headers|key|value`, with `~` for null.
    fn check(properties: &[(&str, &str)], line: &str, expect: &str) {
        let text = |bytes: &Option<Cow<'_, [u8]>>| {
            bytes.as_ref().map_or("~".to_owned(), |b| String::from_utf8_lossy(b).into_owned())
        };
        let reader = reader(properties);
        let got = match reader.as_ref().map_err(Clone::clone).and_then(|reader| reader.parse(line.as_bytes(), 1)) {
            Ok(typed) => {
                let headers: Vec<_> = typed.headers.iter().map(|(k, v)| format!("{k}={}", text(v))).collect();
                format!("{}|{}|{}", headers.join(" "), text(&typed.key), text(&typed.value))
            }
            Err(error) => error.to_string(),
        };
        assert_eq!(got, expect);
    }

    #[test]
    fn a_line_is_a_value() {
        check(&[], "a\tb", "|~|a\tb");
        check(&[], "", "|~|");
    }

    #[test]
    fn keys() {
        let key = ("parse.key", "true");
        check(&[key], "k\tv\tw", "|k|v\tw");
        check(&[key, ("key.separator", "::")], "k::v", "|k|v");
        check(&[key], "kv", "No key separator found on line number 1: 'kv'");
        check(&[key, ("ignore.error", "TRUE")], "kv", "|~|kv");
        check(&[key, ("null.marker", "N")], "N\tN", "|~|~");
    }

    #[test]
    fn headers() {
        let (headers, key) = (("parse.headers", "true"), ("parse.key", "true"));
        check(&[headers, key], "h1:v1,h2:v2\tk\tv", "h1=v1 h2=v2|k|v");
        check(&[headers], "h1:v1,h1:v2,,\tv", "h1=v1 h1=v2|~|v");
        check(&[headers], "h1\tv", "No header key separator found in pair 'h1' on line number 1");
        check(&[headers, ("ignore.error", "true")], "h1\tv", "h1=~|~|v");
        check(&[headers, ("null.marker", "N")], "h1:N\tN", "h1=~|~|~");
        check(&[headers, ("null.marker", "N")], "N\tv", "|~|v");
        let null_key = "Header keys should not be equal to the null marker 'N' as they can't be null (line number 1)";
        check(&[headers, ("null.marker", "N")], "N:v\tv", null_key);
        check(&[headers, key], "h:v\tkv", "No key separator found on line number 1: 'h:v\tkv'");
    }

    #[test]
    fn separators_must_differ_and_names_be_known() {
        let same = reader(&[("headers.delimiter", ",")]).expect_err("the same");
        assert!(same.to_string().starts_with("headers.delimiter and headers.separator may not be equal"), "{same}");
        assert!(reader(&[("null.marker", ":")]).is_err());
        let unknown = reader(&[("parse.keys", "true")]).expect_err("unknown");
        assert!(unknown.to_string().contains("parse.key,"), "{unknown}");
    }
}
