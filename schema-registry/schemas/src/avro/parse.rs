//! From JSON to types. Names and defaults are checked only in a new schema, because older versions of Avro accepted more.

use super::logical::Logical;
use super::model::{Budget, Enum, Field, Kind, Name, Named, Positions, Properties, Record, Type, TypeId, Types, Union};
use super::{defaults, jackson};
use crate::Strictness;
use crate::document::Json;
use crate::limits::COMPARISON_STEPS_MAX;
use std::collections::{HashMap, HashSet};
use std::hash::Hash;

const TYPE_KEYS: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_KEYS: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];

/// Parses documents that share one set of names, dependencies first.
pub(super) struct Parser {
    types: Types,
    /// A name gets its id when it is first seen, with an unnamed placeholder until its definition is complete.
    ids: HashMap<Name, TypeId>,
    /// The names that this document used before their definition.
    pending: Vec<Name>,
    strictness: Strictness,
    /// Every name in a namespace copies it, so the text's size does not bound the size of the names.
    budget: Budget,
}

impl Default for Parser {
    fn default() -> Parser {
        let budget = Budget(COMPARISON_STEPS_MAX);
        Parser { types: Vec::new(), ids: HashMap::new(), pending: Vec::new(), strictness: Strictness::Stored, budget }
    }
}

impl Parser {
    pub(super) fn document(&mut self, text: &str, strictness: Strictness) -> Result<TypeId, String> {
        self.strictness = strictness;
        let first = self.types.len();
        let root = self.schema(&jackson::parse(text)?, "")?;

        if let Some(name) = std::mem::take(&mut self.pending).iter().find(|name| self.defined(name).is_none()) {
            return Err(format!(
                "the type {} is not defined; define it, or add a reference to its subject",
                name.full()
            ));
        }
        if strictness == Strictness::New {
            defaults::check(&self.types, first)?;
        }
        Ok(root)
    }

    pub(super) fn named_types(&self) -> HashSet<TypeId> {
        self.ids.values().copied().collect()
    }

    pub(super) fn into_types(self) -> Types {
        self.types
    }

    fn schema(&mut self, json: &Json, namespace: &str) -> Result<TypeId, String> {
        let keyword = match json {
            Json::String(name) => return self.reference(name, namespace),
            Json::Array(branches) => return self.union(branches, namespace),
            Json::Object(_) => text(json, "type").ok_or("a schema object needs a \"type\" that is a string")?,
            _ => {
                return Err(format!("{json} is not a schema; write a type's name, an object, or an array for a union"));
            }
        };
        let kind = match keyword {
            "record" | "error" => self.record(json, namespace)?,
            "enum" => self.enumeration(json, namespace)?,
            "fixed" => self.fixed(json, namespace)?,
            "array" => Kind::Array(self.schema(json.get("items").ok_or("an array needs \"items\"")?, namespace)?),
            "map" => Kind::Map(self.schema(json.get("values").ok_or("a map needs \"values\"")?, namespace)?),
            _ => match Kind::primitive(keyword) {
                Some(kind) => kind,
                None => return self.reference(keyword, namespace),
            },
        };

        let mut properties = properties(json, TYPE_KEYS);
        if keyword == "enum" {
            properties.retain(|(key, _)| key != "default");
        }
        self.define(Type { logical: Logical::of(&kind, json), kind, properties })
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Result<TypeId, String> {
        if let Some(kind) = Kind::primitive(name) {
            return Ok(self.push(Type::plain(kind)));
        }
        let qualified = self.qualify(name, namespace)?;
        // Unlike the specification, Java also looks in the null namespace.
        if let Some(id) = self.defined(&qualified).or_else(|| self.defined(&Name::new(name, ""))) {
            return Ok(id);
        }
        if let Some(&id) = self.ids.get(&qualified) {
            return Ok(id);
        }
        let id = self.push(Type::plain(Kind::Null));
        self.ids.insert(qualified.clone(), id);
        self.pending.push(qualified);
        Ok(id)
    }

    fn union(&mut self, items: &[Json], namespace: &str) -> Result<TypeId, String> {
        let (mut branches, mut labels) = (Vec::new(), Vec::new());
        for item in items {
            if item.as_array().is_some() {
                return Err("a union cannot directly contain a union; merge the two".to_owned());
            }
            let id = self.schema(item, namespace)?;
            // A placeholder does not have its name yet.
            let written = item.as_str().or_else(|| text(item, "type")).unwrap_or_default();
            let is_placeholder = matches!(self.types[id].kind, Kind::Null) && written != "null";
            let label = if is_placeholder {
                Name::new(written, namespace).full().into()
            } else {
                self.types[id].label().into()
            };
            labels.push(label);
            branches.push(id);
        }
        let positions = positions(labels).map_err(|label| format!("a union has the type {label} twice"))?;
        Ok(self.push(Type::plain(Kind::Union(Union { branches, positions }))))
    }

    fn record(&mut self, json: &Json, namespace: &str) -> Result<Kind, String> {
        let named = self.named(json, namespace)?;
        let name = named.name.full();
        let items = json
            .get("fields")
            .and_then(Json::as_array)
            .ok_or_else(|| format!("the record {name} needs an array \"fields\""))?;

        let (mut fields, namespace) = (Vec::new(), named.name.namespace());
        for item in items {
            let field_name = text(item, "name").ok_or_else(|| format!("a field of {name} needs a \"name\""))?;
            let field = self.field(field_name, item, namespace);
            fields.push(field.map_err(|problem| format!("field {}.{field_name}: {problem}", named.name.simple()))?);
        }
        let positions = positions(fields.iter().map(|field| field.name.clone()));
        let positions = positions.map_err(|field| format!("the record {name} has the field {field} twice"))?;
        Ok(Kind::Record(Box::new(Record { named, is_error: text(json, "type") == Some("error"), fields, positions })))
    }

    fn field(&mut self, name: &str, json: &Json, namespace: &str) -> Result<Field, String> {
        self.check_name(name)?;
        let type_id = self.schema(json.get("type").ok_or("it needs a \"type\"")?, namespace)?;

        let order = match json.get("order").map(|order| order.as_str().unwrap_or_default().to_ascii_lowercase()) {
            Some(order) if order == "descending" || order == "ignore" => Some(order),
            Some(order) if order != "ascending" => {
                return Err("\"order\" must be ascending, descending or ignore".to_owned());
            }
            _ => None,
        };
        // JSON has no NaN, so a floating-point default can be a string.
        let default = match (json.get("default"), &self.types[type_id].kind) {
            (Some(Json::String(number)), Kind::Float | Kind::Double) => {
                let value = number.trim().trim_end_matches(['f', 'F', 'd', 'D']).parse::<f64>();
                Some(jackson::float(value.map_err(|_| format!("the default {number:?} is not a number"))?))
            }
            (default, _) => default.cloned(),
        };
        Ok(Field {
            name: name.to_owned(),
            type_id,
            doc: text(json, "doc").map(str::to_owned),
            default,
            order,
            aliases: distinct(aliases(json)?),
            properties: properties(json, FIELD_KEYS),
        })
    }

    fn enumeration(&mut self, json: &Json, namespace: &str) -> Result<Kind, String> {
        let named = self.named(json, namespace)?;
        let name = named.name.full();
        let symbols = json.get("symbols").and_then(strings);
        let symbols = symbols.ok_or_else(|| format!("the enum {name} needs \"symbols\", an array of strings"))?;
        symbols.iter().try_for_each(|symbol| self.check_name(symbol))?;
        let positions =
            positions(symbols.clone()).map_err(|symbol| format!("the enum {name} has the symbol {symbol} twice"))?;

        let default = text(json, "default").map(str::to_owned);
        if let Some(default) = default.as_ref().filter(|default| !positions.contains_key(*default)) {
            return Err(format!("the default {default} of the enum {name} is not one of its symbols"));
        }
        Ok(Kind::Enum(Box::new(Enum { named, symbols, positions, default })))
    }

    fn fixed(&mut self, json: &Json, namespace: &str) -> Result<Kind, String> {
        let named = self.named(json, namespace)?;
        // The largest array that Java allocates.
        let sizes = 0..=i64::from(i32::MAX - 8);
        match json.get("size").and_then(Json::as_i64).filter(|size| sizes.contains(size)) {
            Some(size) => Ok(Kind::Fixed(Box::new(named), size as usize)),
            None => Err(format!("the fixed type {} needs a \"size\" from 0 to {}", named.name.full(), sizes.end())),
        }
    }

    fn named(&mut self, json: &Json, namespace: &str) -> Result<Named, String> {
        let name = text(json, "name").ok_or("a record, enum or fixed type needs a \"name\"")?;
        let name = self.qualify(name, text(json, "namespace").unwrap_or(namespace))?;
        name.full().split('.').try_for_each(|part| self.check_name(part))?;
        if Kind::primitive(name.full()).is_some() {
            return Err(format!("{} is a primitive type; choose another name", name.full()));
        }

        let (mut qualified, namespace) = (Vec::new(), name.namespace());
        for alias in aliases(json)? {
            let alias = self.qualify(&alias, namespace)?;
            self.check_name(alias.simple())?;
            qualified.push(alias);
        }
        Ok(Named { name, doc: text(json, "doc").map(str::to_owned), aliases: distinct(qualified) })
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<Name, String> {
        let name = Name::new(name, namespace);
        // Weighted, because a name is stored several times.
        if self.budget.spend(name.full().len() * 4) {
            Ok(name)
        } else {
            Err("the full names are too long in total; shorten the namespaces".to_owned())
        }
    }

    fn check_name(&self, name: &str) -> Result<(), String> {
        let is_valid = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && name.chars().all(|character| character.is_alphanumeric() || character == '_');
        if is_valid || self.strictness == Strictness::Stored {
            return Ok(());
        }
        Err(format!("the name {name:?} is invalid; use letters, digits and underscores, and do not start with a digit"))
    }

    fn defined(&self, name: &Name) -> Option<TypeId> {
        self.ids.get(name).copied().filter(|&id| self.types[id].named().is_some())
    }

    fn define(&mut self, new: Type) -> Result<TypeId, String> {
        let Some(name) = new.named().map(|named| named.name.clone()) else { return Ok(self.push(new)) };
        let Some(&id) = self.ids.get(&name) else {
            self.ids.insert(name, self.types.len());
            return Ok(self.push(new));
        };
        if self.types[id].named().is_none() {
            self.types[id] = new;
        } else if !self.is_same(&self.types[id], &new) {
            return Err(format!(
                "the type {} has two different definitions; define it once, and use its name elsewhere",
                name.full()
            ));
        }
        Ok(id)
    }

    /// Whether a second definition repeats the first, apart from documentation and aliases. The recursion stops at named types.
    fn is_same(&self, old: &Type, new: &Type) -> bool {
        let is_same_use = |old: TypeId, new: TypeId| {
            let (old_type, new_type) = (&self.types[old], &self.types[new]);
            old == new || (old_type.named().is_none() && self.is_same(old_type, new_type))
        };
        let is_same_field = |(old, new): (&Field, &Field)| {
            (&old.name, &old.default, &old.order) == (&new.name, &new.default, &new.order)
                && is_same_set(&old.properties, &new.properties)
                && is_same_use(old.type_id, new.type_id)
        };
        is_same_set(&old.properties, &new.properties)
            && match (&old.kind, &new.kind) {
                (Kind::Array(old), Kind::Array(new)) | (Kind::Map(old), Kind::Map(new)) => is_same_use(*old, *new),
                (Kind::Union(old), Kind::Union(new)) => {
                    old.positions == new.positions
                        && old.branches.iter().zip(&new.branches).all(|(old, new)| is_same_use(*old, *new))
                }
                (Kind::Record(old), Kind::Record(new)) => {
                    old.fields.len() == new.fields.len() && old.fields.iter().zip(&new.fields).all(is_same_field)
                }
                (Kind::Enum(old), Kind::Enum(new)) => old.symbols == new.symbols,
                (Kind::Fixed(_, old), Kind::Fixed(_, new)) => old == new,
                (old, new) => old.keyword() == new.keyword(),
            }
    }

    fn push(&mut self, new: Type) -> TypeId {
        self.types.push(new);
        self.types.len() - 1
    }
}

fn is_same_set(old: &Properties, new: &Properties) -> bool {
    old.iter().collect::<HashSet<_>>() == new.iter().collect()
}

fn text<'a>(json: &'a Json, key: &str) -> Option<&'a str> {
    json.get(key)?.as_str()
}

fn strings(json: &Json) -> Option<Vec<String>> {
    json.as_array()?.iter().map(|item| item.as_str().map(str::to_owned)).collect()
}

fn aliases(json: &Json) -> Result<Vec<String>, &'static str> {
    json.get("aliases").map_or(Some(Vec::new()), strings).ok_or("\"aliases\" must be an array of strings")
}

fn properties(json: &Json, reserved: &[&str]) -> Properties {
    json.as_object().unwrap_or_default().iter().filter(|(key, _)| !reserved.contains(&key.as_str())).cloned().collect()
}

fn distinct<T: Clone + Eq + Hash>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}

/// The error is the first name that repeats.
fn positions(names: impl IntoIterator<Item = String>) -> Result<Positions, String> {
    let mut positions = Positions::new();
    for name in names {
        if positions.contains_key(&name) {
            return Err(name);
        }
        positions.insert(name, positions.len());
    }
    Ok(positions)
}
