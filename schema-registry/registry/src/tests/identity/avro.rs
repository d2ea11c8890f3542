//! Generated Avro records with references, as a pipeline registers them and as a generated class inlines them.

use super::*;
use std::collections::BTreeSet;

/// A record, which is named after its position. It can use those before it.
#[derive(Clone)]
struct Record {
    namespace: &'static str,
    doc: &'static str,
    fields: Vec<Type>,
}

#[derive(Clone, Copy)]
enum Type {
    Primitive(&'static str),
    Record(usize),
    Nullable(usize),
    Array(usize),
}

/// Defines each record at its first use, unless it is known.
struct Printer<'a> {
    records: &'a [Record],
    known: BTreeSet<usize>,
    /// Whether it writes as Java does, with relative names, and with properties in another order.
    is_java: bool,
}

#[test]
fn a_schema_is_found_with_its_references_inlined_and_no_other_is() {
    for seed in 0..60 {
        let (node, mut random) = (Cluster::default().node(), Random(seed));
        let records = records(&mut random);
        let last = records.len() - 1;
        let mut id = None;
        for index in 0..=last {
            let line = format!("POST /subjects/r{index}/versions");
            id = id_of(&node, &line, &body(&records, index, index, false));
        }

        // The first records are referenced, and the others inlined.
        let lines = ["", "?normalize=true", "/versions"].map(|tail| format!("POST /subjects/r{last}{tail}"));
        for referenced in 0..=last {
            for line in &lines {
                assert_eq!(id_of(&node, line, &body(&records, last, referenced, true)), id, "seed {seed}, {line}");
            }
        }

        for change in 0..4 {
            let mut other = records.clone();
            let record = &mut other[random.below(records.len())];
            match change {
                0 => record.doc = "changed",
                1 => record.namespace = "moved",
                2 => record.fields.push(Type::Primitive("int")),
                _ => record.fields.swap(0, 1),
            }
            assert_eq!(id_of(&node, &lines[change % 2], &body(&other, last, 0, true)), None, "seed {seed}, {change}");
        }
    }
}

#[test]
fn a_reference_to_another_version_is_another_schema() {
    let user = |version: i32| {
        let schema = r#"{"type":"record","name":"User","fields":[{"name":"r","type":"R"}]}"#;
        json!({ "schema": schema, "references": [{ "name": "R", "subject": "r", "version": version }] })
    };
    let redefined =
        r#"{"type":"record","name":"User","fields":[{"name":"r","type":{"type":"record","name":"R","fields":[]}}]}"#;
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/r/versions", record(&["a"]), id(1)),
            ("POST /subjects/r/versions", record(&[]), id(2)),
            ("POST /subjects/s/versions", user(1), id(3)),
            ("POST /subjects/s", user(2), Err(40403)),
            ("POST /subjects/s", json!({ "schema": redefined }), Err(40403)),
            ("POST /subjects/s/versions", user(2), id(4)),
            ("POST /subjects/s", json!({ "schema": redefined }), id(4)),
        ],
    );
}

#[test]
fn the_validation_of_new_schemas_can_be_turned_off() {
    let schema =
        r#"{"type":"record","name":"R","namespace":"db-1","fields":[{"name":"a","type":"string","default":null}]}"#;
    let (invalid, off) = (json!({ "schema": schema }), json!({ "validateNewSchemas": false }));
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", invalid.clone(), Err(42201)),
            ("PUT /config/s", off.clone(), Ok(off.clone())),
            ("GET /config/s", NONE, Ok(off.clone())),
            ("POST /compatibility/subjects/s/versions", invalid.clone(), Ok(json!({ "is_compatible": true }))),
            ("POST /subjects/s/versions", invalid.clone(), id(1)),
            ("POST /subjects/s/versions", record(&["b"]), Err(409)),
            ("POST /subjects/t/versions", invalid.clone(), Err(42201)),
            ("PUT /config", off.clone(), Ok(off)),
            ("POST /subjects/t/versions", invalid, id(1)),
            ("POST /subjects/u/versions", proto("option (undeclared) = 1;"), Err(42201)),
        ],
    );
}

#[test]
fn normalizing_omits_what_confluent_omits() {
    let body = json!({ "schema": r#"{"type":"error","name":"R","doc":"","fields":[{"name":"a","type":"int"}]}"# });
    let node = Cluster::default().node();
    check(
        &node,
        &[
            ("POST /subjects/s/versions?normalize=true", body.clone(), Ok(record(&["a"]))),
            ("POST /subjects/s?normalize=true", body, id(1)),
        ],
    );
}

/// Each uses the one before it, so the last one depends on all.
fn records(random: &mut Random) -> Vec<Record> {
    let mut records = Vec::new();
    for index in 0..2 + random.below(3) {
        let mut fields = vec![Type::Primitive("long"), Type::Primitive("string")];
        if index > 0 {
            for used in [random.below(index), index - 1] {
                fields.push([Type::Record, Type::Nullable, Type::Array][random.below(3)](used));
            }
        }
        records.push(Record { namespace: ["shop", "shop.common"][random.below(2)], doc: "a record", fields });
    }
    records
}

fn body(records: &[Record], root: usize, referenced: usize, is_java: bool) -> Value {
    let schema = Printer { records, known: (0..referenced).collect(), is_java }.record(root, "");
    let reference = |it: usize| json!({ "name": format!("{}.R{it}", records[it].namespace), "subject": format!("r{it}"), "version": 1 });
    json!({ "schema": schema, "references": Vec::from_iter((0..referenced).map(reference)) })
}

impl Printer<'_> {
    fn record(&mut self, index: usize, enclosing: &str) -> String {
        let Record { namespace, doc, fields } = &self.records[index];
        let is_relative = self.is_java && *namespace == enclosing;
        let name = if is_relative { format!("R{index}") } else { format!("{namespace}.R{index}") };
        if !self.known.insert(index) {
            return format!("\"{name}\"");
        }

        let fields = fields.iter().enumerate().map(|(position, field)| {
            let kind = match *field {
                Type::Primitive(name) if self.is_java => format!("\"{name}\""),
                Type::Primitive(name) => format!(r#"{{"type": "{name}"}}"#),
                Type::Record(it) => self.record(it, namespace),
                Type::Nullable(it) => format!(r#"["null",{}]"#, self.record(it, namespace)),
                Type::Array(it) => format!(r#"{{"type":"array","items":{}}}"#, self.record(it, namespace)),
            };
            format!(r#"{{"name":"f{position}","type":{kind}}}"#)
        });
        let fields = Vec::from_iter(fields).join(",");
        let properties = if self.is_java { r#""a":1,"b":2"# } else { r#""b":2,"a":1"# };
        format!(r#"{{"type":"record","name":"{name}","doc":"{doc}","fields":[{fields}],{properties}}}"#)
    }
}
