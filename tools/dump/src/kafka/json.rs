//! Messages as the JSON that Kafka's generated converters print.

use cli::console::numbers;
use protocol::Reader;
use protocol::shape::{Shape, Value};
use std::fmt;

/// A value, written as JSON without blanks.
pub(super) struct Json<'v, 'a>(pub(super) &'v Value<'a>);

impl fmt::Display for Json<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Null => f.write_str("null"),
            Value::Bool(is_true) => write!(f, "{is_true}"),
            Value::Int(number) => write!(f, "{number}"),
            Value::Double(number) => f.write_str(&numbers::text(*number)),
            Value::Uuid(id) => write!(f, "\"{id}\""),
            Value::Text(text) => write_text(f, text),
            Value::Bytes(bytes) => write!(f, "\"{}\"", cli::base64(bytes)),
            Value::List(items) => {
                f.write_str("[")?;
                for (at, item) in items.iter().enumerate() {
                    write!(f, "{}{}", if at == 0 { "" } else { "," }, Json(item))?;
                }
                f.write_str("]")
            }
            Value::Struct(fields) => {
                f.write_str("{")?;
                for (at, (name, value)) in fields.iter().enumerate() {
                    write!(f, "{}\"{name}\":{}", if at == 0 { "" } else { "," }, Json(value))?;
                }
                f.write_str("}")
            }
        }
    }
}

fn write_text(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_str("\"")?;
    for c in text.chars() {
        match c {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            '\u{8}' => f.write_str("\\b")?,
            '\u{c}' => f.write_str("\\f")?,
            c if c < ' ' => write!(f, "\\u{:04X}", u32::from(c))?,
            c => write!(f, "{c}")?,
        }
    }
    f.write_str("\"")
}

/// A message that says its version itself, in the first of its fields.
pub(super) fn embedded(file: &[Shape], name: &str, bytes: &[u8]) -> Option<String> {
    let shape = file.iter().find(|shape| shape.name == name)?;
    let mut reader = Reader::new(bytes);
    let version = reader.peek_i16(0).ok()?;
    Some(Json(&shape.read(&mut reader, version).ok()?).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_as_jackson_writes_them() {
        let value = Value::Struct(vec![
            ("a", Value::List(vec![Value::Int(-1), Value::Null, Value::Bool(true)])),
            ("b", Value::Text("\"ä\\\n\u{1}".into())),
            ("c", Value::Bytes(b"foob".into())),
            ("d", Value::Struct(Vec::new())),
        ]);
        assert_eq!(Json(&value).to_string(), r#"{"a":[-1,null,true],"b":"\"ä\\\n\u0001","c":"Zm9vYg==","d":{}}"#);
    }

    #[test]
    fn doubles_as_java_prints_them() {
        for (number, expect) in [
            (0.0, "0.0"),
            (1000.0, "1000.0"),
            (0.5, "0.5"),
            (9_999_999.0, "9999999.0"),
            (1e7, "1.0E7"),
            (-1.25e-4, "-1.25E-4"),
            (f64::NAN, "NaN"),
            (f64::INFINITY, "Infinity"),
        ] {
            assert_eq!(Json(&Value::Double(number)).to_string(), expect);
        }
    }
}
