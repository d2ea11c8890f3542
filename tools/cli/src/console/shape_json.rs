//! Decoded messages as the JSON that Kafka's generated converters print.

use super::{base64, numbers};
use client::text::joined;
use protocol::shape::Value;

/// Renders a value as compact JSON. `quote` turns text into a JSON string, because the tools escape control characters
/// differently.
pub fn render(value: &Value<'_>, quote: fn(&str) -> String) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(is_true) => is_true.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Double(number) => numbers::text(*number),
        Value::Uuid(id) => format!("\"{id}\""),
        Value::Text(text) => quote(text),
        Value::Bytes(bytes) => format!("\"{}\"", base64(bytes)),
        Value::List(items) => format!("[{}]", joined(items.iter().map(|item| render(item, quote)), ",")),
        Value::Struct(fields) => {
            let fields = fields.iter().map(|(name, value)| format!("\"{name}\":{}", render(value, quote)));
            format!("{{{}}}", joined(fields, ","))
        }
    }
}
