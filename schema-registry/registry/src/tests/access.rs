//! Access through references. Each user may describe and write only the topic of the same name.

use super::*;
use crate::access::Visited;
use crate::request::Request;
use crate::view::View;
use std::cell::Cell;

/// A schema that references these subjects' versions.
fn referrer(name: &str, targets: &[(&str, i32)]) -> Value {
    let references = targets.iter().map(|(it, version)| json!({ "name": it, "subject": it, "version": version }));
    json!({ "schema": format!(r#"{{"type":"fixed","name":"{name}","size":1}}"#), "references": Value::from_iter(references) })
}

/// `orders-value` references `money`, which references version 1 of `currency`. Nothing references its version 2, or `secret`.
fn shop() -> Registry {
    let node = Cluster::default().node();
    check(
        &node,
        &[
            ("PUT /config", json!({ "compatibility": "NONE" }), Ok(json!({}))),
            ("POST /subjects/currency/versions", referrer("Currency", &[]), id(1)),
            ("POST /subjects/currency/versions", referrer("Unreleased", &[]), id(2)),
            ("POST /subjects/money/versions", referrer("Money", &[("currency", 1)]), id(3)),
            ("POST /subjects/orders-value/versions", referrer("Order", &[("money", 1)]), id(4)),
            ("POST /subjects/secret/versions", referrer("Secret", &[("money", 1)]), id(5)),
        ],
    );
    node
}

#[test]
fn a_reader_of_a_schema_reads_its_references_transitively() {
    let node = shop();
    let guid = send(&node, "GET /schemas/ids/1", &NONE).unwrap()["guid"].as_str().unwrap().to_owned();
    let by_guid = format!("GET /schemas/guids/{guid}");
    let script = [
        ("GET /subjects/money/versions/1", NONE, id(3)),
        ("GET /subjects/money/versions/latest", NONE, id(3)),
        ("GET /subjects/money/versions/1/referencedby", NONE, Ok(json!([4]))),
        ("GET /subjects/currency/versions/1?deleted=true", NONE, id(1)),
        ("GET /subjects/currency/versions/1/schema", NONE, Ok(json!({ "name": "Currency" }))),
        ("GET /schemas/ids/1", NONE, Ok(json!({ "subject": "currency" }))),
        ("GET /schemas/ids/1/subjects", NONE, Ok(json!(["currency"]))),
        (by_guid.as_str(), NONE, Ok(json!({ "guid": guid }))),
        ("POST /subjects/currency", referrer("Currency", &[]), id(1)),
        ("POST /subjects/money", referrer("Money", &[("currency", 1)]), id(3)),
        ("POST /subjects/orders-value", referrer("Order", &[("money", 1)]), id(4)),
    ];
    check_as(&node, "orders", &script);
    check_as(&node, "stranger", &script.map(|(line, body, _)| (line, body, Err(40301))));
}

#[test]
fn a_reference_opens_nothing_else() {
    let node = shop();
    check(&node, &[("POST /subjects/:.eu:money/versions", referrer("Euro", &[]), id(1))]);
    let denied = [
        ("GET /subjects/currency/versions/2", NONE),
        ("GET /subjects/currency/versions/3", NONE),
        ("GET /subjects/currency/versions/latest", NONE),
        ("GET /subjects/currency/versions", NONE),
        ("GET /subjects/:.eu:money/versions/1", NONE),
        ("GET /subjects/secret/versions/1", NONE),
        ("GET /schemas/ids/2", NONE),
        ("GET /schemas/ids/1?subject=money", NONE),
        ("GET /config/money?defaultToGlobal=true", NONE),
        ("POST /subjects/currency", referrer("Unreleased", &[])),
        ("POST /subjects/currency", referrer("Absent", &[])),
        ("POST /compatibility/subjects/currency/versions/2?verbose=true", referrer("Currency", &[])),
        ("POST /subjects/money/versions", referrer("Other", &[])),
    ];
    check_as(&node, "orders", &denied.map(|(line, body)| (line, body, Err(40301))));
    check_as(&node, "orders", &[("GET /subjects", NONE, Ok(json!(["orders-value"])))]);
}

#[test]
fn a_new_reference_needs_a_version_that_is_already_readable() {
    let node = shop();
    for target in [("secret", 1), ("currency", 2), ("currency", -1), ("currency", 3), (":.eu:money", 1)] {
        let body = referrer("Next", &[("money", 1), target]);
        // A second reference of one name is never parsed, but would still give access.
        let mut shadowed = body.clone();
        shadowed["references"][1]["name"] = json!("money");
        let line = "POST /subjects/orders-value/versions";
        check_as(&node, "orders", &[(line, body, Err(40301)), (line, shadowed, Err(40301))]);
    }
    check_as(
        &node,
        "orders",
        &[
            ("POST /subjects/:.eu:orders-value/versions", referrer("Next", &[("money", 1)]), Err(40301)),
            ("POST /subjects/orders-value/versions", referrer("Next", &[("money", -1), ("currency", 1)]), id(6)),
        ],
    );
}

#[test]
fn access_ends_with_the_hard_delete_of_the_referrer() {
    let node = shop();
    check(&node, &[("DELETE /subjects/orders-value", NONE, Ok(json!([1])))]);
    check_as(&node, "orders", &[("GET /subjects/currency/versions/1", NONE, id(1))]);
    check(&node, &[("DELETE /subjects/orders-value?permanent=true", NONE, Ok(json!([1])))]);
    check_as(&node, "orders", &[("GET /subjects/currency/versions/1", NONE, Err(40301))]);
}

#[test]
fn a_cycle_from_another_writer_ends_the_search() {
    let cluster = Cluster::default();
    for (id, subject, target) in [(1, "a", "b"), (2, "b", "a")] {
        let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1 });
        let value = with(referrer(subject, &[(target, 1)]), "id", json!(id));
        cluster.world().produce(&key.to_string(), Some(&value.to_string()));
    }
    check_as(&cluster.node(), "stranger", &[("GET /schemas/ids/1", NONE, Err(40301))]);
}

#[test]
fn an_id_and_an_alias_name_no_subject_that_the_caller_may_not_read() {
    let node = shop();
    check(
        &node,
        &[
            ("POST /subjects/mine/versions", referrer("Unreleased", &[]), id(2)),
            ("PUT /config/mine-key", json!({ "alias": "secret" }), Ok(json!({}))),
        ],
    );
    check_as(
        &node,
        "mine",
        &[
            ("GET /schemas/ids/2?subject=currency", NONE, Ok(json!({ "subject": "mine", "version": 1 }))),
            ("GET /schemas?aliases=true&subjectPrefix=mine-key", NONE, Ok(json!([]))),
        ],
    );
}

#[test]
fn a_request_checks_each_referrer_once() {
    let node = shop();
    let (replica, request) = (node.store.snapshot(), Request::parse("GET", "/subjects", b"").unwrap());
    for (topic, expected) in [("stranger", vec![]), ("orders", vec![1, 3, 4]), ("secret", vec![1, 3, 5])] {
        let checks = Cell::new(0);
        let allows = |permission: Permission<'_>| {
            checks.set(checks.get() + 1);
            matches!(permission, Permission::DescribeTopic(it) if it == topic)
        };
        let (state, parser) = (&replica.state, &node.store.parser);
        let view = View { state, parser, query: &request.query, allows: &allows, visited: Visited::default() };
        let readable = Vec::from_iter((1..=5).filter(|id| view.may_read_version(&state.with_id(*id)[0])));
        assert_eq!((readable, checks.get()), (expected, 5), "{topic}");
    }
}

#[test]
fn the_thread_of_the_port_searches_no_referrers() {
    let node = shop();
    let caller = Caller { principal: "orders".to_owned(), peer: [127, 0, 0, 1].into() }.into();
    for (path, is_inline) in [("/schemas/ids/4", true), ("/schemas/ids/1", false)] {
        let (replica, request) = (node.store.snapshot(), Request::parse("GET", path, b"").unwrap());
        assert!(node.known_schema(&replica.state, &caller, &request).is_some(), "{path}");
        assert_eq!(node.known_schema_inline(&replica.state, &caller, &request).is_some(), is_inline, "{path}");
    }
}
