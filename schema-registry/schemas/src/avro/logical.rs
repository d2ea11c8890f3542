//! Logical types in the readable style. A value that has no readable form, such as a year after 9999, keeps its standard one.

use super::model::Kind;
use crate::calendar;
use crate::decimal::Decimal;
use crate::document::Json;
use crate::wire::{format_guid, parse_guid};

const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

/// A number is the digits of a second's fraction.
#[derive(Clone, Copy, Debug)]
pub(super) enum Logical {
    Decimal(Decimal),
    Date,
    Time(u32),
    Timestamp(u32),
    LocalTimestamp(u32),
    /// On a fixed type. On a string, it is readable already.
    Uuid,
    Duration,
}

impl Logical {
    /// The specification ignores a logical type that is unknown or does not fit its base type.
    pub(super) fn of(kind: &Kind, schema: &Json) -> Option<Logical> {
        Some(match (schema.get("logicalType")?.as_str()?, kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(..)) => Logical::Decimal(Decimal::of(schema)?),
            ("date", Kind::Int) => Logical::Date,
            ("time-millis", Kind::Int) => Logical::Time(3),
            ("time-micros", Kind::Long) => Logical::Time(6),
            ("timestamp-millis", Kind::Long) => Logical::Timestamp(3),
            ("timestamp-micros", Kind::Long) => Logical::Timestamp(6),
            ("timestamp-nanos", Kind::Long) => Logical::Timestamp(9),
            ("local-timestamp-millis", Kind::Long) => Logical::LocalTimestamp(3),
            ("local-timestamp-micros", Kind::Long) => Logical::LocalTimestamp(6),
            ("local-timestamp-nanos", Kind::Long) => Logical::LocalTimestamp(9),
            ("uuid", Kind::Fixed(_, 16)) => Logical::Uuid,
            ("duration", Kind::Fixed(_, 12)) => Logical::Duration,
            _ => return None,
        })
    }

    pub(super) fn format_number(self, number: i64) -> Option<String> {
        match self {
            Logical::Date => calendar::format_date(number),
            Logical::Time(digits) => calendar::format_time(number, digits),
            Logical::Timestamp(digits) => Some(calendar::format_timestamp(number, digits)? + "Z"),
            Logical::LocalTimestamp(digits) => calendar::format_timestamp(number, digits),
            _ => None,
        }
    }

    pub(super) fn parse_number(self, text: &str) -> Option<i64> {
        match self {
            Logical::Date => calendar::parse_date(text),
            Logical::Time(digits) => calendar::parse_time(text, digits),
            Logical::Timestamp(digits) => calendar::parse_instant(text, digits),
            Logical::LocalTimestamp(digits) => calendar::parse_timestamp(text, digits),
            _ => None,
        }
    }

    pub(super) fn format_bytes(self, bytes: &[u8]) -> Option<Json> {
        match self {
            Logical::Decimal(decimal) => decimal.format(bytes).map(Json::Number),
            Logical::Uuid => Some(Json::String(format_guid(bytes.try_into().ok()?))),
            Logical::Duration => {
                let numbers =
                    bytes.as_chunks().0.iter().map(|part| Json::Number(u32::from_le_bytes(*part).to_string()));
                Some(Json::Object(DURATION_PARTS.map(str::to_owned).into_iter().zip(numbers).collect()))
            }
            _ => None,
        }
    }

    /// `size` is that of a fixed type.
    pub(super) fn parse_bytes(self, json: &Json, size: Option<usize>) -> Option<Vec<u8>> {
        match (self, json) {
            (Logical::Decimal(decimal), Json::Number(digits)) => decimal.parse(digits, size),
            (Logical::Uuid, Json::String(text)) => parse_guid(text).map(Vec::from),
            (Logical::Duration, Json::Object(members)) if members.len() == DURATION_PARTS.len() => {
                let part = |name| Some(u32::try_from(json.get(name)?.as_i64()?).ok()?.to_le_bytes());
                Some(DURATION_PARTS.into_iter().map(part).collect::<Option<Vec<_>>>()?.concat())
            }
            _ => None,
        }
    }

    /// What an error says that a value must be.
    pub(super) fn expectation(self) -> String {
        match self {
            Logical::Decimal(Decimal { precision, scale }) => {
                format!("an unquoted number of at most {precision} digits, {scale} of them after the point")
            }
            Logical::Date => "a date such as \"2024-01-31\"".to_owned(),
            Logical::Time(digits) => format!("a time such as \"23:59:00\", with at most {digits} decimals"),
            Logical::Timestamp(digits) => {
                format!("a timestamp such as \"2024-01-31T23:59:00Z\", with at most {digits} decimals")
            }
            Logical::LocalTimestamp(digits) => {
                format!("a timestamp such as \"2024-01-31T23:59:00\", with at most {digits} decimals")
            }
            Logical::Uuid => "a UUID".to_owned(),
            Logical::Duration => "an object with months, days and milliseconds".to_owned(),
        }
    }
}
