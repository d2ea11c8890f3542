//! Details of the REST API that clients and Terraform providers rely on. The expectations follow Confluent's registry 8.3.

use super::*;

const OK: Result<Value, u64> = Ok(Value::Null);

/// Runs a script on an empty registry. [`OK`] accepts any object.
#[track_caller]
fn run(script: &[Row<'_>]) -> Registry {
    let node = Cluster::default().node();
    let any = |expected: &Result<Value, u64>| if *expected == OK { Ok(json!({})) } else { expected.clone() };
    check(&node, &Vec::from_iter(script.iter().map(|(line, body, expected)| (*line, body.clone(), any(expected)))));
    node
}

/// One member of each entry of a list.
#[track_caller]
fn column(node: &Registry, line: &str, name: &str) -> Value {
    send(node, line, &NONE).unwrap().as_array().unwrap().iter().map(|it| it[name].clone()).collect()
}

fn referrer(subject: &str) -> Value {
    json!({ "schema": r#"["null","R"]"#, "references": [{ "name": "R", "subject": subject, "version": 1 }] })
}

fn level(level: &str) -> Result<Value, u64> {
    Ok(json!({ "compatibilityLevel": level }))
}

fn mode(mode: &str) -> Value {
    json!({ "mode": mode })
}

#[test]
fn version_minus_one_makes_an_old_schema_the_newest() {
    let newest = |body: Value| with(body, "version", json!(-1));
    let numbered = |id: i32, number: i32| {
        Ok(
            json!({ "id": id, "version": number, "metadata": { "properties": { "confluent:version": number.to_string() } } }),
        )
    };
    run(&[
        ("POST /subjects/s/versions", record(&["a", "b"]), id(1)),
        ("POST /subjects/s/versions", record(&["a"]), id(2)),
        ("POST /subjects/s/versions", newest(record(&["a"])), Ok(json!({ "id": 2, "version": 2 }))),
        ("POST /subjects/s/versions", newest(record(&["a", "b"])), Err(409)),
        ("PUT /config/s", json!({ "compatibility": "NONE" }), OK),
        ("POST /subjects/s/versions", newest(record(&["a", "b"])), numbered(3, 3)),
        ("POST /subjects/s/versions", newest(record(&["a", "b"])), numbered(3, 3)),
        ("POST /subjects/s", record(&["a", "b"]), numbered(3, 3)),
        ("POST /subjects/s/versions", record(&[]), numbered(4, 4)),
        ("POST /subjects/t/versions", with(record(&[]), "version", json!(1)), numbered(5, 1)),
    ]);
}

#[test]
fn metadata_matches_without_its_version() {
    let body = |properties: Value| json!({ "schema": "\"int\"", "metadata": { "properties": properties } });
    let numbered = |number: &str| body(json!({ "confluent:version": number }));
    run(&[
        ("POST /subjects/s/versions", with(body(json!({ "owner": "x" })), "version", json!(-1)), id(1)),
        ("POST /subjects/s/versions", body(json!({ "owner": "x" })), id(1)),
        ("POST /subjects/s", body(json!({ "owner": "y" })), Err(40403)),
        ("POST /subjects/t/versions", numbered("1"), id(2)),
        ("POST /subjects/t/versions", numbered("2"), Ok(json!({ "id": 3, "version": 2 }))),
        ("POST /subjects/t", numbered("1"), id(2)),
    ]);
}

#[test]
fn an_id_names_its_subject_and_type() {
    let node = run(&[
        ("POST /subjects/s/versions", record(&[]), id(1)),
        ("POST /subjects/t/versions", record(&["a"]), id(2)),
        ("POST /subjects/t/versions", record(&[]), id(1)),
        ("GET /schemas/ids/1", NONE, Ok(json!({ "subject": "s", "version": 1, "schemaType": "AVRO", "maxId": null }))),
        ("GET /schemas/ids/1?subject=t", NONE, Ok(json!({ "subject": "t", "version": 2 }))),
        ("GET /schemas/ids/1?fetchMaxId=true", NONE, Ok(json!({ "maxId": 2 }))),
        ("POST /subjects/:.eu:u/versions", record(&["eu"]), id(1)),
        ("PUT /config/alias", json!({ "alias": ":.eu:u" }), OK),
        ("GET /schemas/ids/1?subject=alias", NONE, Ok(with(record(&["eu"]), "subject", json!(":.eu:u")))),
    ]);
    let guid = send(&node, "GET /schemas/ids/1", &NONE).unwrap()["guid"].as_str().unwrap().to_owned();
    check(&node, &[(format!("GET /schemas/guids/{guid}").as_str(), NONE, Ok(json!({ "subject": null })))]);
}

#[test]
fn the_highest_id_is_never_stale() {
    let cluster = Cluster::default();
    let (lagging, other) = (cluster.node(), cluster.node());
    check(&lagging, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    check(&other, &[("POST /subjects/t/versions", record(&["a"]), id(2))]);
    check(&lagging, &[("GET /schemas/ids/1?fetchMaxId=true", NONE, Ok(json!({ "maxId": 2 })))]);
}

#[test]
fn a_reference_in_a_named_context_is_found_by_its_bare_name() {
    let references = |subject: &str| Ok(json!({ "references": referrer(subject)["references"] }));
    run(&[
        ("POST /subjects/:.eu:r/versions", record(&[]), id(1)),
        ("POST /subjects/:.eu:s/versions", referrer("r"), id(2)),
        ("GET /schemas/ids/2?subject=s", NONE, references("r")),
        ("GET /schemas/ids/2?subject=s&referenceFormat=qualified", NONE, references(":.eu:r")),
        ("GET /subjects/r/versions/1", NONE, Ok(json!({ "subject": ":.eu:r" }))),
        ("GET /subjects/r/versions/2", NONE, Err(40401)),
        ("GET /subjects/:.us:r/versions/1", NONE, Err(40401)),
        ("POST /subjects/r/versions", record(&["a"]), id(1)),
        ("GET /subjects/r/versions/1", NONE, Ok(json!({ "subject": "r" }))),
    ]);
}

#[test]
fn deleted_versions_are_listed_only_as_requested() {
    let node = run(&[
        ("POST /subjects/s/versions", record(&["a"]), id(1)),
        ("POST /subjects/s/versions", record(&[]), id(2)),
        ("GET /subjects/s/versions?deletedOnly=true", NONE, Ok(json!([]))),
        ("DELETE /subjects/s/versions/2", NONE, Ok(json!(2))),
        ("GET /subjects?deletedOnly=true", NONE, Ok(json!([]))),
        ("GET /subjects/s/versions?deletedOnly=true", NONE, Ok(json!([2]))),
        ("GET /subjects/s/versions?deletedAsNegative=true&limit=0", NONE, Ok(json!([1, -2]))),
        ("GET /subjects/s/versions/latest?deleted=true", NONE, id(1)),
        ("DELETE /subjects/s", NONE, Ok(json!([1]))),
        ("GET /subjects?deletedOnly=true", NONE, Ok(json!(["s"]))),
        ("GET /subjects/s/versions", NONE, Err(40401)),
        ("GET /subjects/s/versions/latest?deleted=true", NONE, Err(40402)),
    ]);
    assert_eq!(column(&node, "GET /schemas?latestOnly=true&deleted=true", "version"), json!([2]));
}

#[test]
fn the_referrers_that_prevent_a_hard_delete_can_be_listed() {
    run(&[
        ("POST /subjects/r/versions", record(&[]), id(1)),
        ("POST /subjects/s/versions", referrer("r"), id(2)),
        ("DELETE /subjects/s", NONE, Ok(json!([1]))),
        ("DELETE /subjects/r", NONE, Ok(json!([1]))),
        ("GET /subjects/r/versions/1/referencedby", NONE, Ok(json!([]))),
        ("GET /subjects/r/versions/1/referencedby?deleted=true", NONE, Ok(json!([2]))),
    ]);
}

#[test]
fn schemas_are_listed_by_context_alias_and_rule_type() {
    let rules = json!({ "domainRules": [{ "name": "r", "type": "CEL" }] });
    let node = run(&[
        ("POST /subjects/s/versions", record(&[]), id(1)),
        ("POST /subjects/t/versions", with(record(&[]), "ruleSet", rules), id(2)),
        ("POST /subjects/:.eu:u/versions", record(&[]), id(1)),
        ("PUT /config/alias", json!({ "alias": "s" }), OK),
    ]);
    for (query, name, expected) in [
        ("", "subject", json!(["s", "t"])),
        ("subjectPrefix=:*:", "subject", json!([":.eu:u", "s", "t"])),
        ("ruleType=CEL", "subject", json!(["t"])),
        ("aliases=true", "aliases", json!([["alias"], null])),
        ("aliases=true&subjectPrefix=al", "subject", json!(["s"])),
    ] {
        assert_eq!(column(&node, &format!("GET /schemas?{query}"), name), expected, "{query}");
    }
}

#[test]
fn settings_stay_until_the_last_version_is_hard_deleted() {
    for (path, deleted) in [("/subjects/s", json!([1])), ("/subjects/s/versions/1", json!(1))] {
        let (soft, hard) = (format!("DELETE {path}"), format!("DELETE {path}?permanent=true"));
        run(&[
            ("POST /subjects/s/versions", record(&["a"]), id(1)),
            ("POST /subjects/s/versions", record(&[]), id(2)),
            ("PUT /config/s", json!({ "compatibility": "NONE" }), OK),
            ("PUT /mode/s", mode("READWRITE"), OK),
            ("DELETE /subjects/s/versions/2", NONE, Ok(json!(2))),
            ("DELETE /subjects/s/versions/2?permanent=true", NONE, Ok(json!(2))),
            (&soft, NONE, Ok(deleted.clone())),
            ("GET /config/s", NONE, level("NONE")),
            ("GET /mode/s", NONE, Ok(mode("READWRITE"))),
            (&hard, NONE, Ok(deleted)),
            ("GET /config/s", NONE, Err(40408)),
            ("GET /mode/s", NONE, Err(40409)),
        ]);
    }
}

#[test]
fn null_clears_a_setting() {
    run(&[
        ("PUT /config", json!({ "compatibility": "FORWARD" }), OK),
        ("PUT /config/s", json!({ "compatibility": "FULL", "normalize": "true" }), Ok(json!({ "normalize": true }))),
        ("PUT /config/s", json!({ "normalize": null }), Ok(json!({ "compatibility": "FULL", "normalize": null }))),
        ("GET /config/s", NONE, Ok(json!({ "compatibilityLevel": "FULL", "normalize": null }))),
        ("PUT /config/s", json!({ "compatibility": null }), OK),
        ("GET /config/s", NONE, level("FORWARD")),
        ("PUT /config", json!({ "compatibility": null }), OK),
        ("GET /config", NONE, level("BACKWARD")),
        ("PUT /config/s", json!({ "compatibility": "FULL", "normalize": 7 }), Err(400)),
        ("PUT /config/s", json!({ "misspelled": null }), Err(42203)),
        ("PUT /mode/s", mode("READONLY"), OK),
        ("PUT /mode/s", json!({ "mode": null }), OK),
        ("GET /mode/s", NONE, Err(40409)),
    ]);
}

/// Otherwise a Terraform plan shows a change that no apply removes.
#[test]
fn a_setting_reads_back_as_it_was_written() {
    let node = run(&[
        ("PUT /config", json!({ "compatibility": "NONE", "normalize": true }), OK),
        ("PUT /config/s", json!({ "compatibility": "FULL", "compatibilityGroup": "", "alias": "" }), OK),
        ("GET /config/s?defaultToGlobal=true", NONE, Ok(json!({ "normalize": true }))),
        ("GET /config/:.__GLOBAL:", NONE, level("BACKWARD")),
        ("PUT /mode/s", mode("READWRITE"), OK),
        ("PUT /mode", mode("READONLY_OVERRIDE"), OK),
        ("GET /mode/s", NONE, Ok(mode("READWRITE"))),
        ("GET /mode/s?defaultToGlobal=true", NONE, Ok(mode("READONLY_OVERRIDE"))),
        ("GET /mode/:.__GLOBAL:", NONE, Ok(mode("READWRITE"))),
    ]);
    assert_eq!(send(&node, "GET /config/s", &NONE).ok(), level("FULL").ok());
}

#[test]
fn a_recursive_delete_removes_the_modes_of_one_context() {
    run(&[
        ("PUT /mode/s", mode("READONLY"), OK),
        ("PUT /mode/:.eu:s", mode("READONLY"), OK),
        ("PUT /mode/:.us:s", mode("READONLY"), OK),
        ("DELETE /mode/:.eu:", NONE, Err(40401)),
        ("DELETE /mode/:.eu:?recursive=true", NONE, OK),
        ("GET /mode/:.eu:s", NONE, Err(40409)),
        ("GET /mode/s", NONE, Ok(mode("READONLY"))),
        ("DELETE /mode?recursive=true", NONE, OK),
        ("GET /mode/s", NONE, Err(40409)),
        ("GET /mode/:.us:s", NONE, Ok(mode("READONLY"))),
    ]);
}

#[test]
fn a_verbose_check_reports_an_invalid_schema_as_its_verdict() {
    let invalid = json!({ "schema": "{" });
    let node = run(&[("POST /compatibility/subjects/s/versions", invalid.clone(), Err(42201))]);
    let verdict = send(&node, "POST /compatibility/subjects/s/versions?verbose=true", &invalid).unwrap();
    assert_eq!(verdict["is_compatible"], false);
    assert!(verdict["messages"][0].as_str().unwrap().starts_with("Invalid schema"), "{verdict}");
}

#[test]
fn reserved_names_are_not_registered() {
    for name in ["__GLOBAL", "__EMPTY", ":.__GLOBAL:s"] {
        run(&[(&format!("POST /subjects/{name}/versions"), record(&[]), Err(42208))]);
    }
}

#[test]
fn the_cluster_is_named_once_its_id_is_known() {
    let cluster = Cluster::default();
    let clusters = json!({ "kafka-cluster": "cluster", "schema-registry-cluster": "schema-registry" });
    let expected = json!({ "id": "", "scope": { "path": [], "clusters": clusters } });
    check(&cluster.node(), &[("GET /v1/metadata/id", NONE, Ok(expected))]);
    cluster.world().is_down = true;
    check(&cluster.node(), &[("GET /v1/metadata/id", NONE, Err(50001))]);
}

#[test]
fn a_lookup_falls_back_to_other_contexts() {
    let node = Cluster::default().node();
    let found = |subject: &str| Ok(json!({ "subject": subject }));
    check(
        &node,
        &[
            ("POST /subjects/:.eu:s/versions", record(&["a"]), id(1)),
            ("POST /subjects/s", record(&["a"]), found(":.eu:s")),
            ("POST /subjects/s", record(&["b"]), Err(40401)),
            ("POST /subjects/:.us:s", record(&["a"]), Err(40401)),
            ("POST /subjects/s/versions", record(&["a", "b"]), id(1)),
            ("POST /subjects/s", record(&["a"]), found(":.eu:s")),
            ("POST /subjects/s", record(&["b"]), Err(40403)),
        ],
    );
    check_as(&node, "s", &[("POST /subjects/s", record(&["a"]), found(":.eu:s"))]);
    check_as(&node, "stranger", &[("POST /subjects/s", record(&["a"]), Err(40301))]);
    check(
        &node,
        &[("POST /subjects/s/versions", record(&["a"]), id(2)), ("POST /subjects/s", record(&["a"]), found("s"))],
    );
}

#[test]
fn a_byte_order_mark_before_a_schema_is_dropped() {
    for (format, text) in [("AVRO", r#""int""#), ("PROTOBUF", "\nmessage M {}\n"), ("JSON", "{}")] {
        let marked = json!({ "schemaType": format, "schema": format!("\u{feff}{text}") });
        check(
            &Cluster::default().node(),
            &[
                ("POST /subjects/s/versions", marked.clone(), id(1)),
                ("GET /schemas/ids/1", NONE, Ok(json!({ "schema": text }))),
                ("POST /subjects/s", marked.clone(), id(1)),
                ("POST /compatibility/subjects/s/versions", marked, Ok(json!({ "is_compatible": true }))),
            ],
        );
    }
}
