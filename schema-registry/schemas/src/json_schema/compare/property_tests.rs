//! If a generated change is called compatible, the reader accepts every generated document that the writer does.
//!
//! The judge is `boon`, on the schema as it was written. Names and values come from small sets, so that keywords interact.
//! The schemas avoid the exceptions of `Mode::Strict`.

use crate::json_schema::Schema;
use crate::json_schema::keywords::{Draft, LISTS, MAPS, SINGLE};
use crate::{Policy, Strictness};
use serde_json::{Value, json};

const SEEDS: u64 = 64;
const NAMES: [&str; 3] = ["a", "b", "ab"];
const TYPES: [&str; 7] = ["null", "boolean", "string", "number", "array", "object", "integer"];
const COMMON: &str = "type type allOf anyOf oneOf oneOf not if then else";
/// The keywords that one schema draws from, besides the common ones.
const THEMES: [&str; 4] = [
    "const enum minimum maximum exclusiveMinimum exclusiveMaximum multipleOf minLength maxLength pattern",
    "items items prefixItems prefixItems unevaluatedItems contains contains minContains maxContains minItems maxItems uniqueItems",
    "properties properties properties required additionalProperties patternProperties unevaluatedProperties unevaluatedProperties",
    "properties properties required required dependentRequired dependentSchemas propertyNames minProperties maxProperties",
];

#[test]
fn a_compatible_reader_accepts_the_documents_of_the_writer() {
    let (mut compatible, mut incompatible) = (0, 0);
    for seed in 0..SEEDS {
        let mut generator = Generator { state: seed, theme: seed as usize % THEMES.len() };
        let draft = [Draft::V2020, Draft::V2020, Draft::V2019, Draft::V7, Draft::V6][generator.below(5)];
        let documents: Vec<Value> = (0..60).map(|_| generator.document(2)).collect();
        let original = generator.schema(2);
        let mut versions = vec![Version::new(&original, draft, &documents)];
        for _ in 0..4 {
            let mut changed = original.clone();
            generator.mutate(&mut changed, 2);
            versions.push(Version::new(&changed, draft, &documents));
        }

        for (reader, writer) in versions.iter().flat_map(|a| versions.iter().map(move |b| (a, b))) {
            let found = reader.schema.incompatibilities(&writer.schema, Policy::Strict);
            if reader.text == writer.text {
                assert_eq!(found, [], "seed {seed}: {} reads itself", reader.text);
            } else if !found.is_empty() {
                incompatible += 1;
            } else if let Some(index) = (0..documents.len()).find(|it| writer.accepts[*it] && !reader.accepts[*it]) {
                panic!("seed {seed}: {} rejects {}, which {} accepts", reader.text, documents[index], writer.text);
            } else {
                compatible += 1;
            }
        }
    }
    assert!(compatible > 3 * SEEDS && incompatible > 3 * SEEDS, "{compatible} compatible, {incompatible} not");
}

struct Version {
    text: String,
    schema: Schema,
    /// By document.
    accepts: Vec<bool>,
}

impl Version {
    fn new(schema: &Value, draft: Draft, documents: &[Value]) -> Version {
        let mut root = json!({"$schema": draft.url(), "allOf": [schema]});
        declare_types(&mut root);
        let (mut compiler, mut compiled) = (boon::Compiler::new(), boon::Schemas::new());
        compiler.add_resource("http://test/schema.json", root.clone()).unwrap();
        let index = compiler.compile("http://test/schema.json", &mut compiled).unwrap();

        let (text, accepts) = (root.to_string(), documents.iter().map(|it| compiled.validate(it, index).is_ok()));
        Version { schema: Schema::parse(&text, &[], Strictness::Stored).unwrap(), text, accepts: accepts.collect() }
    }
}

/// Keeps a schema with `properties` from being taken for an object.
fn declare_types(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(declare_types),
        Value::Object(members) => {
            members.values_mut().for_each(declare_types);
            if members.contains_key("properties") {
                members.entry("type").or_insert(json!(TYPES[..6]));
            }
        }
        _ => {}
    }
}

struct Generator {
    state: u64,
    theme: usize,
}

impl Generator {
    fn below(&mut self, limit: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % limit
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// One or two distinct items.
    fn some<T: Clone>(&mut self, items: &[T]) -> Vec<T> {
        let (first, distance) = (self.below(items.len()), 1 + self.below(items.len() - 1));
        [first, (first + distance) % items.len()][..1 + self.below(2)].iter().map(|it| items[*it].clone()).collect()
    }

    fn scalars() -> [Value; 9] {
        [json!(null), json!(true), json!(0), json!(1), json!(2), json!(1.5), json!(""), json!("a"), json!("ab")]
    }

    fn document(&mut self, depth: usize) -> Value {
        if depth == 0 || self.theme == 0 || self.below(5) > 2 * depth - 1 {
            return self.pick(&Generator::scalars());
        }
        let members =
            (0..self.below(4)).map(|_| (self.pick(&["a", "b", "ab", "a", "b", "c"]), self.document(depth - 1)));
        let members: Vec<_> = members.collect();
        if self.theme == 1 { members.into_iter().map(|it| it.1).collect() } else { members.into_iter().collect() }
    }

    fn schema(&mut self, depth: usize) -> Value {
        let mut schema = json!({});
        for _ in 0..1 + depth + self.below(2) {
            self.add_keyword(&mut schema, depth);
        }
        schema
    }

    /// The schema of a property or an item.
    fn member(&mut self, depth: usize) -> Value {
        match self.below(8) {
            0 => json!(true),
            1 | 2 => json!(false),
            3 => json!({"$ref": "#"}),
            4 => json!({"const": self.pick(&Generator::scalars())}),
            5 => self.schema(depth.saturating_sub(1)),
            _ => json!({"type": self.some(&TYPES[2..4])}),
        }
    }

    fn add_keyword(&mut self, schema: &mut Value, depth: usize) {
        let keywords = if depth > 0 && self.below(2) == 0 { COMMON } else { THEMES[self.theme] };
        let keyword = self.pick(&keywords.split(' ').collect::<Vec<_>>());
        let inner = depth.saturating_sub(1);
        schema[keyword] = match keyword {
            "type" if self.theme > 0 && self.below(2) == 0 => json!(if self.theme == 1 { "array" } else { "object" }),
            "type" => json!(self.some(&TYPES)),
            "const" => self.pick(&Generator::scalars()),
            "enum" => json!(self.some(&Generator::scalars())),
            "multipleOf" => json!(self.pick(&[0.5, 1.0, 2.0])),
            "pattern" => json!(self.pick(&["^a", "b"])),
            "uniqueItems" => json!(self.below(2) == 0),
            "required" => json!(self.some(&NAMES)),
            "dependentRequired" => json!({self.pick(&NAMES): self.some(&NAMES)}),
            "dependentSchemas" if depth == 0 => json!({self.pick(&NAMES): {"required": self.some(&NAMES)}}),
            "dependentSchemas" => json!({self.pick(&NAMES): self.schema(inner)}),
            "propertyNames" => json!({"maxLength": self.below(3)}),
            "properties" => self.some(&NAMES).into_iter().map(|it| (it, self.member(depth))).collect(),
            "patternProperties" => {
                self.some(&["^a", "^b", "b", "^a?b"]).into_iter().map(|it| (it, self.member(depth))).collect()
            }
            "prefixItems" => (0..1 + self.below(2)).map(|_| self.member(depth)).collect(),
            "allOf" | "anyOf" | "oneOf" => (0..1 + self.below(3)).map(|_| self.schema(inner / 2)).collect(),
            "if" | "then" | "else" => {
                schema["if"] = schema.get("if").cloned().unwrap_or_else(|| self.schema(0));
                self.schema(inner / 2)
            }
            "not" => self.schema(inner),
            _ if SINGLE.contains(&keyword) => self.member(depth),
            _ => json!(self.below(3)),
        };
    }

    /// Makes one small change, at any depth.
    fn mutate(&mut self, schema: &mut Value, depth: usize) {
        let keywords: Vec<String> = schema.as_object().into_iter().flat_map(|it| it.keys().cloned()).collect();
        if keywords.is_empty() || keywords == ["$ref"] {
            *schema = self.schema(0);
            return;
        }
        let (keyword, inner) = (self.pick(&keywords), depth.saturating_sub(1));
        let keyword = keyword.as_str();
        match (self.below(6), &mut schema[keyword]) {
            (0, _) => drop(schema.as_object_mut().unwrap().remove(keyword)),
            (2, Value::Array(items)) if LISTS.contains(&keyword) => {
                items.insert(self.below(items.len()), self.schema(0))
            }
            (2.., Value::Array(items)) if LISTS.contains(&keyword) => {
                let index = self.below(items.len());
                self.mutate(&mut items[index], inner);
            }
            (2, Value::Object(members)) if keyword == "properties" => {
                members.insert(self.pick(&NAMES).to_owned(), self.member(inner));
            }
            (2.., Value::Object(members)) if MAPS.contains(&keyword) => {
                let index = self.below(members.len());
                self.mutate(members.values_mut().nth(index).unwrap(), inner);
            }
            (2.., value) if SINGLE.contains(&keyword) => self.mutate(value, inner),
            (2.., value @ Value::Number(_)) if keyword != "multipleOf" => *value = json!(self.below(3)),
            _ => self.add_keyword(schema, depth),
        }
    }
}
