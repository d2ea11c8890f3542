//! The text of Java's `Schema.toString()`. Registries compare schemas by it, so every byte matters.

use super::jackson::write_string;
use super::model::{Field, Kind, Name, Named, Properties, TypeId, Types};
use crate::ParseError;
use crate::document::Json;
use crate::limits::DEPTH_MAX;
use std::collections::HashSet;

/// The order of properties, aliases, and the members of defaults.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Written,
    /// As in Confluent's normalized form, a type also loses an empty `doc`, and an error becomes a record.
    Sorted,
}

/// Prints the `imported` types by name only, and defines every other named type where it is first used.
pub(super) fn print(
    types: &Types,
    root: TypeId,
    imported: &HashSet<TypeId>,
    order: Order,
) -> Result<String, ParseError> {
    let json = Printer { types, known: imported.clone(), order }.schema(root, "", 0)?;
    let mut output = String::new();
    write(&mut output, &json, 0)?;
    Ok(output)
}

struct Printer<'a> {
    types: &'a Types,
    known: HashSet<TypeId>,
    order: Order,
}

impl Printer<'_> {
    fn schema(&mut self, id: TypeId, namespace: &str, depth: usize) -> Result<Json, ParseError> {
        check_depth(depth)?;
        let this = &self.types[id];
        let is_error = matches!(&this.kind, Kind::Record(record) if record.is_error) && self.order == Order::Written;
        let mut members = vec![member("type", string(if is_error { "error" } else { this.kind.keyword() }))];
        if let Some(named) = this.named() {
            if !self.known.insert(id) {
                return Ok(string(relative(&named.name, namespace)));
            }
            members.extend(heading(named, namespace));
            let doc = named.doc.as_deref().filter(|doc| !doc.is_empty() || self.order == Order::Written);
            members.extend(doc.map(|doc| member("doc", string(doc))));
        }

        match &this.kind {
            Kind::Array(item) => members.push(member("items", self.schema(*item, namespace, depth + 1)?)),
            Kind::Map(item) => members.push(member("values", self.schema(*item, namespace, depth + 1)?)),
            Kind::Union(union) => {
                let branches = union.branches.iter().map(|branch| self.schema(*branch, namespace, depth + 1));
                return branches.collect::<Result<_, _>>().map(Json::Array);
            }
            Kind::Record(record) => {
                let namespace = record.named.name.namespace();
                let fields = record.fields.iter().map(|field| self.field(field, namespace, depth + 2));
                members.push(member("fields", Json::Array(fields.collect::<Result<_, _>>()?)));
            }
            Kind::Enum(enumeration) => {
                members.push(member(
                    "symbols",
                    Json::Array(enumeration.symbols.iter().map(|symbol| string(symbol)).collect()),
                ));
                members.extend(enumeration.default.as_deref().map(|symbol| member("default", string(symbol))));
            }
            Kind::Fixed(_, size) => members.push(member("size", Json::Number(size.to_string()))),
            primitive if this.properties.is_empty() => return Ok(string(primitive.keyword())),
            _ => {}
        }

        members.extend(self.properties(&this.properties));
        if let Some(Named { name, aliases, .. }) = this.named() {
            members.extend(self.aliases(aliases.iter().map(|alias| relative(alias, name.namespace())).collect()));
        }
        Ok(Json::Object(members))
    }

    fn field(&mut self, field: &Field, namespace: &str, depth: usize) -> Result<Json, ParseError> {
        let schema = self.schema(field.type_id, namespace, depth + 1)?;
        let mut members = vec![member("name", string(&field.name)), member("type", schema)];
        members.extend(field.doc.as_deref().map(|doc| member("doc", string(doc))));
        members.extend(field.default.as_ref().map(|default| member("default", self.value(default))));
        members.extend(field.order.as_deref().map(|order| member("order", string(order))));
        members.extend(self.aliases(field.aliases.iter().map(String::as_str).collect()));
        members.extend(self.properties(&field.properties));
        Ok(Json::Object(members))
    }

    fn aliases(&self, mut aliases: Vec<&str>) -> Option<(String, Json)> {
        if self.order == Order::Sorted {
            aliases.sort_unstable();
        }
        (!aliases.is_empty()).then(|| member("aliases", Json::Array(aliases.into_iter().map(string).collect())))
    }

    fn properties(&self, properties: &Properties) -> Properties {
        let mut members: Properties = properties.iter().map(|(key, value)| member(key, self.value(value))).collect();
        if self.order == Order::Sorted {
            members.sort_by(|left, right| left.0.cmp(&right.0));
        }
        members
    }

    fn value(&self, value: &Json) -> Json {
        match value {
            Json::Array(items) => Json::Array(items.iter().map(|item| self.value(item)).collect()),
            Json::Object(members) => Json::Object(self.properties(members)),
            scalar => scalar.clone(),
        }
    }
}

fn heading(named: &Named, enclosing: &str) -> Properties {
    let mut members = vec![member("name", string(named.name.simple()))];
    if named.name.namespace() != enclosing {
        members.push(member("namespace", string(named.name.namespace())));
    }
    members
}

/// The name as it is written inside `namespace`. A name that is also a keyword stays qualified.
fn relative<'a>(name: &'a Name, namespace: &str) -> &'a str {
    let simple = name.simple();
    let is_keyword =
        Kind::primitive(simple).is_some() || matches!(simple, "record" | "enum" | "fixed" | "array" | "map" | "union");
    if name.namespace() == namespace && !is_keyword { simple } else { name.full() }
}

fn member(key: &str, value: Json) -> (String, Json) {
    (key.to_owned(), value)
}

fn string(text: &str) -> Json {
    Json::String(text.to_owned())
}

fn write(output: &mut String, json: &Json, depth: usize) -> Result<(), ParseError> {
    match json {
        Json::String(text) => write_string(output, text.chars()),
        Json::Array(items) => {
            check_depth(depth + 1)?;
            output.push('[');
            for (index, item) in items.iter().enumerate() {
                output.extend((index > 0).then_some(','));
                write(output, item, depth + 1)?;
            }
            output.push(']');
        }
        Json::Object(members) => {
            check_depth(depth + 1)?;
            output.push('{');
            for (index, (key, value)) in members.iter().enumerate() {
                output.extend((index > 0).then_some(','));
                write_string(output, key.chars());
                output.push(':');
                write(output, value, depth + 1)?;
            }
            output.push('}');
        }
        scalar => output.push_str(&scalar.to_string()),
    }
    Ok(())
}

fn check_depth(depth: usize) -> Result<(), ParseError> {
    if depth <= DEPTH_MAX {
        return Ok(());
    }
    Err(ParseError(format!(
        "with each type defined at its first use, the schema nests deeper than {DEPTH_MAX} levels; define types before using them"
    )))
}
