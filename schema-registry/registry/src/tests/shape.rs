//! Malformed metadata and rule sets. A version that has one makes clients fail, and would pass it on to every later version.

use super::*;

#[test]
fn a_config_or_a_registration_names_the_malformed_part() {
    let node = Cluster::default().node();
    let (metadata, rules) = (("metadata", "Metadata"), ("ruleSet", "RuleSet"));
    for ((member, suffix), value, expected) in [
        (metadata, json!({ "properties": "x" }), ".properties` must be an object"),
        (metadata, json!({ "properties": { "a": [] } }), ".properties.a` must be a string"),
        (metadata, json!({ "tags": { "a": "PII" } }), ".tags.a` must be an array"),
        (metadata, json!({ "sensitive": [null] }), ".sensitive[0]` must be a string"),
        (rules, json!({ "domainRules": 3 }), ".domainRules` must be an array"),
        (rules, json!({ "migrationRules": [{}, "r"] }), ".migrationRules[1]` must be an object"),
        (rules, json!({ "encodingRules": [{ "kind": "condition" }] }), "[0].kind` must be one of TRANSFORM, CONDITION"),
        (rules, json!({ "domainRules": [{ "disabled": "no" }] }), "[0].disabled` must be true or false"),
    ] {
        for (line, name, code) in [
            ("PUT /config/s", format!("default{suffix}"), 400),
            ("PUT /config", format!("override{suffix}"), 400),
            ("POST /subjects/s/versions", member.to_owned(), 42201),
            ("POST /compatibility/subjects/s/versions", member.to_owned(), 42201),
        ] {
            let error = send(&node, line, &with(record(&[]), &name, value.clone())).unwrap_err();
            assert_eq!(error["error_code"], json!(code), "{line}: {error}");
            assert!(error["message"].as_str().unwrap().contains(expected), "{line}: {error}");
        }
    }

    let lenient = json!({ "tags": null, "properties": { "a": 1, "b": null }, "unknown": [[]] });
    check(&node, &[("POST /subjects/s/versions", with(record(&[]), "metadata", lenient), id(1))]);
}

#[test]
fn a_stored_malformed_value_is_served_but_not_inherited() {
    let cluster = Cluster::default();
    let version = r#"{"id":1,"schema":"\"int\"","metadata":{"properties":"x"},"ruleSet":{"domainRules":3}}"#;
    let config =
        r#"{"defaultRuleSet":{"domainRules":3},"overrideMetadata":{"tags":1},"defaultMetadata":{"sensitive":["a"]}}"#;
    cluster.world().produce(r#"{"keytype":"SCHEMA","subject":"s","version":1}"#, Some(version));
    cluster.world().produce(r#"{"keytype":"CONFIG","subject":"s"}"#, Some(config));
    cluster.world().access.is_marked = true;

    let first = json!({ "id": 1, "ruleSet": { "domainRules": 3 } });
    let second = json!({ "version": 2, "metadata": { "sensitive": ["a"] }, "ruleSet": null });
    check(
        &cluster.node(),
        &[
            ("POST /subjects/s/versions", json!({ "schema": "\"int\"" }), Ok(first)),
            ("POST /subjects/s/versions", json!({ "schema": "\"long\"" }), Ok(second)),
            ("PUT /config/s", json!({ "defaultRuleSet": null }), Ok(json!({ "defaultRuleSet": null }))),
        ],
    );
}
