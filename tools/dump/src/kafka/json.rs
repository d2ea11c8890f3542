//! Messages as the JSON that Kafka's generated converters print.

use cli::console::shape_json;
use protocol::Reader;
use protocol::shape::{Shape, Value};

/// Renders a value as compact JSON.
pub(super) fn render(value: &Value<'_>) -> String {
    shape_json::render(value, quoted)
}

fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            c if cli::client::text::is_control(c) => out.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => out.push(c),
        }
    }
    out + "\""
}

/// Renders a message that is prefixed with its own version.
pub(super) fn embedded(file: &[Shape], name: &str, bytes: &[u8]) -> Option<String> {
    let shape = file.iter().find(|shape| shape.name == name)?;
    let mut reader = Reader::new(bytes);
    let version = reader.peek_i16(0).ok()?;
    Some(render(&shape.read(&mut reader, version).ok()?))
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
        assert_eq!(render(&value), r#"{"a":[-1,null,true],"b":"\"ä\\\n\u0001","c":"Zm9vYg==","d":{}}"#);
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
            assert_eq!(render(&Value::Double(number)), expect);
        }
    }
}
