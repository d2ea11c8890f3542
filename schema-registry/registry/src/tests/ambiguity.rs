//! References that give one name to different schemas.

use super::*;

const CHECK: &str = "POST /compatibility/subjects/s/versions/latest?verbose=true";

fn body(format: &str, text: &str, references: &[(&str, &str, i32)]) -> Value {
    let references = references
        .iter()
        .map(|(name, subject, version)| json!({ "name": name, "subject": subject, "version": version }));
    json!({ "schemaType": format, "schema": text, "references": Value::from_iter(references) })
}

fn register(node: &Registry, subject: &str, body: &Value) {
    send(node, &format!("POST /subjects/{subject}/versions"), body).unwrap();
}

#[track_caller]
fn assert_ambiguous(node: &Registry, body: &Value) {
    let verdict = send(node, CHECK, body).unwrap();
    assert!(verdict["messages"][0].as_str().is_some_and(|it| it.starts_with("AMBIGUOUS_REFERENCE")), "{verdict}");
    check(node, &[("POST /subjects/s/versions", body.clone(), Err(409))]);
}

#[test]
fn a_json_schema_is_compared_with_each_target_of_a_name() {
    let node = Cluster::default().node();
    for (side, kind) in [("a", "string"), ("b", "number")] {
        register(&node, kind, &body("JSON", &json!({ "type": kind }).to_string(), &[]));
        let text = json!({ "$id": format!("https://example.com/{side}/m.json"), "$ref": "t.json" }).to_string();
        register(&node, side, &body("JSON", &text, &[("t.json", kind, 1)]));
    }
    let root = |title: &str, a: &str, b: &str| {
        let text =
            json!({ "title": title, "type": "object", "properties": { "a": { "$ref": a }, "b": { "$ref": b } } });
        body("JSON", &text.to_string(), &[("a/m.json", "a", 1), ("b/m.json", "b", 1)])
    };
    register(&node, "s", &root("first", "a/m.json", "b/m.json"));

    let strings = r#"{"type":"object","properties":{"a":{"type":"string"},"b":{"type":"string"}}}"#;
    assert_ambiguous(&node, &body("JSON", strings, &[]));
    assert_ambiguous(&node, &root("swapped", "b/m.json", "a/m.json"));
    register(&node, "s", &root("renamed", "a/m.json", "b/m.json"));
}

#[test]
fn a_second_version_of_an_avro_type_must_be_compatible_too() {
    let node = Cluster::default().node();
    let named = |name: &str, kind: &str| {
        json!({ "type": "record", "name": name, "fields": [{ "name": "x", "type": kind }] }).to_string()
    };
    for subject in ["cat", "right"] {
        send(&node, &format!("PUT /config/{subject}"), &json!({ "compatibility": "NONE" })).unwrap();
    }
    for (version, kind) in [(1, "int"), (2, "string"), (3, "long")] {
        register(&node, "cat", &body("AVRO", &named("Cat", kind), &[]));
        register(&node, "right", &body("AVRO", &named("R", "Cat"), &[("Cat", "cat", version)]));
    }
    register(&node, "left", &body("AVRO", &named("L", "Cat"), &[("Cat", "cat", 1)]));
    let root = |text: &str, right: i32| body("AVRO", text, &[("L", "left", 1), ("R", "right", right)]);
    register(&node, "s", &root(r#"["L","R"]"#, 1));

    assert_ambiguous(&node, &root(r#"["L","R"]"#, 2));
    register(&node, "s", &root(r#"["L","R"]"#, 3));
    // An `int` cannot read a `long`, but this change leaves each where it was.
    register(&node, "s", &root(r#"["L","R","null"]"#, 3));
    assert_ambiguous(&node, &root(r#"["L","R","null"]"#, 1));
}
