//! What the registry reads from and writes to `_schemas`, and how it copes with the topic's failures.

use super::*;
use crate::limits::ID_BLOCK;
use crate::request::Request;
use schemas::wire::SchemaId;

#[test]
fn records_have_confluents_format_and_only_a_write_creates_the_topic() {
    let cluster = Cluster::default();
    let node = cluster.node();
    check(&node, &[("GET /subjects", NONE, Ok(json!([]))), ("POST /subjects/s/versions", json!({}), Err(42201))]);
    assert_eq!(cluster.world().topic_id, None);

    check(
        &node,
        &[
            ("POST /subjects/s/versions", json!({ "schema": "\"int\"" }), id(1)),
            ("PUT /config", json!({ "normalize": true }), Ok(json!({}))),
            ("DELETE /subjects/s", NONE, Ok(json!([1]))),
        ],
    );
    let mark_key = r#"{"keytype":"NOOP","subject":"__ringlog_ids","magic":0}"#;
    let mark = (mark_key, r#"{"history":null,"floor":0,"highest":{".":1},"legacyIdMax":0}"#);
    let expected = [
        (
            r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#,
            r#"{"subject":"s","version":1,"id":1,"schema":"\"int\"","deleted":false}"#,
        ),
        (mark_key, r#"{"history":null,"floor":0,"highest":{},"legacyIdMax":0}"#),
        (r#"{"keytype":"CONFIG","subject":null,"magic":0}"#, r#"{"compatibilityLevel":"BACKWARD","normalize":true}"#),
        mark,
        (r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}"#, r#"{"subject":"s","version":1}"#),
        mark,
    ];
    assert_eq!(cluster.world().texts(), expected.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))));
}

#[test]
fn foreign_records_keep_their_keys_and_fields() {
    let cluster = Cluster::default();
    let value = r#"{"subject":"s","version":1,"id":5,"schema":"not a schema","future":[1.0]}"#;
    cluster.world().produce(r#"{"subject": "s", "version": 1, "magic": 0, "keytype": "SCHEMA"}"#, Some(value));
    cluster.world().produce(r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#, Some(value));
    cluster.world().produce(r#"{"keytype":"ASSOC","magic":0}"#, Some("?"));
    cluster.world().produce("garbage", None);
    cluster.world().access.is_marked = true;

    let node = cluster.node();
    check(
        &node,
        &[
            ("GET /schemas/ids/5", NONE, Ok(json!({ "schema": "not a schema" }))),
            ("POST /subjects/s/versions", record(&[]), Err(42201)),
            ("DELETE /subjects/s/versions/1", NONE, Ok(json!(1))),
        ],
    );
    assert_eq!(node.status().skipped_records, 1);
    assert!(cluster.world().texts().remove(4).1.unwrap().ends_with(r#""future":[1.0],"deleted":true}"#));

    check(&node, &[("DELETE /subjects/s/versions/1?permanent=true", NONE, Ok(json!(1)))]);
    cluster.world().compact();
    check(&cluster.node(), &[("GET /subjects?deleted=true", NONE, Ok(json!([])))]);
}

#[test]
fn a_hard_delete_applies_without_its_soft_delete() {
    let cluster = Cluster::default();
    let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    cluster.world().produce(key, None);
    cluster.world().produce(key, Some(r#"{"id":1,"schema":"\"int\""}"#));
    cluster.world().produce(key, None);
    check(&cluster.node(), &[("GET /schemas/ids/1", NONE, Err(40403))]);
}

#[test]
fn compaction_does_not_free_the_highest_id() {
    let cluster = Cluster::default();
    check(
        &cluster.node(),
        &[
            ("POST /subjects/s/versions", record(&[]), id(1)),
            ("DELETE /subjects/s", NONE, Ok(json!([1]))),
            ("DELETE /subjects/s?permanent=true", NONE, Ok(json!([1]))),
        ],
    );
    cluster.world().compact();
    check(&cluster.node(), &[("POST /subjects/s/versions", record(&["a"]), id(2))]);
}

#[test]
fn ids_are_skipped_after_each_loss_even_of_the_last_skip() {
    let cluster = Cluster::default();
    let node = cluster.node();
    for (losses, field) in (0..).zip(["a", "b", "c"]) {
        check(&node, &[("POST /subjects/s/versions", record(&[field]), id(losses * ID_BLOCK + 1))]);
        cluster.world().lose_batches(10);
    }
}

#[test]
fn a_write_does_not_reach_a_later_leader() {
    let cluster = Cluster::default();
    let node = cluster.node();
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    cluster.world().faults.push(Fault::Election);
    check(&node, &[("POST /subjects/t/versions", record(&["a"]), id(ID_BLOCK + 2))]);
}

#[test]
fn a_node_with_old_metadata_does_not_reuse_a_lost_id() {
    let cluster = Cluster::default();
    check(&cluster.node(), &[("POST /subjects/s/versions", record(&[]), id(1))]);
    cluster.world().lose_batches(1);
    cluster.world().unseen_losses = 1;
    check(&cluster.node(), &[("POST /subjects/s/versions", record(&["a"]), id(ID_BLOCK + 1))]);
}

#[test]
fn an_accepted_loss_frees_no_id() {
    // The batches start at 0, 2 and 4. Lost offsets stay in the log, without records.
    for (lost, next_id) in [(2..4, 3), (2..6, ID_BLOCK + 2), (0..6, ID_BLOCK + 1)] {
        let cluster = Cluster::default();
        check(
            &cluster.node(),
            &[
                ("POST /subjects/s/versions", record(&[]), id(1)),
                ("POST /subjects/t/versions", record(&["a"]), id(2)),
                ("PUT /config", json!({ "normalize": true }), Ok(json!({}))),
            ],
        );
        cluster.world().records.retain(|offset, _| !lost.contains(offset));
        check(
            &cluster.node(),
            &[
                ("POST /subjects/u/versions", record(&["b"]), id(next_id)),
                ("POST /subjects/v/versions", record(&["c"]), id(next_id + 1)),
            ],
        );
    }
}

#[test]
fn an_id_that_another_registry_used_twice_keeps_its_first_schema() {
    let cluster = Cluster::default();
    for (subject, schema) in [("s", "\"int\""), ("t", "\"long\"")] {
        let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1 });
        cluster.world().produce(&key.to_string(), Some(&json!({ "id": 1, "schema": schema }).to_string()));
    }
    cluster.world().access.is_marked = true;
    check(
        &cluster.node(),
        &[
            ("DELETE /subjects/s", NONE, Ok(json!([1]))),
            ("GET /schemas/ids/1", NONE, Ok(json!({ "schema": "\"int\"" }))),
            ("POST /subjects/u/versions", json!({ "schema": "\"long\"" }), id(2)),
        ],
    );
}

#[test]
fn an_unknown_outcome_is_read_back() {
    for fault in [Fault::LostRequest, Fault::LostResponse, Fault::Delayed] {
        let cluster = Cluster::default();
        let node = cluster.node();
        check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
        cluster.world().faults.push(fault);
        check(&node, &[("DELETE /subjects/s", NONE, Ok(json!([1])))]);
        assert_eq!(cluster.world().end, 4, "{fault:?}");
    }
}

#[test]
fn a_write_that_loses_a_race_is_decided_again() {
    let cluster = Cluster::default();
    cluster.world().faults.push(Fault::Crash);
    check(&cluster.node(), &[("POST /subjects/s/versions", record(&[]), Err(50001))]);

    let node = cluster.node();
    check(&node, &[("POST /subjects/t/versions", record(&["a"]), id(2))]);
    assert_eq!(node.status().counters.conflicts, 1);
}

#[test]
fn without_a_leader_only_known_ids_are_served() {
    let cluster = Cluster::default();
    let node = cluster.node();
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    cluster.world().is_down = true;
    check(
        &node,
        &[
            ("GET /schemas/ids/1", NONE, Ok(record(&[]))),
            ("GET /schemas/ids/2", NONE, Err(50001)),
            ("GET /subjects/s/versions/latest", NONE, Err(50001)),
        ],
    );

    let mut writer = cluster.node();
    writer.writer.timeout = Duration::from_millis(10);
    check(&writer, &[("POST /subjects/t/versions", record(&["a"]), Err(50001))]);
}

#[test]
fn a_write_that_arrives_during_a_failover_waits_for_the_new_leader() {
    let cluster = Cluster::default();
    let node = cluster.node();
    for row in [
        ("POST /subjects/s/versions", record(&[]), id(1)),
        ("POST /subjects/s/versions", record(&[]), id(1)),
        ("DELETE /subjects/s", NONE, Ok(json!([1]))),
    ] {
        cluster.world().leaderless_requests = 3;
        check(&node, &[row]);
    }
}

#[test]
fn during_a_lease_only_a_miss_needs_the_topic() {
    let cluster = Cluster::default();
    let node = cluster.node_with_lease(Duration::MAX);
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    check(&cluster.node(), &[("POST /subjects/t/versions", record(&["a"]), id(2))]);
    check(&node, &[("POST /subjects/t", record(&["a"]), id(2))]);

    cluster.world().is_down = true;
    check(
        &node,
        &[
            ("POST /subjects/s", record(&[]), id(1)),
            ("POST /subjects/s/versions", record(&[]), id(1)),
            ("POST /subjects/s", record(&["a"]), Err(50001)),
        ],
    );
}

#[test]
fn a_deletion_outlasts_the_leases_of_other_nodes() {
    let cluster = Cluster::default();
    let [reader, writer] = [(); 2].map(|()| cluster.node_with_lease(Duration::from_millis(200)));
    check(&reader, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    check(&writer, &[("DELETE /subjects/s", NONE, Ok(json!([1])))]);
    check(&reader, &[("POST /subjects/s", record(&[]), Err(40401))]);
}

#[test]
fn a_verbatim_match_is_what_the_full_lookup_returns() {
    let node = Cluster::default().node();
    for subject in ["s", "deleted", "secret"] {
        check(&node, &[(format!("POST /subjects/{subject}/versions").as_str(), record(&[]), id(1))]);
    }
    check(&node, &[("DELETE /subjects/deleted", NONE, Ok(json!([1])))]);

    for (user, path, body, is_hit) in [
        ("s", "/subjects/s", record(&[]), true),
        ("s", "/subjects/s/versions", record(&[]), true),
        ("s", "/subjects/secret", record(&[]), false),
        ("s", "/subjects/s", record(&["a"]), false),
        ("s", "/subjects/s", with(record(&[]), "schemaType", json!("JSON")), false),
        ("s", "/subjects/s", with(record(&[]), "metadata", json!({})), false),
        ("s", "/subjects/s/versions", with(record(&[]), "id", json!(7)), false),
        ("admin", "/subjects/deleted/versions?deleted=true", record(&[]), false),
    ] {
        let (caller, body) = (Caller { principal: user.to_owned(), peer: [127, 0, 0, 1].into() }, body.to_string());
        let request = Request::parse("POST", path, body.as_bytes()).unwrap();
        let quick = node.known_version(&node.store.snapshot().state, &caller.clone().into(), &request);
        assert_eq!(quick, is_hit.then(|| node.call(&caller, "POST", path, Some(&body)).1), "{path} {body}");
    }
}

#[test]
fn a_recreated_topic_is_reloaded() {
    let cluster = Cluster::default();
    let node = cluster.node();
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    *cluster.world() = World { topic_id: Some(2), ..World::default() };
    cluster.world().produce(r#"{"keytype":"NOOP","magic":0}"#, None);
    check(&node, &[("GET /subjects", NONE, Ok(json!([])))]);
    assert_eq!(node.status().counters.reloads, 1);
}

#[test]
fn each_read_only_case_says_what_to_do() {
    type Change = fn(&mut World);
    let cases: [(Change, &str); 4] = [
        (|world| world.access.is_marked = false, "ringlog.schema.registry=true"),
        (|world| world.access.has_other_registry = true, "stop it"),
        (|world| world.read_only = Some(ReadOnly::FollowerRegion), "promote"),
        (|world| world.read_only = Some(ReadOnly::Mirrored), "source's registry"),
    ];
    for (change, remedy) in cases {
        let cluster = Cluster::default();
        let node = cluster.node();
        check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
        change(&mut cluster.world());

        let error = send(&node, "DELETE /subjects/s", &NONE).unwrap_err();
        assert!(error["error_code"] == 42205 && error["message"].as_str().unwrap().contains(remedy), "{error}");
        assert_eq!(node.status().read_only.as_deref(), error["message"].as_str());
        check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    }
}

#[test]
fn a_registration_is_published_for_validation() {
    let cluster = Cluster::default();
    check(&cluster.node(), &[("POST /subjects/s/versions", record(&[]), id(1))]);
    let table = cluster.world().table.clone();
    let registration = &table.schemas[&SchemaId::Id(1)][0];
    assert_eq!((&*registration.subject, registration.record_names.join(",").as_str()), ("s", "R"));
    assert_eq!(table.schemas.len(), 2, "the id and the GUID");
}

#[test]
fn concurrent_writers_get_distinct_ids_and_see_each_other() {
    let cluster = Cluster::default();
    let nodes = [cluster.node(), cluster.node()];
    std::thread::scope(|scope| {
        for writer in 0..4_usize {
            let (own, other) = (&nodes[writer % 2], &nodes[1 - writer % 2]);
            scope.spawn(move || {
                for round in 0..10 {
                    let name = format!("s{writer}_{round}");
                    let registered = send(own, &format!("POST /subjects/{name}/versions"), &record(&[name.as_str()]));
                    assert!(registered.is_ok(), "{registered:?}");
                    assert_eq!(send(other, &format!("GET /subjects/{name}/versions/latest"), &NONE), registered);
                }
            });
        }
    });
    nodes[0].catch_up().unwrap();
    assert_eq!(nodes[0].status().schemas, 40);
}
