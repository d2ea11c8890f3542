//! The readable forms of `confluent.type.Decimal`, `google.type.Date` and `google.type.TimeOfDay`.
//!
//! A value that has none, such as a date without a year or a decimal with a negative scale, keeps its standard form.

use crate::calendar;
use crate::decimal::Decimal;
use crate::document::Json;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage};

const DECIMAL: &str = "confluent.type.Decimal";
const DATE: &str = "google.type.Date";
const TIME: &str = "google.type.TimeOfDay";
const NANOS_DIGITS: u32 = 9;

/// The message as a number or a string, if it is one of these types.
pub(super) fn format(message: &DynamicMessage) -> Option<Json> {
    let number = |name: &str| message.get_field_by_name(name)?.as_i32();
    let descriptor = message.descriptor();
    // A schema can declare a type of that name with more fields, which must not be hidden.
    match (descriptor.full_name(), descriptor.fields().len()) {
        (DECIMAL, 3) => {
            let decimal = Decimal { precision: usize::MAX, scale: usize::try_from(number("scale")?).ok()? };
            decimal.format(message.get_field_by_name("value")?.as_bytes()?).map(Json::Number)
        }
        (DATE, 3) => {
            let year = number("year").filter(|&it| it > 0)?;
            let text = format!("{year:04}-{:02}-{:02}", number("month")?, number("day")?);
            calendar::parse_date(&text).map(|_| Json::String(text))
        }
        (TIME, 4) => {
            let nanos = number("nanos").filter(|it| (0..1_000_000_000).contains(it))?;
            let whole = format!("{:02}:{:02}:{:02}", number("hours")?, number("minutes")?, number("seconds")?);
            let text = whole + format!(".{nanos:09}").trim_end_matches('0').trim_end_matches('.');
            calendar::parse_time(&text, NANOS_DIGITS).map(|_| Json::String(text))
        }
        _ => None,
    }
}

/// Replaces every readable form in a message's JSON with the standard one.
pub(super) fn standardize(descriptor: &MessageDescriptor, json: &mut Json) -> Result<(), String> {
    let (parsed, expected) = match (descriptor.full_name(), &mut *json) {
        (DECIMAL, Json::Number(digits)) => (parse_decimal(digits), "a number of at most 2500 digits"),
        (DATE, Json::String(text)) => (parse_date(text), "a date such as \"2024-01-31\""),
        (TIME, Json::String(text)) => (parse_time(text), "a time such as \"23:59:00\""),
        (_, Json::Object(members)) => return standardize_members(descriptor, members),
        _ => return Ok(()),
    };
    *json = parsed.ok_or_else(|| format!("expected {expected}"))?;
    Ok(())
}

fn standardize_members(descriptor: &MessageDescriptor, members: &mut [(String, Json)]) -> Result<(), String> {
    let url = members.iter().find(|it| it.0 == "@type").and_then(|it| it.1.as_str());
    let packed = url.and_then(|it| descriptor.parent_pool().get_message_by_name(it.rsplit('/').next()?));
    let descriptor = packed.as_ref().filter(|_| descriptor.full_name() == "google.protobuf.Any").unwrap_or(descriptor);
    // These hold arbitrary JSON, whose names are not fields.
    if matches!(descriptor.full_name(), "google.protobuf.Struct" | "google.protobuf.Value") {
        return Ok(());
    }

    for (name, value) in members {
        let field = descriptor.get_field_by_json_name(name).or_else(|| descriptor.get_field_by_name(name));
        let kind =
            field.map(|it| it.kind()).or_else(|| descriptor.get_extension_by_json_name(name).map(|it| it.kind()));
        let Some(message) = kind.as_ref().and_then(|it| it.as_message()) else { continue };
        let done = match value {
            Json::Object(entries) if message.is_map_entry() => {
                match message.map_entry_value_field().kind().as_message() {
                    Some(message) => entries.iter_mut().try_for_each(|it| standardize(message, &mut it.1)),
                    None => Ok(()),
                }
            }
            Json::Array(items) => items.iter_mut().try_for_each(|it| standardize(message, it)),
            _ => standardize(message, value),
        };
        done.map_err(|problem| format!("field '{name}': {problem}"))?;
    }
    Ok(())
}

/// The scale is the number of decimals written. The precision is left at 0, which means that it is unlimited.
fn parse_decimal(number: &str) -> Option<Json> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let decimals = i32::try_from(mantissa.split_once('.').map_or(0, |it| it.1.len())).ok()?;
    let scale = decimals.checked_sub(exponent.parse().ok()?)?;
    // A large exponent becomes a negative scale, so the input bounds the size of the output.
    let unscaled = Decimal { precision: usize::MAX, scale: decimals as usize }.parse(mantissa, None)?;
    Some(Json::Object(vec![
        ("value".to_owned(), Json::String(BASE64_STANDARD.encode(unscaled))),
        ("scale".to_owned(), Json::Number(scale.to_string())),
    ]))
}

fn parse_date(text: &str) -> Option<Json> {
    calendar::parse_date(text)?;
    let parts: Vec<i64> = text.split('-').filter_map(|it| it.parse().ok()).collect();
    Some(object(&["year", "month", "day"], &parts))
}

fn parse_time(text: &str) -> Option<Json> {
    let ticks = calendar::parse_time(text, NANOS_DIGITS)?;
    let (seconds, nanos) = (ticks / 1_000_000_000, ticks % 1_000_000_000);
    Some(object(&["hours", "minutes", "seconds", "nanos"], &[seconds / 3600, seconds / 60 % 60, seconds % 60, nanos]))
}

fn object(names: &[&str], numbers: &[i64]) -> Json {
    Json::Object(
        names.iter().zip(numbers).map(|(name, it)| ((*name).to_owned(), Json::Number(it.to_string()))).collect(),
    )
}
