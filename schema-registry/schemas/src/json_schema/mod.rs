//! JSON Schema, drafts 4 to 2020-12.
//!
//! `graph` resolves every `$ref` and translates all drafts into the keywords of 2020-12. Comparison and validation both work on that
//! graph, so no library ever sees a URL that a user wrote.

mod compare;
mod graph;
mod keywords;
mod memory;
mod resolve;
mod validate;

#[cfg(test)]
mod tests;

use crate::document::Json;
use crate::{DecodeError, Dependency, EncodeError, Incompatibility, ParseError, Policy, Strictness, Style};
use graph::Graph;
use std::sync::OnceLock;
use validate::Validator;

#[derive(Debug)]
pub(crate) struct Schema {
    document: Json,
    graph: Graph,
    /// Compiled on first use, because a registry never validates a payload.
    validator: OnceLock<Result<Validator, String>>,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency<'_>],
        strictness: Strictness,
    ) -> Result<Schema, ParseError> {
        let mut document =
            Json::parse(text).map_err(|error| ParseError(format!("the schema is not valid JSON: {error}")))?;
        respell_numbers(&mut document);
        let referenced = dependencies.iter().map(|it| match Json::parse(it.text) {
            Ok(json) => Ok((it.name, json)),
            Err(error) => Err(ParseError(format!("the reference {} is not valid JSON: {error}", it.name))),
        });
        let referenced = referenced.collect::<Result<Vec<_>, _>>()?;

        let graph = Graph::build(&document, &referenced, strictness).map_err(ParseError)?;
        Ok(Schema { document, graph, validator: OnceLock::new() })
    }

    pub(crate) fn canonical(&self) -> String {
        self.document.to_string()
    }

    pub(crate) fn normalized(&self) -> String {
        sorted(&self.document).to_string()
    }

    pub(crate) fn record_names(&self) -> Vec<String> {
        self.document.get("title").and_then(Json::as_str).map(str::to_owned).into_iter().collect()
    }

    pub(crate) fn incompatibilities(&self, writer: &Schema, policy: Policy) -> Vec<Incompatibility> {
        compare::incompatibilities(&self.graph, &writer.graph, policy).0
    }

    /// The payload is already JSON. It is not validated, so that a record which violates its schema can still be read.
    pub(crate) fn decode(&self, payload: &[u8], _: Style) -> Result<String, DecodeError> {
        let parsed = str::from_utf8(payload).map_err(|error| error.to_string()).and_then(Json::parse);
        parsed.map(|json| json.to_string()).map_err(|error| DecodeError(format!("the payload is not JSON: {error}")))
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, EncodeError> {
        let json = Json::parse(json).map_err(|error| EncodeError(format!("the input is not JSON: {error}")))?;
        let validator = self.validator.get_or_init(|| Validator::compile(&self.graph));
        let validator = validator.as_ref().map_err(|error| EncodeError(error.clone()))?;

        validator.validate(&self.graph, &json).map_err(EncodeError)?;
        Ok(json.to_string().into_bytes())
    }
}

/// Confluent's registry stores numbers as Java prints them. A schema must have one canonical form before and after that.
fn respell_numbers(json: &mut Json) {
    match json {
        Json::Number(digits) => {
            if let Some(respelled) = as_big_decimal(digits) {
                *digits = respelled;
            }
        }
        Json::Array(items) => items.iter_mut().for_each(respell_numbers),
        Json::Object(members) => members.iter_mut().for_each(|it| respell_numbers(&mut it.1)),
        _ => {}
    }
}

/// The text of Java's `BigDecimal`: plain, unless the number is below 10^-6 or its exponent stands for trailing zeros.
fn as_big_decimal(number: &str) -> Option<String> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    let joined = format!("{whole}{fraction}");
    let significant = joined.trim_start_matches(['-', '0']);
    let sign = if number.starts_with('-') && !significant.is_empty() { "-" } else { "" };
    let digits = format!("{significant:0>1}");

    let magnitude = digits.len() as i64 - 1 - scale;
    let (digits, decimals, suffix) = match usize::try_from(scale) {
        Ok(scale) if magnitude >= -6 => {
            ("0".repeat((scale + 1).saturating_sub(digits.len())) + &digits, scale, String::new())
        }
        _ => (digits.clone(), digits.len() - 1, format!("E{magnitude:+}")),
    };
    let (whole, fraction) = digits.split_at(digits.len() - decimals);
    Some(format!("{sign}{whole}{}{fraction}{suffix}", if fraction.is_empty() { "" } else { "." }))
}

/// The value with the members of every object sorted by name.
fn sorted(json: &Json) -> Json {
    match json {
        Json::Array(items) => Json::Array(items.iter().map(sorted).collect()),
        Json::Object(members) => {
            let mut members: Vec<_> = members.iter().map(|(name, value)| (name.clone(), sorted(value))).collect();
            members.sort_by(|a, b| a.0.cmp(&b.0));
            Json::Object(members)
        }
        scalar => scalar.clone(),
    }
}
