//! The records of `_schemas`: what 0.4 wrote keeps its meaning, and Confluent's registry can serve what is written now.

use super::*;
use schemas::wire::{SchemaId, parse_guid};

const SOURCE: &str = "message M { map<string, M> m = 2; oneof o { bool a = 1; } optional bool b = 3; }";
/// Versions as 0.4 wrote them: `SOURCE`, the same with its fields in another order, and a schema with metadata in a context.
const OLD_VALUES: [&str; 3] = [
    r#"{"subject":"s","version":1,"id":1,"schemaType":"PROTOBUF","schema":"syntax = \"proto2\";\n\nmessage M {\n  map<string, .M> m = 2;\n  oneof o {\n    bool a = 1;\n  }\n  optional bool b = 3;\n}\n","deleted":false}"#,
    r#"{"subject":"s","version":2,"id":2,"schemaType":"PROTOBUF","schema":"syntax = \"proto2\";\n\nmessage M {\n  optional bool b = 3;\n  map<string, .M> m = 2;\n  oneof o {\n    bool a = 1;\n  }\n}\n","deleted":false}"#,
    r#"{"subject":":.x:m","version":1,"id":1,"metadata":{"properties":{"z":"1","a":"2"}},"schema":"\"int\"","deleted":false}"#,
];
const OLD_SOURCE_GUID: &str = "d27aedc6-fb31-ce7f-58e0-f5c7a55cbdde";
/// The GUIDs of the schema with metadata.
const OLD_GUID: &str = "00bd842b-d5df-d250-927c-c2042bc9ae4d";
const CONFLUENTS_GUID: &str = "646579e2-20d8-6c1a-b2f4-462670e7e494";
const CONTEXT_KEY: &str = r#"{"keytype":"CONTEXT","tenant":"default","context":".x","magic":0}"#;

fn upgraded() -> Cluster {
    let cluster = Cluster::default();
    for text in OLD_VALUES {
        produce_version(&cluster, text);
    }
    produce_old_mark(&cluster, &json!({ ".": 2 }));
    cluster
}

fn with_metadata(metadata: &str) -> Value {
    json!({ "schema": "\"int\"", "metadata": serde_json::from_str::<Value>(metadata).unwrap() })
}

#[test]
fn ids_versions_and_guids_of_the_previous_release_stay() {
    let cluster = upgraded();
    let reordered = "message M { optional bool b = 3; map<string, M> m = 2; oneof o { bool a = 1; } }";
    let first = json!({ "id": 1, "version": 1, "guid": OLD_SOURCE_GUID });
    check(
        &cluster.node(),
        &[
            ("POST /subjects/s/versions", proto(SOURCE), Ok(first.clone())),
            ("POST /subjects/s/versions", proto(reordered), Ok(json!({ "id": 2, "version": 2 }))),
            ("POST /subjects/t/versions", proto(SOURCE), Ok(first)),
            ("POST /subjects/t", proto(reordered), id(1)),
            ("GET /subjects/:.x:m/versions/1", NONE, Ok(json!({ "guid": OLD_GUID }))),
        ],
    );
    for guid in [OLD_GUID, CONFLUENTS_GUID] {
        check(&cluster.node(), &[(&format!("GET /schemas/guids/{guid}"), NONE, Ok(json!({ "schema": "\"int\"" })))]);
        assert!(cluster.world().table.schemas.contains_key(&SchemaId::Guid(parse_guid(guid).unwrap())));
    }
}

#[test]
fn a_new_schema_with_metadata_has_confluents_guid_and_states_it() {
    let (cluster, guid) = (Cluster::default(), json!({ "id": 1, "guid": CONFLUENTS_GUID }));
    let body = with_metadata(r#"{"properties":{"z":"1","a":"2"}}"#);
    for subject in ["s", "t"] {
        check(&cluster.node(), &[(&format!("POST /subjects/{subject}/versions"), body.clone(), Ok(guid.clone()))]);
    }
    let values = cluster.world().texts().into_iter().filter_map(|it| it.1);
    assert_eq!(values.filter(|it| it.contains(&format!(r#""guid":"{CONFLUENTS_GUID}""#))).count(), 2);
}

#[test]
fn protobuf_has_the_layout_that_confluent_derives_its_guid_from() {
    let laid_out =
        "\nmessage M {\n  map<string, M> m = 2;\n  optional bool b = 3;\n\n  oneof o {\n    bool a = 1;\n  }\n}\n";
    let body = |text: &str| with(proto(text), "metadata", json!({ "properties": { "a": "2" } }));
    let expected = Ok(json!({ "id": 1, "schema": laid_out, "guid": "74b85740-91f4-dc19-90a8-27788a96c2a8" }));
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", body(SOURCE), expected.clone()),
            ("POST /subjects/s", body(SOURCE), expected.clone()),
            ("POST /subjects/t/versions", body(laid_out), expected),
        ],
    );
}

#[test]
fn protobuf_stays_as_written_if_confluents_layout_changes_its_meaning() {
    for text in [
        "enum E { A = 0; reserved 9 to 600000000; }",
        "import weak 'google/protobuf/empty.proto'; message M { optional google.protobuf.Empty e = 1; }",
        "message M { message N {} optional group G = 1 {} }",
    ] {
        let (body, expected) = (proto(&format!("{text} // A comment.")), Ok(json!({ "id": 1, "schema": text })));
        check(
            &Cluster::default().node(),
            &[
                ("POST /subjects/s/versions", body, expected),
                ("POST /subjects/t/versions", proto(&text.replace("{ ", "{")), id(1)),
            ],
        );
    }
}

#[test]
fn a_schema_that_confluent_stored_keeps_its_guid_through_writes_and_compaction() {
    let body = with_metadata(r#"{"properties":{"a":"2","z":"1"}}"#);
    let value = with(with(with(body.clone(), "subject", json!("c")), "version", json!(1)), "id", json!(3));
    let expected = Ok(json!({ "id": 3, "guid": CONFLUENTS_GUID }));
    for cluster in [Cluster::default(), upgraded()] {
        produce_version(&cluster, &value.to_string());
        for line in ["POST /subjects/c", "POST /subjects/copy/versions", "POST /subjects/c", "POST /subjects/copy"] {
            check(&cluster.node(), &[(line, body.clone(), expected.clone())]);
            cluster.world().compact();
        }
    }
}

#[test]
fn a_digest_that_confluent_states_is_the_guid() {
    let cluster = Cluster::default();
    let value = r#"{"subject":"c","version":1,"id":1,"md5":"AAAAAAAAAAAAAAAAAAAAAQ==","schema":"\"int\""}"#;
    produce_version(&cluster, value);
    let guid = json!({ "guid": "00000000-0000-0000-0000-000000000001" });
    check(&cluster.node(), &[("GET /subjects/c/versions/1", NONE, Ok(guid))]);
}

#[test]
fn the_last_id_of_the_previous_release_keeps_its_guid_through_writes_and_compaction() {
    let cluster = Cluster::default();
    produce_version(&cluster, OLD_VALUES[2]);
    produce_old_mark(&cluster, &json!({}));
    check(&cluster.node(), &[("POST /subjects/t/versions", record(&[]), id(1))]);
    cluster.world().compact();
    check(&cluster.node(), &[("GET /subjects/:.x:m/versions/1", NONE, Ok(json!({ "guid": OLD_GUID })))]);
}

#[test]
fn metadata_and_rules_are_found_as_java_reprints_them() {
    let rules = |rule: Value| with(record(&[]), "ruleSet", json!({ "domainRules": [rule] }));
    let filled = json!({ "name": "r", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "CEL", "tags": ["a", "b"], "disabled": false });
    check(
        &upgraded().node(),
        &[
            ("POST /subjects/:.x:m", with_metadata(r#"{"tags":{},"properties":{"a":"2","z":"1"}}"#), id(1)),
            ("POST /subjects/:.x:m", with_metadata(r#"{"properties":{"a2":"z1"}}"#), Err(40403)),
            ("POST /subjects/:.x:m", with_metadata(r#"{"tags":{"a":["2"],"z":["1"]}}"#), Err(40403)),
            (
                "POST /subjects/r/versions",
                rules(json!({ "name": "r", "type": "CEL", "tags": ["b", "a"] })),
                Ok(json!({ "id": 3, "guid": "80e0e3d1-cb8f-5a55-c63d-24bcb612f2eb" })),
            ),
            ("POST /subjects/r", rules(filled.clone()), id(3)),
            ("POST /subjects/r", rules(with(filled, "disabled", json!(true))), Err(40403)),
        ],
    );
}

#[test]
fn each_context_gets_one_record_until_it_is_deleted() {
    let value = r#"{"tenant":"default","context":".x"}"#;
    // A context of 0.4 gets its record with any change.
    let (new, old) = ((Cluster::default(), "POST /subjects/:.x:m/versions"), (upgraded(), "POST /subjects/t/versions"));
    for (cluster, line) in [new, old] {
        let (node, done) = (cluster.node(), Ok(json!({})));
        let values =
            || Vec::from_iter(cluster.world().texts().into_iter().filter(|it| it.0 == CONTEXT_KEY).map(|it| it.1));
        check(&node, &[(line, record(&[]), done.clone())]);
        assert_eq!(values(), [Some(value.to_owned())]);
        check(
            &node,
            &[
                ("DELETE /subjects/:.x:m", NONE, Ok(json!([1]))),
                ("DELETE /subjects/:.x:m?permanent=true", NONE, Ok(json!([1]))),
                ("DELETE /contexts/.x", NONE, done.clone()),
                ("POST /subjects/u/versions", record(&[]), done),
            ],
        );
        assert_eq!(values(), [Some(value.to_owned()), None]);
    }
}
