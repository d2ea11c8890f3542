//! The REST API, as scripts of requests.

use super::*;

fn user_of(subject: &str) -> Value {
    json!({
        "schema": r#"{"type":"record","name":"User","fields":[{"name":"r","type":"R"}]}"#,
        "references": [{ "name": "R", "subject": subject, "version": 1 }],
    })
}

#[test]
fn a_schema_has_one_id_under_all_subjects() {
    let (node, a) = (Cluster::default().node(), record(&["a"]));
    check(
        &node,
        &[
            ("POST /subjects/s/versions", a.clone(), id(1)),
            ("POST /subjects/s/versions", a.clone(), Ok(json!({ "id": 1, "version": 1 }))),
            ("POST /subjects/t/versions", a.clone(), id(1)),
            ("POST /subjects/s/versions", record(&[]), Ok(json!({ "id": 2, "version": 2 }))),
            ("POST /subjects/s", a.clone(), Ok(json!({ "id": 1, "version": 1, "subject": "s" }))),
            ("POST /subjects/s", record(&["z"]), Err(40403)),
            ("POST /subjects/u", a.clone(), Err(40401)),
            ("GET /subjects?offset=1&limit=-1", NONE, Ok(json!(["t"]))),
            ("GET /subjects/s/versions", NONE, Ok(json!([1, 2]))),
            ("GET /subjects/s/versions/latest", NONE, id(2)),
            ("GET /subjects/s/versions/2/schema", NONE, Ok(json!({ "name": "R" }))),
            ("GET /subjects/s/versions/3", NONE, Err(40402)),
            ("GET /subjects/s/versions/0", NONE, Err(42202)),
            ("GET /schemas/ids/1", NONE, Ok(a.clone())),
            ("GET /schemas/ids/1/subjects", NONE, Ok(json!(["s", "t"]))),
            ("GET /schemas/ids/2/versions", NONE, Ok(json!([{ "subject": "s", "version": 2 }]))),
            ("GET /schemas/ids/3", NONE, Err(40403)),
            ("PUT /subjects", NONE, Err(405)),
        ],
    );
    let guid = send(&node, "GET /schemas/ids/1", &NONE).unwrap()["guid"].as_str().unwrap().to_owned();
    check(&node, &[(format!("GET /schemas/guids/{guid}").as_str(), NONE, Ok(a))]);
    let ids = send(&node, &format!("GET /schemas/guids/{guid}/ids"), &NONE);
    assert_eq!(ids, Ok(json!([{ "context": ".", "id": 1 }])));
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    // The subject has {a} and then {a, b}. A reader needs every one of its fields from the writer.
    let candidates: [&[&str]; 3] = [&[], &["a", "b"], &["a", "b", "c"]];
    for (level, verdicts) in [
        ("NONE", [true, true, true]),
        ("BACKWARD", [true, true, false]),
        ("BACKWARD_TRANSITIVE", [true, false, false]),
        ("FORWARD", [false, true, true]),
        ("FORWARD_TRANSITIVE", [false, true, true]),
        ("FULL", [false, true, false]),
        ("FULL_TRANSITIVE", [false, false, false]),
    ] {
        let node = Cluster::default().node();
        check(
            &node,
            &[
                ("PUT /config", json!({ "compatibility": "none" }), Ok(json!({ "compatibility": "NONE" }))),
                ("POST /subjects/s/versions", record(&["a"]), id(1)),
                ("POST /subjects/s/versions", record(&["a", "b"]), id(2)),
                ("PUT /config/s", json!({ "compatibility": level }), Ok(json!({ "compatibility": level }))),
            ],
        );
        for (fields, verdict) in candidates.into_iter().zip(verdicts) {
            let response = send(&node, "POST /compatibility/subjects/s/versions", &record(fields));
            assert_eq!(response, Ok(json!({ "is_compatible": verdict })), "{level} {fields:?}");
        }
    }
}

#[test]
fn an_incompatible_schema_is_refused_with_the_field_and_a_remedy() {
    let node = Cluster::default().node();
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    let error = send(&node, "POST /subjects/s/versions", &record(&["amount"])).unwrap_err();
    let message = error["message"].as_str().unwrap();
    assert!(error["error_code"] == 409 && message.contains("amount") && message.contains("default"), "{error}");
}

#[test]
fn a_hard_delete_must_follow_a_soft_one() {
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", record(&["a"]), id(1)),
            ("POST /subjects/s/versions", record(&[]), id(2)),
            ("DELETE /subjects/s/versions/1?permanent=true", NONE, Err(40407)),
            ("DELETE /subjects/s/versions/1", NONE, Ok(json!(1))),
            ("DELETE /subjects/s/versions/1", NONE, Err(40406)),
            ("GET /subjects/s/versions?deleted=True", NONE, Ok(json!([1, 2]))),
            ("GET /schemas/ids/1", NONE, Ok(record(&["a"]))),
            ("DELETE /subjects/s?permanent=true", NONE, Err(40405)),
            ("DELETE /subjects/s", NONE, Ok(json!([2]))),
            ("DELETE /subjects/s", NONE, Err(40404)),
            ("GET /subjects", NONE, Ok(json!([]))),
            ("DELETE /subjects/s?permanent=true", NONE, Ok(json!([1, 2]))),
            ("GET /schemas/ids/1", NONE, Err(40403)),
        ],
    );
}

#[test]
fn a_deleted_schema_that_is_registered_again_is_visible() {
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", record(&[]), id(1)),
            ("DELETE /subjects/s", NONE, Ok(json!([1]))),
            ("POST /subjects/s/versions", record(&[]), Ok(json!({ "id": 1, "version": 2 }))),
            ("GET /subjects/s/versions", NONE, Ok(json!([2]))),
        ],
    );
}

#[test]
fn a_referenced_version_cannot_be_deleted() {
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/user/versions", user_of("r"), Err(42201)),
            ("POST /subjects/r/versions", record(&[]), id(1)),
            ("POST /subjects/user/versions", user_of("r"), id(2)),
            ("GET /subjects/r/versions/1/referencedby", NONE, Ok(json!([2]))),
            ("DELETE /subjects/r", NONE, Err(42206)),
            ("DELETE /subjects/user", NONE, Ok(json!([1]))),
            ("DELETE /subjects/r/versions/1", NONE, Ok(json!(1))),
            ("DELETE /subjects/r?permanent=true", NONE, Err(42206)),
        ],
    );
}

#[test]
fn modes_refuse_writes_or_keep_imported_ids() {
    let imported = |fields: &[&str], id: i32| with(with(record(fields), "id", json!(id)), "version", json!(id));
    let mode = |mode: &str| json!({ "mode": mode });
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", imported(&[], 7), Err(42205)),
            ("PUT /mode", mode("other"), Err(42204)),
            ("PUT /mode", mode("IMPORT"), Ok(mode("IMPORT"))),
            ("POST /subjects/s/versions", imported(&[], 7), Ok(json!({ "id": 7, "version": 7 }))),
            ("POST /subjects/s/versions", imported(&[], 7), id(7)),
            ("POST /subjects/t/versions", imported(&["a"], 7), Err(42205)),
            ("PUT /mode", mode("READONLY"), Ok(mode("READONLY"))),
            ("DELETE /subjects/s", NONE, Err(42205)),
            ("PUT /mode", mode("IMPORT"), Err(42205)),
            ("GET /mode/t", NONE, Err(40409)),
            ("PUT /mode/t", mode("READWRITE"), Ok(mode("READWRITE"))),
            ("POST /subjects/t/versions", record(&["a"]), id(8)),
        ],
    );
}

#[test]
fn contexts_have_their_own_ids_and_configs() {
    let level = |level: &str| Ok(json!({ "compatibilityLevel": level }));
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", record(&[]), id(1)),
            ("POST /subjects/:.x:t/versions", record(&["a"]), id(1)),
            ("GET /contexts", NONE, Ok(json!([".", ".x"]))),
            ("GET /schemas/ids/1", NONE, Ok(record(&[]))),
            ("GET /schemas/ids/1?subject=:.x:", NONE, Ok(record(&["a"]))),
            ("GET /contexts/.x/schemas/ids/1", NONE, Ok(record(&["a"]))),
            ("GET /contexts/.x/subjects", NONE, Ok(json!([":.x:t"]))),
            ("PUT /config/:.x:", json!({ "compatibility": "FULL" }), Ok(json!({}))),
            ("GET /config/:.x:t", NONE, Err(40408)),
            ("GET /config/:.x:t?defaultToGlobal=true", NONE, level("FULL")),
            ("GET /config", NONE, level("BACKWARD")),
            ("PUT /config/:.__GLOBAL:", json!({ "compatibility": "FORWARD" }), Ok(json!({}))),
            ("GET /config/s?defaultToGlobal=true", NONE, level("FORWARD")),
            ("PUT /config", json!({ "compatibility": "SOME" }), Err(42203)),
            ("PUT /config/other", json!({ "alias": "s" }), Ok(json!({ "alias": "s" }))),
            ("GET /subjects/other/versions/1", NONE, Ok(json!({ "subject": "s" }))),
        ],
    );
}

#[test]
fn only_an_empty_context_is_deleted_and_its_ids_stay_used() {
    let node = Cluster::default().node();
    check_as(&node, "t", &[("DELETE /contexts/.x", NONE, Err(40301))]);
    check(
        &node,
        &[
            ("POST /subjects/:.x:t/versions", record(&[]), id(1)),
            ("PUT /config/:.x:", json!({ "compatibility": "FULL" }), Ok(json!({}))),
            ("DELETE /subjects/:.x:t", NONE, Ok(json!([1]))),
            ("DELETE /contexts/.x", NONE, Err(42211)),
            ("DELETE /subjects/:.x:t?permanent=true", NONE, Ok(json!([1]))),
            ("DELETE /contexts/:.:", NONE, Err(42205)),
            ("DELETE /contexts/.x:t", NONE, Err(42205)),
            ("DELETE /contexts/x", NONE, Ok(json!({}))),
            ("GET /config/:.x:", NONE, Err(40408)),
            ("POST /subjects/:.x:t/versions", record(&["a"]), id(2)),
        ],
    );
}

#[test]
fn no_spelling_of_a_subject_overwrites_its_versions() {
    let node = Cluster::default().node();
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    for depth in 1..6 {
        let line = format!("POST /subjects/{}s/versions", ":.:".repeat(depth));
        check(&node, &[(line.as_str(), record(&["incompatible"]), Err(409))]);
    }
    check(&node, &[("GET /subjects/s/versions/1", NONE, id(1))]);
}

#[test]
fn contexts_cannot_fill_the_mark() {
    let node = Cluster::default().node();
    let register = |index: usize| send(&node, &format!("POST /subjects/:.{index:0>1000}:s/versions"), &record(&[]));
    assert_eq!((0..100).position(|index| register(index).is_err()), Some(32));
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
}

#[test]
fn metadata_and_rules_are_stored_and_inherited() {
    let (metadata, rules) = (json!({ "properties": { "owner": "x" } }), json!({ "domainRules": [{ "name": "r" }] }));
    let body = with(with(record(&["a"]), "metadata", metadata.clone()), "ruleSet", rules.clone());
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", body.clone(), id(1)),
            ("GET /schemas/ids/1", NONE, Ok(body)),
            ("POST /subjects/s/versions", record(&["a"]), id(1)),
            ("POST /subjects/s/versions", record(&[]), Ok(json!({ "id": 2, "metadata": metadata, "ruleSet": rules }))),
            ("GET /subjects/s/metadata?key=owner&value=x", NONE, id(2)),
            ("GET /subjects/s/metadata?key=owner&value=y", NONE, Err(40403)),
        ],
    );
}

#[test]
fn the_requests_of_newer_clients_work() {
    check(
        &Cluster::default().node(),
        &[
            ("GET /associations/resources/-/orders?resourceType=topic", NONE, Err(404)),
            ("POST /subjects/a%2Fb.proto/versions?new=1", with(record(&[]), "newField", json!([1])), id(1)),
            ("GET /subjects", NONE, Ok(json!(["a/b.proto"]))),
        ],
    );
}

#[test]
fn avro_is_compared_in_its_printed_form() {
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", json!({ "schema": r#"{ "type": "string" }"# }), id(1)),
            ("POST /subjects/t/versions", json!({ "schema": r#""string""# }), id(1)),
        ],
    );
}

#[test]
fn a_descriptor_finds_the_text_of_a_schema_with_built_in_imports() {
    let node = Cluster::default().node();
    let protobuf = |schema: Value| json!({ "schemaType": "PROTOBUF", "schema": schema });
    let text = r#"syntax = "proto3"; package p; import "google/type/date.proto"; import "confluent/type/decimal.proto";
        message A { B b = 1; google.type.Date d = 2; confluent.type.Decimal n = 3; } message B {}"#;
    check(&node, &[("POST /subjects/s/versions", protobuf(json!(text)), id(1))]);

    let descriptor = send(&node, "GET /schemas/ids/1?format=serialized", &NONE).unwrap()["schema"].clone();
    assert!(!descriptor.as_str().unwrap().contains(' '));
    check(&node, &[("POST /subjects/s", protobuf(descriptor), id(1))]);
}

#[test]
fn limits_are_client_errors() {
    let node = Cluster::default().node();
    check(
        &node,
        &[
            ("POST /subjects/s/versions", json!({ "schema": " ".repeat(3 << 20) }), Err(413)),
            ("POST /subjects/s/versions", json!({ "schema": "[".repeat(100_000) }), Err(42201)),
            ("POST /subjects/s/versions", with(record(&[]), "schemaType", json!("XML")), Err(42201)),
            ("POST /subjects/s/versions", json!([]), Err(400)),
            ("POST /subjects/s/versions", with(record(&[]), "unknown", json!(vec![0; 30_000])), Err(413)),
            ("PUT /config/s", json!({ "alias": "x".repeat(2000) }), Err(42208)),
            ("POST /contexts/%00/subjects/s/versions", record(&[]), Err(42208)),
            ("POST /subjects/%00/versions", record(&[]), Err(42208)),
            ("GET /subjects/%f/versions", NONE, Err(400)),
        ],
    );

    let link = |index: usize| {
        let references = Vec::from_iter(index.checked_sub(1).map(
            |previous| json!({ "name": format!("F{previous}"), "subject": format!("f{previous}"), "version": 1 }),
        ));
        let schema = format!(r#"{{"type":"fixed","name":"F{index}","size":1}}"#);
        send(
            &node,
            &format!("POST /subjects/f{index}/versions"),
            &json!({ "schema": schema, "references": references }),
        )
    };
    assert_eq!((0..100).position(|index| link(index).is_err()), Some(schemas::limits::REFERENCE_DEPTH_MAX + 1));
}

#[test]
fn subjects_follow_the_acls_of_their_topics() {
    let node = Cluster::default().node();
    check(&node, &[("POST /subjects/secret-value/versions", record(&[]), id(1))]);
    check_as(
        &node,
        "orders",
        &[
            ("POST /subjects/orders-value/versions", user_of("secret-value"), Err(40301)),
            ("POST /subjects/orders-key/versions", record(&["a"]), id(2)),
            ("POST /subjects/secret-value/versions", record(&["a"]), Err(40301)),
            ("GET /subjects", NONE, Ok(json!(["orders-key"]))),
            ("GET /schemas?subjectPrefix=secret", NONE, Ok(json!([]))),
            ("GET /subjects/secret-value/versions/1", NONE, Err(40301)),
            ("GET /schemas/ids/1", NONE, Err(40301)),
            ("GET /schemas/ids/2", NONE, Ok(record(&["a"]))),
            ("DELETE /subjects/orders-key", NONE, Err(40301)),
            ("PUT /config", json!({ "compatibility": "NONE" }), Err(40301)),
        ],
    );
}

#[test]
fn an_id_in_two_contexts_is_that_of_the_requested_subject() {
    check(
        &Cluster::default().node(),
        &[
            ("POST /subjects/s/versions", record(&["us"]), id(1)),
            ("POST /subjects/:.eu:t/versions", record(&["eu"]), id(1)),
            ("GET /schemas/ids/1?subject=t", NONE, Ok(record(&["eu"]))),
            ("GET /schemas/ids/1/subjects?subject=t", NONE, Ok(json!([":.eu:t"]))),
            ("GET /schemas/ids/1?subject=:.:t", NONE, Ok(record(&["us"]))),
            ("GET /schemas/ids/1?subject=other", NONE, Ok(record(&["us"]))),
            ("GET /schemas/ids/1", NONE, Ok(record(&["us"]))),
            ("POST /subjects/t/versions", record(&["us"]), id(1)),
            ("GET /schemas/ids/1?subject=t", NONE, Ok(record(&["us"]))),
        ],
    );
}

#[test]
fn a_lagging_node_catches_up_before_it_serves_the_id_of_another_subject() {
    let cluster = Cluster::default();
    let (lagging, other) = (cluster.node(), cluster.node());
    check(&lagging, &[("POST /subjects/s/versions", record(&["us"]), id(1))]);
    check(&other, &[("POST /subjects/:.eu:t/versions", record(&["eu"]), id(1))]);
    check(&lagging, &[("GET /schemas/ids/1?subject=t", NONE, Ok(record(&["eu"])))]);
}
