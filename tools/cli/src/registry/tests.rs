//! Tests `ringlog schemas` against in-process registries.

use super::fake::Fake;
use super::{RegistryCommand, import, own};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::io::Io;
use clap::{CommandFactory, Parser};
use serde_json::{Value, json};

#[derive(Debug, Parser)]
struct Program {
    #[command(subcommand)]
    command: RegistryCommand,
}

fn run(fake: &Fake, words: &[&str]) -> (Outcome, String) {
    let program = Program::parse_from([&["ringlog", "schemas"][..], words].concat());
    let RegistryCommand::Schemas(args) = program.command else { panic!("{words:?}") };
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let outcome = own::run_on(&fake.registry(), &args, &mut Io::unwatched(&mut out, &mut err));
    (outcome, String::from_utf8(out).unwrap())
}

#[test]
fn definitions_are_consistent() {
    Program::command().debug_assert();
}

#[test]
fn check_distinguishes_a_verdict_from_an_outage() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("s.json");
    let check = |schema: &str, response: Value| {
        std::fs::write(&file, schema).unwrap();
        run(
            &Fake::new([("POST /compatibility/subjects/s/versions", response)]),
            &["check", "s", file.to_str().unwrap(), "--allow-new"],
        )
    };

    check("{}", json!({"is_compatible": true})).0.unwrap();
    check("\u{feff}{}", json!({"error_code": 40401})).0.unwrap();
    assert_eq!(check("{", json!({"error_code": 40401})).0.unwrap_err().exit, Exit::Failed);

    let (outcome, out) = check("{}", json!({"is_compatible": false, "messages": ["give `id` a default"]}));
    assert_eq!(outcome.unwrap_err().exit, Exit::Failed);
    assert_eq!(out, "The schema is not compatible with s.\n  give `id` a default\n");

    let (outcome, out) = check("{}", json!({"is_compatible": false, "messages": ["Invalid schema: no type"]}));
    assert!(outcome.unwrap_err().message.contains("no type") && out.is_empty());

    for response in [Value::Null, json!({"error_code": 50001})] {
        let failure = check("{}", response).0.unwrap_err();
        assert_eq!(failure.exit, Exit::Unreachable);
        assert!(failure.hints[0].contains("ringlog --registry"));
    }
    let failure = check("{}", json!({"error_code": 40101})).0.unwrap_err();
    assert_eq!(failure.exit, Exit::Denied);
    assert!(failure.hints[0].contains("SASL") && failure.hints[1].contains("basic.auth.user.info"));
}

#[test]
fn check_fails_for_a_subject_without_versions_unless_that_is_allowed() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("s.json");
    std::fs::write(&file, "{}").unwrap();
    let fake = Fake::new([("POST /compatibility/subjects/s/versions", json!({"is_compatible": true}))]);
    let check = |options: &[&str]| {
        let (outcome, out) = run(&fake, &[&["check", "s", file.to_str().unwrap(), "-o", "json"][..], options].concat());
        outcome.map(|()| out.parse::<Value>().unwrap()["new_subject"].as_bool()).map_err(|failure| failure.exit)
    };

    assert_eq!(check(&[]), Err(Exit::NotFound));
    assert_eq!(check(&["--allow-new"]), Ok(Some(true)));
    let (_, out) = run(&fake, &["check", "s", file.to_str().unwrap(), "--allow-new"]);
    assert_eq!(out, "The subject s is new, so nothing was compared.\n");
    fake.set("GET /subjects/s/versions", json!([1]));
    assert_eq!(check(&[]), Ok(Some(false)));
}

#[test]
fn a_changed_dependency_is_checked_and_is_not_taken_for_a_new_subject() {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in [("a.proto", "import 'b.proto';"), ("b.proto", "import 'c.proto';"), ("c.proto", "")] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let file = dir.path().join("a.proto");
    for is_compatible in [true, false] {
        let fake = Fake::new([
            ("GET /subjects/c.proto/versions", json!([1])),
            ("POST /compatibility/subjects/c.proto/versions", json!({"is_compatible": is_compatible})),
        ]);
        let words =
            ["check", "s", file.to_str().unwrap(), "-I", dir.path().to_str().unwrap(), "--allow-new", "-o", "json"];
        let (outcome, out) = run(&fake, &words);
        assert_eq!(outcome.unwrap_err().exit, Exit::Failed);

        let document: Value = out.parse().unwrap();
        let rows = document["unregistered_dependencies"].as_array().unwrap();
        let verdicts =
            Vec::from_iter(rows.iter().map(|it| (it["subject"].as_str().unwrap(), it["compatible"].as_bool())));
        assert_eq!(verdicts, [("c.proto", Some(is_compatible)), ("b.proto", None)]);
    }
}

#[test]
fn a_permanent_deletion_needs_confirmation_and_follows_a_soft_one() {
    let fake = Fake::new([("DELETE /subjects/s?permanent=true", json!([1]))]);
    assert_eq!(run(&fake, &["delete", "s", "--permanent"]).0.unwrap_err().exit, Exit::Usage);
    assert!(fake.writes().is_empty());

    run(&fake, &["delete", "s", "--permanent", "--yes"]).0.unwrap();
    assert_eq!(fake.writes(), ["DELETE /subjects/s", "DELETE /subjects/s?permanent=true"]);
}

#[test]
fn a_confirmation_alone_deletes_softly() {
    let fake = Fake::new([("DELETE /subjects/s", json!([1]))]);
    run(&fake, &["delete", "s", "--yes"]).0.unwrap();
    assert_eq!(fake.writes(), ["DELETE /subjects/s"]);
}

#[test]
fn deleted_versions_are_listed_by_any_registry() {
    let version = |number: i32| json!({"subject": "s", "version": number, "id": 7, "schema": "{}"});
    let at_once = Fake::new([
        ("GET /schemas?deleted=true&subjectPrefix=%3A%2A%3A", json!([version(1), version(2)])),
        ("GET /schemas", json!([version(2)])),
    ]);
    let one_by_one = Fake::new([
        ("GET /subjects", json!(["s"])),
        ("GET /subjects/s/versions?deleted=true", json!([1, 2])),
        ("GET /subjects/s/versions", json!([2])),
        ("GET /subjects/s/versions/1", version(1)),
    ]);
    for fake in [at_once, one_by_one] {
        let document: Value = run(&fake, &["list", "--deleted", "-o", "json"]).1.parse().unwrap();
        assert_eq!(document["versions"], json!([{"subject": "s", "version": 1, "id": 7, "type": "AVRO"}]));
    }
}

#[test]
fn nothing_is_deleted_through_an_alias() {
    let configured = Fake::new([("GET /config/s", json!({"alias": "real"}))]);
    let hidden = Fake::new([
        ("GET /config/s", json!({"error_code": 40301})),
        ("GET /subjects/s/versions/latest", json!({"subject": "real", "version": 1, "id": 1, "schema": "{}"})),
    ]);
    for fake in [configured, hidden] {
        for options in [&[][..], &["--version", "1"][..], &["--permanent", "--yes"][..]] {
            let failure = run(&fake, &[&["delete", "s"][..], options].concat()).0.unwrap_err();
            assert!(failure.message.contains("s is an alias of real") && failure.hints[0].contains("--unset alias"));
        }
        assert!(fake.writes().is_empty());
    }

    for alias in ["", "s", ":.:s"] {
        let fake = Fake::new([("GET /config/s", json!({"alias": alias})), ("DELETE /subjects/s", json!([1]))]);
        run(&fake, &["delete", "s"]).0.unwrap();
    }
}

#[test]
fn subjects_are_listed_in_one_request_where_the_registry_can() {
    let version = |subject: &str| json!({"subject": subject, "version": 2, "id": 7, "schema": "{}"});
    let at_once = Fake::new([("GET /schemas", json!([version("b"), version("a")]))]);
    let one_by_one = Fake::new([
        ("GET /subjects", json!(["a", "b", "deleted"])),
        ("GET /subjects/a/versions/latest", version("a")),
        ("GET /subjects/b/versions/latest", version("b")),
    ]);
    let (outcome, out) = run(&at_once, &["list"]);
    outcome.unwrap();
    assert_eq!(out.lines().count(), 3);
    assert_eq!(out, run(&one_by_one, &["list"]).1);

    // A list that may have been cut off is completed.
    one_by_one.set("GET /schemas", Value::Array(vec![version("a"); 1000]));
    assert_eq!(out, run(&one_by_one, &["list"]).1);
}

#[test]
fn settings_are_typed_and_must_take_effect() {
    let fake = Fake::new([
        ("PUT /config/s", json!({})),
        ("GET /config/s", json!({"compatibilityLevel": "FULL", "normalize": true})),
        ("GET /mode/s", json!({"mode": "READWRITE"})),
    ]);
    let (outcome, out) = run(&fake, &["config", "s", "--set", "normalize=True", "--unset", "alias", "--unset", "mode"]);
    outcome.unwrap();
    assert!(out.contains("normalize") && !run(&fake, &["config", "s"]).1.contains("normalize"), "{out}");
    assert_eq!(fake.writes(), ["DELETE /mode/s", "PUT /config/s"]);
    assert_eq!(fake.bodies()[1], json!({"normalize": true, "alias": null}));

    let failure = run(&fake, &["config", "s", "--set", "validateNewSchemas=false"]).0.unwrap_err();
    assert!(failure.message.contains("ignored the setting validateNewSchemas"));
}

#[test]
fn a_reference_cannot_forge_a_line() {
    let references = json!([{"name": "a\nerror: forged", "subject": "z", "version": 1}]);
    let fake =
        Fake::new([("GET /schemas/ids/7", json!({"schemaType": "JSON", "schema": "{}", "references": references}))]);
    let program = Program::parse_from(["ringlog", "schemas", "get", "--id", "7"]);
    let RegistryCommand::Schemas(args) = program.command else { panic!("another command") };
    let (mut out, mut err) = (Vec::new(), Vec::new());
    own::run_on(&fake.registry(), &args, &mut Io::unwatched(&mut out, &mut err)).unwrap();
    assert_eq!(String::from_utf8(err).unwrap(), "notice: it needs --reference a\\nerror: forged=z:1\n");
}

/// A registry with version 1 of each subject, given as its name, id and schema.
fn holding(subjects: &[(&str, i32, Value)]) -> Fake {
    let names: Vec<&str> = subjects.iter().map(|it| it.0).collect();
    let fake = Fake::new([
        ("GET /subjects", json!(names)),
        ("GET /mode", json!({"mode": "READWRITE"})),
        ("PUT /mode", json!({})),
    ]);
    for (subject, id, fields) in subjects {
        let mut version = json!({"subject": subject, "version": 1, "id": id, "schemaType": "JSON", "schema": "{}"});
        version.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let path = format!("GET /subjects/{}/versions", registry_client::escape(subject));
        fake.set(&path, json!([1]));
        fake.set(&format!("{path}/1"), version);
    }
    fake
}

#[test]
fn an_import_follows_references_and_restores_the_mode() {
    let referrer = json!({"references": [{"name": "z.json", "subject": "z", "version": 1}], "metadata": {"tags": {}}});
    let source = holding(&[("a", 4, referrer), ("z", 9, json!({}))]);
    source.set("GET /subjects/a/versions?deleted=true", json!([1]));
    source.set("GET /subjects/a/versions", json!([]));
    source.set("GET /config/z", json!({"compatibilityLevel": "FULL"}));
    let changes =
        ["POST /subjects/z/versions", "POST /subjects/a/versions", "DELETE /subjects/a/versions/1", "PUT /config/z"];
    let target = holding(&[]);
    changes.iter().for_each(|route| target.set(route, json!({})));

    let steps = import::plan(&source.registry(), &target.registry()).unwrap();
    assert!(target.writes().is_empty());
    import::apply(&target.registry(), &steps, &|| false).unwrap();
    assert_eq!(target.writes()[1..5], changes);
    let bodies = target.bodies();
    assert_eq!([&bodies[0]["mode"], &bodies[5]["mode"]], [&json!("IMPORT"), &json!("READWRITE")]);
    assert_eq!([&bodies[2]["id"], &bodies[2]["metadata"]], [&json!(4), &json!({"tags": {}})]);
    assert!(source.writes().is_empty());

    target.set("POST /subjects/a/versions", json!({"error_code": 42201, "message": "Invalid"}));
    for is_interrupted in [false, true] {
        import::apply(&target.registry(), &steps, &|| is_interrupted).unwrap_err();
        assert_eq!(target.bodies().last(), Some(&json!({"mode": "READWRITE"})));
    }
}

#[test]
fn an_import_resumes_and_refuses_an_id_with_another_meaning() {
    let source = holding(&[("a", 4, json!({"schema": r#"{"type": "string"}"#}))]).registry();
    let plan = |subject: &str, id: i32, schema: &str| {
        import::plan(&source, &holding(&[(subject, id, json!({"schema": schema}))]).registry()).map(|steps| steps.len())
    };
    assert_eq!(plan("a", 4, r#"{"type":"string"}"#).unwrap(), 0);
    assert_eq!(plan(":.eu:b", 4, "{}").unwrap(), 1);
    assert!(plan("b", 4, "{}").unwrap_err().message.contains("id 4 is a schema of a there"));
    assert!(plan("a", 5, "{}").unwrap_err().message.contains("has id 4 there, and id 5 here"));
}

#[test]
fn an_import_deletes_nothing_through_an_alias() {
    let (source, target) = (holding(&[("a", 4, json!({}))]), holding(&[]));
    source.set("GET /subjects/a/versions?deleted=true", json!([1]));
    source.set("GET /subjects/a/versions", json!([]));
    target.set("GET /config/a", json!({"alias": "real"}));
    let planned = import::plan(&source.registry(), &target.registry()).map(|steps| steps.len());
    assert!(planned.unwrap_err().message.contains("a is an alias of real"));
}
