//! JSON as Java's Avro reads and writes it with Jackson: comments are allowed, and numbers and escapes have Java's spelling.

use crate::document::Json;
use std::fmt::{LowerExp, Write};

/// Parses a schema's text, and respells its numbers.
pub(super) fn parse(text: &str) -> Result<Json, String> {
    let mut json =
        Json::parse(&without_comments(text)).map_err(|problem| format!("the schema is not valid JSON: {problem}"))?;
    respell_numbers(&mut json);
    Ok(json)
}

/// Blanks out comments, so that errors keep their line and column.
fn without_comments(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let (mut position, mut is_in_string) = (0, false);
    while position < bytes.len() {
        let comment_len = match &bytes[position..] {
            [b'\\', ..] if is_in_string => {
                position += 1;
                0
            }
            [b'"', ..] => {
                is_in_string = !is_in_string;
                0
            }
            [b'/', b'/', ..] if !is_in_string => text[position..].find(['\n', '\r']).unwrap_or(text.len() - position),
            [b'/', b'*', ..] if !is_in_string => match text[position + 2..].find("*/") {
                Some(len) => len + 4,
                None => break,
            },
            _ => 0,
        };
        bytes[position..][..comment_len].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
        position += comment_len.max(1);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn respell_numbers(json: &mut Json) {
    match json {
        Json::Number(digits) if digits == "-0" => *digits = "0".to_owned(),
        Json::Number(digits) if digits.contains(['.', 'e', 'E']) => *json = float(digits.parse().unwrap_or(f64::NAN)),
        Json::Array(items) => items.iter_mut().for_each(respell_numbers),
        Json::Object(members) => members.iter_mut().for_each(|(_, value)| respell_numbers(value)),
        _ => {}
    }
}

/// A float or double as Java's `toString` spells it from version 19 on. One that is not finite is a string.
pub(super) fn float<F: Copy + Into<f64> + LowerExp + ToString>(value: F) -> Json {
    let wide: f64 = value.into();
    let with_point = |digits: &str| if digits.contains('.') { digits.to_owned() } else { format!("{digits}.0") };
    if wide.is_nan() {
        Json::String("NaN".to_owned())
    } else if wide.is_infinite() {
        Json::String(if wide < 0.0 { "-Infinity" } else { "Infinity" }.to_owned())
    } else if wide == 0.0 || (1e-3..1e7).contains(&wide.abs()) {
        Json::Number(with_point(&value.to_string()))
    } else {
        let scientific = format!("{value:e}");
        let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
        Json::Number(format!("{}E{exponent}", with_point(digits)))
    }
}

/// Appends a JSON string.
pub(super) fn write_string(output: &mut String, characters: impl Iterator<Item = char>) {
    output.push('"');
    for character in characters {
        match character {
            '"' | '\\' => output.extend(['\\', character]),
            '\u{8}' => output.push_str("\\b"),
            '\u{c}' => output.push_str("\\f"),
            '\n' => output.push_str("\\n"),
            '\r' => output.push_str("\\r"),
            '\t' => output.push_str("\\t"),
            '\0'..' ' => _ = write!(output, "\\u{:04X}", u32::from(character)),
            _ => output.push(character),
        }
    }
    output.push('"');
}
