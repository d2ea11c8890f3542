//! From JSON in either style to Avro's binary encoding.
//!
//! A union's value is first read as `{"branch": value}`. Otherwise it takes the first branch that accepts it, where `double` and then
//! `float` come last, because they round.

use super::Schema;
use super::binary::{Input, Mismatch, write_bytes, write_long};
use super::logical::Logical;
use super::model::{Budget, Kind, Record, Type, TypeId, Types, Union};
use crate::EncodeError;
use crate::document::Json;
use crate::limits::{COMPARISON_STEPS_MAX, DECODED_BYTES_MAX, DEPTH_MAX};
use std::collections::HashMap;
use std::str::FromStr;

pub(super) fn encode(schema: &Schema, text: &str) -> Result<Vec<u8>, EncodeError> {
    let json = Json::parse(text).map_err(|problem| EncodeError(format!("the value is not valid JSON: {problem}")))?;
    let budget = Budget(COMPARISON_STEPS_MAX + 4 * text.len());
    let mut encoder = Encoder { types: &schema.types, output: Vec::new(), budget, is_in_default: false };
    let failed = |mismatch: Mismatch| EncodeError(mismatch.message());
    encoder.value(schema.root, &json, 0).map_err(failed)?;
    // Confluent's deserializers read a payload of type `bytes` as it is, without a length.
    if matches!(schema.types[schema.root].kind, Kind::Bytes) {
        return Input(&encoder.output).bytes().map(Vec::from).map_err(failed);
    }
    Ok(encoder.output)
}

struct Encoder<'a> {
    types: &'a Types,
    output: Vec<u8>,
    /// Trying the branches of nested unions, and filling in nested defaults, can both be exponential.
    budget: Budget,
    /// A default never wraps a union's value.
    is_in_default: bool,
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, json: &Json, depth: usize) -> Result<(), Mismatch> {
        let this = &self.types[id];
        if depth > DEPTH_MAX || self.output.len() > DECODED_BYTES_MAX {
            self.budget.0 = 0;
        }
        self.spend(if let Json::String(text) | Json::Number(text) = json { text.len() } else { 0 })?;

        match (&this.kind, json) {
            (Kind::Union(union), _) => self.union(union, json, depth),
            (Kind::Record(record), Json::Object(members)) => self.record(record, members, depth),
            (Kind::Array(item), Json::Array(items)) => self.block(items, |encoder, index, value| {
                encoder.value(*item, value, depth + 1).map_err(|it| it.within(index))
            }),
            (Kind::Map(item), Json::Object(members)) => self.block(members, |encoder, _, (key, value)| {
                encoder.spend(key.len())?;
                write_bytes(&mut encoder.output, key.as_bytes());
                encoder.value(*item, value, depth + 1).map_err(|it| it.within(key))
            }),
            _ => self
                .scalar(this, json)
                .ok_or_else(|| format!("expected {}, found {}", expectation(this), summary(json)).into()),
        }
    }

    fn block<T>(
        &mut self,
        items: &[T],
        mut item: impl FnMut(&mut Self, usize, &T) -> Result<(), Mismatch>,
    ) -> Result<(), Mismatch> {
        if !items.is_empty() {
            write_long(&mut self.output, items.len() as i64);
        }
        items.iter().enumerate().try_for_each(|(index, value)| item(self, index, value))?;
        self.output.push(0);
        Ok(())
    }

    fn record(&mut self, record: &Record, members: &[(String, Json)], depth: usize) -> Result<(), Mismatch> {
        let mut given = HashMap::new();
        for (name, value) in members {
            self.spend(name.len())?;
            // Dropping a misspelled field would lose its value.
            if !record.positions.contains_key(name) && !self.is_in_default {
                return Err(
                    Mismatch::from(format!("{} has no such field", shortened(record.named.name.full()))).within(name)
                );
            }
            given.insert(name, value);
        }

        for field in &record.fields {
            self.spend(field.name.len())?;
            let written = match (given.get(&field.name), &field.default) {
                (Some(value), _) => self.value(field.type_id, value, depth + 1),
                (None, Some(default)) => {
                    let was_in_default = std::mem::replace(&mut self.is_in_default, true);
                    let written = self.value(field.type_id, default, depth + 1);
                    self.is_in_default = was_in_default;
                    written
                }
                (None, None) => Err("it is missing, and has no default".into()),
            };
            written.map_err(|it| it.within(&field.name))?;
        }
        Ok(())
    }

    fn union(&mut self, union: &Union, json: &Json, depth: usize) -> Result<(), Mismatch> {
        let types = self.types;
        let wrapped = match json.as_object() {
            Some([(label, value)]) if !self.is_in_default => {
                self.spend(label.len())?;
                union.positions.get(label).map(|&position| (position, value))
            }
            _ => None,
        };
        let exact = (0..union.branches.len())
            .filter(|&position| !matches!(types[union.branches[position]].kind, Kind::Float | Kind::Double));
        let rounding = ["double", "float"].into_iter().filter_map(|label| union.positions.get(label).copied());

        // The branch that got furthest is probably the intended one, and `null` is the least likely.
        let (start, mut best) = (self.output.len(), None);
        for (position, value) in wrapped.into_iter().chain(exact.chain(rounding).map(|position| (position, json))) {
            let branch = union.branches[position];
            write_long(&mut self.output, position as i64);
            let Err(mismatch) = self.value(branch, value, depth) else { return Ok(()) };
            if self.budget.0 == 0 {
                return Err(mismatch);
            }
            self.output.truncate(start);
            let rank = (!std::ptr::eq(value, json), mismatch.path.len(), !matches!(types[branch].kind, Kind::Null));
            if best.as_ref().is_none_or(|(best_rank, _)| rank > *best_rank) {
                best = Some((rank, mismatch));
            }
        }
        Err(best.map_or_else(|| "an empty union has no values".into(), |(_, mismatch)| mismatch))
    }

    fn scalar(&mut self, this: &Type, json: &Json) -> Option<()> {
        match (&this.kind, json) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.output.push(u8::from(*value)),
            (Kind::Int | Kind::Long, _) => {
                let number = json.as_i64().or_else(|| this.logical?.parse_number(json.as_str()?))?;
                (matches!(this.kind, Kind::Long) || i32::try_from(number).is_ok()).then_some(())?;
                write_long(&mut self.output, number);
            }
            (Kind::Float, _) => self.output.extend(float::<f32>(json)?.to_le_bytes()),
            (Kind::Double, _) => self.output.extend(float::<f64>(json)?.to_le_bytes()),
            (Kind::String, Json::String(text)) => write_bytes(&mut self.output, text.as_bytes()),
            (Kind::Enum(enumeration), Json::String(symbol)) => {
                write_long(&mut self.output, *enumeration.positions.get(symbol)? as i64)
            }
            (Kind::Bytes, _) => {
                let bytes = self.bytes(this, json, None)?;
                write_bytes(&mut self.output, &bytes);
            }
            (Kind::Fixed(_, size), _) => {
                let bytes = self.bytes(this, json, Some(*size)).filter(|bytes| bytes.len() == *size)?;
                self.output.extend(bytes);
            }
            _ => return None,
        }
        Some(())
    }

    fn bytes(&mut self, this: &Type, json: &Json, size: Option<usize>) -> Option<Vec<u8>> {
        if let Some(bytes) = this.logical.and_then(|logical| logical.parse_bytes(json, size)) {
            // A short number with an exponent can stand for many bytes, and converting them is quadratic.
            return self.budget.spend(bytes.len().pow(2) / 4).then_some(bytes);
        }
        // In the standard style, "12.50" is five raw bytes. That is hardly ever meant, so it is refused rather than guessed.
        let text = json.as_str()?;
        let is_number = text.contains('.') && text.len() > 2 && text.parse::<f64>().is_ok();
        if is_number && matches!(this.logical, Some(Logical::Decimal(_))) && !self.is_in_default {
            return None;
        }
        text.chars().map(|character| u8::try_from(character).ok()).collect()
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Mismatch> {
        if self.budget.spend(bytes) {
            Ok(())
        } else {
            Err("the value is too large, too deep or too ambiguous to encode".into())
        }
    }
}

/// A number in the type's range, or the name of one that is not finite.
fn float<F: FromStr + Copy + Into<f64>>(json: &Json) -> Option<F> {
    match json {
        Json::Number(digits) => digits.parse().ok().filter(|value: &F| (*value).into().is_finite()),
        Json::String(name) if matches!(name.as_str(), "NaN" | "Infinity" | "-Infinity") => name.parse().ok(),
        _ => None,
    }
}

fn expectation(this: &Type) -> String {
    match (this.logical, &this.kind) {
        (Some(logical), _) => logical.expectation(),
        (_, Kind::Enum(_)) => format!("a symbol of {}", shortened(this.label())),
        (_, Kind::Fixed(_, size)) => format!("a string of {size} characters up to U+00FF"),
        (_, Kind::Bytes) => "a string of characters up to U+00FF".to_owned(),
        _ => shortened(this.label()),
    }
}

fn summary(json: &Json) -> String {
    match json {
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        Json::String(text) => format!("{:?}", shortened(text)),
        scalar => shortened(&scalar.to_string()),
    }
}

fn shortened(text: &str) -> String {
    text.char_indices().nth(80).map_or_else(|| text.to_owned(), |(end, _)| format!("{}...", &text[..end]))
}
