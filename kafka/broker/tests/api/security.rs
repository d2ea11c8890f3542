//! Authentication, ACLs and quotas on several shards, whose messages are ordered by a seed.
//! testing/clients/test_rights.py compares each API's response with Kafka's.
#![expect(clippy::unwrap_used, reason = "a mistake of a test ends the test")]

use crate::calls::{Calls, alter_quota, code, create_acl, encoded};
use broker::access::Rights;
use broker::controller::random::Random;
use broker::settings::SecuritySettings;
use broker::testing::{self as calls, Call, Outcome, World, values};
use broker::{BrokerSettings, ConnId, Control};
use protocol::build::Build;
use protocol::client::Api;
use protocol::messages::delete_acls::DeleteAclsFilter;
use protocol::messages::keys::VERSIONS;
use protocol::messages::*;
use protocol::{ApiKey, ErrorCode, Uuid, sickness};
use security::acl::{Operation, Pattern, Permission, Resource};
use security::{Keys, ListenerSecurity, Protocol};
use std::collections::BTreeMap;
use std::sync::Arc;

const SESSION_MS: u64 = 5_000;

fn world(seed: u64) -> World {
    let users =
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin" user_alice="alice";"#;
    let statics = values(&[
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", users),
        ("connections.max.reauth.ms", &SESSION_MS.to_string()),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin"),
    ]);
    let keys = Keys::of_listener(&statics, "PLAINTEXT");
    let listener = ListenerSecurity::read(keys, Protocol::SaslPlaintext, false, None, &mut Vec::new());
    let mut security = SecuritySettings::new(&statics);
    security.listeners.insert("PLAINTEXT".to_owned(), Arc::new(listener.unwrap()));
    let mut world = World::with(3, seed, BrokerSettings { security, ..BrokerSettings::default() });
    world.restart_from_metadata(3);
    world
}

fn frame<Q: Api>(request: &Q) -> Vec<u8> {
    encoded(Q::VERSIONS.max, request)
}

fn ask<Q: Api>(world: &mut World, conn: ConnId, request: &Q) -> Q::Response<'static> {
    world.call(conn, Q::VERSIONS.max, request)
}

fn authenticate_request(user: &str) -> SaslAuthenticateRequest<'static> {
    SaslAuthenticateRequest { auth_bytes: format!("\0{user}\0{user}").into_bytes().into() }
}

fn authenticate(world: &mut World, conn: ConnId, user: &str) -> ConnId {
    assert_eq!(ask(world, conn, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).error_code, 0);
    assert_eq!(ask(world, conn, &authenticate_request(user)).session_lifetime_ms, SESSION_MS as i64);
    conn
}

fn session(world: &mut World, shard: usize, user: &str) -> ConnId {
    let conn = world.connect(shard);
    authenticate(world, conn, user)
}

fn create(world: &mut World, conn: ConnId, name: &str, num_partitions: i32) -> (i16, i32) {
    let reply = ask(world, conn, &requests::create_topic(name, num_partitions, 1, &[]));
    (reply.topics[0].error_code, reply.throttle_time_ms)
}

fn has_ended(world: &mut World, conn: ConnId) -> bool {
    world.advance(0);
    world.controls.iter().any(|(to, control)| *to == conn && matches!(control, Control::End(_)))
}

/// Whether the connection is closed at that request, after the responses to earlier ones.
fn is_closed_at(world: &World, conn: ConnId, seq: u64) -> bool {
    matches!(world.outcome(conn, seq), Some(Outcome::Close(_)))
}

#[test]
fn only_an_authenticated_health_check_learns_the_build() {
    let mut world = world(0);
    let (anonymous, alice) = (world.connect(0), session(&mut world, 0, "alice"));
    let mut build = |conn, software: &'static str| {
        let request = ApiVersionsRequest { client_software_name: software.into(), client_software_version: "1".into() };
        Build::decode(&ask(&mut world, conn, &request))
    };

    assert_eq!(build(alice, sickness::CLIENT_SOFTWARE_NAME), Some(Build::current()));
    assert_eq!(build(alice, "apache-kafka-java"), None);
    assert_eq!(build(anonymous, sickness::CLIENT_SOFTWARE_NAME), None);
}

#[test]
fn nothing_is_served_after_a_session_expires_or_an_acl_is_deleted() {
    let mut seen = BTreeMap::new();
    for seed in 0..20 {
        let (mut world, mut random) = (world(seed), Random::new(seed));
        let mut draw = |below: u128| (random.draw() % below) as usize;
        let admin = session(&mut world, 0, "admin");
        create(&mut world, admin, "t", 3);
        let (mut is_allowed, mut sessions) = (false, Vec::new());
        for _ in 0..60 {
            match draw(8) {
                0 => sessions.push((session(&mut world, draw(3), "alice"), world.now.mono_ms)),
                1 => world.advance(draw(3_000) as u64),
                2 if draw(4) == 0 => {
                    world.restart_from_metadata(3);
                    world.controls.clear();
                    sessions.clear();
                }
                2 | 3 => {
                    let admin = session(&mut world, draw(3), "admin");
                    let all = DeleteAclsFilter {
                        resource_type_filter: Resource::Topic as i8,
                        resource_name_filter: None,
                        pattern_type_filter: Pattern::Literal as i8,
                        principal_filter: None,
                        host_filter: None,
                        operation: Operation::Write as i8,
                        permission_type: Permission::Allow as i8,
                    };
                    is_allowed = !is_allowed;
                    let request = if is_allowed {
                        frame(&create_acl(Permission::Allow, "User:alice", Operation::Write, Resource::Topic, "t"))
                    } else {
                        frame(&DeleteAclsRequest { filters: vec![all] })
                    };
                    // Run only until the response: messages that are still in flight then must not matter.
                    let seq = world.send(admin, request);
                    world.run_until_answered(admin, seq);
                }
                _ if sessions.is_empty() => {}
                _ => {
                    let (conn, since_ms) = sessions[draw(sessions.len() as u128)];
                    let batch = calls::records(1, &["v"]);
                    let seq =
                        world.submit(conn, calls::produce_frame(9, 1, &[("t", Uuid::ZERO, draw(3) as i32, &batch)]));
                    let code = (!is_closed_at(&world, conn, seq))
                        .then(|| world.outcome(conn, seq).map(|it| calls::produced(it, 9)[0].code).unwrap());
                    sessions.retain(|(other, _)| code.is_some() || *other != conn);
                    let expect = if is_allowed { ErrorCode::None } else { ErrorCode::TopicAuthorizationFailed };
                    assert_eq!(code, (world.now.mono_ms < since_ms + SESSION_MS).then_some(expect), "seed {seed}");
                    *seen.entry(code.map(ErrorCode::code)).or_insert(0) += 1;
                }
            }
        }
    }
    assert!(seen.len() == 3 && seen.values().all(|count| *count > 5), "{seen:?}");
}

#[test]
fn only_authentication_requests_are_served_until_the_authentication_timeout() {
    let mut world = world(1);
    for row in VERSIONS
        .iter()
        .filter(|it| ![ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate].contains(&it.key))
    {
        let conn = world.connect(1);
        let seq = world.submit(conn, [Call::new(row.key, row.min).frame(|_, _| Ok(())), vec![0; 64]].concat());
        assert!(is_closed_at(&world, conn, seq), "{:?}", row.key);
    }
    let silent = world.connect(0);
    world.advance(broker::limits::LOGIN_MS - 1);
    assert!(!has_ended(&mut world, silent));
    world.advance(1);
    assert!(has_ended(&mut world, silent));
}

#[test]
fn reauthentication_must_keep_the_principal() {
    let mut world = world(1);
    let conn = session(&mut world, 0, "alice");
    world.advance(SESSION_MS + 1);
    authenticate(&mut world, conn, "alice");
    let again = SaslHandshakeRequest { mechanism: "PLAIN".into() };
    assert_eq!(ask(&mut world, conn, &again).error_code, ErrorCode::IllegalSaslState.code(), "not twice in a second");
    world.advance(1_000);
    ask(&mut world, conn, &again);
    let seq = world.send(conn, frame(&authenticate_request("admin")));
    world.advance(99);
    assert!(world.outcome(conn, seq).is_none());
    world.advance(1);
    let Some(Outcome::Reply(reply)) = world.outcome(conn, seq) else { panic!("no response") };
    assert!(String::from_utf8_lossy(reply).contains("from User.alice: User.admin") && has_ended(&mut world, conn));
}

fn set_quota(world: &mut World, entity: &[(&str, Option<&str>)], key: &str, value: f64) {
    let admin = session(world, 0, "admin");
    assert_eq!(ask(world, admin, &alter_quota(entity, key, value)).entries[0].error_code, 0);
}

#[test]
fn the_most_specific_quota_applies_across_all_shards() {
    let mut world = world(1);
    let request = calls::produce_frame(13, 1, &[("", Uuid([1; 16]), 0, &[0; 50_000])]);
    let (admin, test, user, client) =
        (("user", Some("admin")), ("client-id", Some("test")), ("user", None), ("client-id", None));
    let entities: [&[_]; 8] =
        [&[client], &[test], &[user], &[user, client], &[user, test], &[admin], &[admin, client], &[admin, test]];
    for (rate, entity) in (4_200..).step_by(100).zip(entities) {
        set_quota(&mut world, entity, "producer_byte_rate", f64::from(rate));
        for shard in 0..3 {
            let conn = session(&mut world, shard, "admin");
            let seq = world.submit(conn, request.clone());
            let reply = world.response::<ProduceRequest<'_>>(conn, 13, seq).unwrap();
            let expect_ms = ((shard + 1) as i32 * request.len() as i32 * 1_000 / rate - 10_000).min(14_000);
            assert!((reply.throttle_time_ms - expect_ms).abs() <= 1, "{entity:?}");
            assert_eq!(world.controls.last(), Some(&(conn, Control::Mute(true))));
        }
    }
    world.controls.clear();
    world.advance(200_000);
    assert_eq!(world.controls.iter().filter(|(_, control)| *control == Control::Mute(false)).count(), 24);
}

#[test]
fn request_mutation_and_connection_quotas_apply() {
    let mut world = world(1);
    set_quota(&mut world, &[("user", None)], "controller_mutation_rate", 1.0);
    set_quota(&mut world, &[("user", None)], "request_percentage", 1.0);
    let conn = session(&mut world, 1, "admin");
    assert_eq!([create(&mut world, conn, "a", 13), create(&mut world, conn, "b", 1)], [(0, 0), (89, 2_000)]);
    assert_eq!(world.controls.last(), Some(&(conn, Control::Mute(true))), "librdkafka does not wait by itself");
    world.advance(2_000);
    assert_eq!(create(&mut world, conn, "b", 1), (0, 0));
    world.brokers[1].charge_request_time(conn, 103_000_000);
    assert_eq!(ask(&mut world, conn, &MetadataRequest::default()).throttle_time_ms, 300);

    set_quota(&mut world, &[("ip", None)], "connection_creation_rate", 1.0);
    let conns: Vec<ConnId> = (0..15).map(|n| world.connect(n % 3)).collect();
    world.advance(1_000);
    assert_eq!(conns.into_iter().filter(|conn| has_ended(&mut world, *conn)).count(), 4);
}

#[test]
fn the_page_of_rights_is_the_table() {
    let mut page = "# ACL permissions by request\n\nThe operations that [ACLs](security.md#acls) must allow on each resource. Generated from the broker's authorization table.\n\n\
                    | Request | Cluster | Topic | Group | Transactional id | Notes |\n|---|---|---|---|---|---|\n"
        .to_owned();
    let mut world = World::new(1, 1).started();
    let conn = world.connect(0);
    // The client metrics APIs are advertised only with a subscription.
    ask(&mut world, conn, &requests::set_configs(16, "all", &[("metrics", "*")]));
    let request = ApiVersionsRequest { client_software_name: "a".into(), client_software_version: "1".into() };
    for served in ask(&mut world, conn, &request).api_keys {
        let key = ApiKey::try_from(served.api_key).unwrap();
        let Rights { cluster, instead, topic, group, transactional_id, also } = Rights::of(key);
        let any = |all: &[Operation]| Vec::from_iter(all.iter().map(|it| it.name())).join(" or ");
        let or_cluster = if cluster.is_empty() && !instead.is_empty() {
            format!(", or {} on the cluster", any(instead))
        } else {
            String::new()
        };
        let [topic, group, id] = [topic, group, transactional_id].map(|it| any(it.as_slice()));
        page += &format!("| {} | {} | {topic}{or_cluster} | {group} | {id} | {also} |\n", key.name(), any(cluster));
    }
    page += "\nOn the cluster, inter-node APIs need CLUSTER_ACTION.\n";
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/security-rights.md");
    if std::env::var_os("RINGLOG_WRITE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == page, "run this test with RINGLOG_WRITE_DOCS=1");
}

#[test]
fn api_versions_after_the_handshake_is_an_illegal_state() {
    let mut world = world(1);
    let conn = world.connect(0);
    ask(&mut world, conn, &SaslHandshakeRequest { mechanism: "PLAIN".into() });
    let seq = world.send(conn, frame(&ApiVersionsRequest::default()));
    world.advance(1_000);

    let body = calls::body_of(world.outcome(conn, seq).unwrap(), ApiKey::ApiVersions, ApiVersionsRequest::VERSIONS.max);
    assert_eq!(body[..2], ErrorCode::IllegalSaslState.code().to_be_bytes());
    assert!(has_ended(&mut world, conn));
}

#[test]
fn telemetry_needs_a_subscription_and_no_acl() {
    let mut world = world(1);
    let (admin, alice) = (session(&mut world, 0, "admin"), session(&mut world, 1, "alice"));
    let errors = |world: &mut World| {
        let wanted = ask(world, alice, &GetTelemetrySubscriptionsRequest::default());
        let (client_instance_id, subscription_id) = (wanted.client_instance_id, wanted.subscription_id);
        let push = PushTelemetryRequest { client_instance_id, subscription_id, ..Default::default() };
        [wanted.error_code, ask(world, alice, &push).error_code].map(code)
    };
    assert_eq!(errors(&mut world), [ErrorCode::UnsupportedVersion; 2]);

    let subscription = requests::set_configs(16, "all", &[("metrics", "*")]);
    assert_eq!(ask(&mut world, admin, &subscription).responses[0].error_code, 0);
    assert_eq!(errors(&mut world), [ErrorCode::None; 2]);

    // A failed terminating push does not bypass the push interval.
    let last = PushTelemetryRequest { client_instance_id: Uuid([1; 16]), terminating: true, ..Default::default() };
    assert_eq!(code(ask(&mut world, alice, &last).error_code), ErrorCode::UnknownSubscriptionId);
    assert_eq!(code(ask(&mut world, alice, &last).error_code), ErrorCode::InvalidRequest);
    assert_eq!(errors(&mut world)[0], ErrorCode::ThrottlingQuotaExceeded);
}

#[test]
fn region_settings_need_cluster_action() {
    const REFUSED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
    let mut world = world(1);
    let (admin, alice) = (session(&mut world, 0, "admin"), session(&mut world, 1, "alice"));
    let allow = |world: &mut World, operation: Operation| {
        let request = create_acl(Permission::Allow, "User:alice", operation, Resource::Cluster, security::acl::CLUSTER);
        assert_eq!(ask(world, admin, &request).results[0].error_code, 0);
    };
    let set = |world: &mut World, conn, key: &'static str, value: Option<&'static str>| {
        let mut request = requests::set_configs(4, "", &[(key, "")]);
        let config = &mut request.resources[0].configs[0];
        (config.config_operation, config.value) = (i8::from(value.is_none()), value.map(Into::into));
        code(ask(world, conn, &request).responses[0].error_code)
    };
    let replace_all = |world: &mut World| {
        let resources = vec![alter_configs::AlterConfigsResource { resource_type: 4, ..Default::default() }];
        code(ask(world, alice, &AlterConfigsRequest { resources, validate_only: false }).responses[0].error_code)
    };

    allow(&mut world, Operation::AlterConfigs);
    assert_eq!(set(&mut world, alice, "region.peer", Some("other:9092")), REFUSED);
    assert_eq!(replace_all(&mut world), ErrorCode::None);
    assert_eq!(set(&mut world, admin, "region.peer", Some("other:9092")), ErrorCode::None);
    assert_eq!(set(&mut world, alice, "log.retention.ms", Some("5")), ErrorCode::None);
    assert_eq!(set(&mut world, alice, "region.peer", None), REFUSED);

    // A replacement cannot remove them, so it needs no further permission.
    assert_eq!(replace_all(&mut world), ErrorCode::None);
    let image = world.brokers[0].image();
    assert_eq!(["region.peer", "log.retention.ms"].map(|key| image.region_value(key)), [Some("other:9092"), None]);

    allow(&mut world, Operation::ClusterAction);
    assert_eq!(set(&mut world, alice, "region.peer", None), ErrorCode::None);
}

#[test]
fn consumers_that_share_a_quota_keep_to_it_and_all_get_records() {
    const RATE: usize = 10_000;
    const SECONDS: usize = 120;
    // Batch sizes below and above one connection's share of the quota window.
    for batch_bytes in [2_000, 30_000] {
        let mut world = World::new(3, 1);
        world.restart_from_metadata(3);
        let (admin, records) = (world.connect(0), calls::records(1, &[&"x".repeat(batch_bytes)]));
        assert_eq!(create(&mut world, admin, "t", 1).0, 0);
        for _ in 0..200_000 / batch_bytes {
            calls::produce(&mut world, admin, &[("t", 0, &records)]);
        }
        let quota = alter_quota(&[("client-id", None)], "consumer_byte_rate", RATE as f64);
        assert_eq!(ask(&mut world, admin, &quota).entries[0].error_code, 0);

        // For each consumer: its connection, when its throttle time is over, and the bytes that it got.
        let mut consumers = Vec::from_iter((0..12).map(|n| (world.connect(n % 3), 0, 0)));
        let call = calls::FetchCall::default();
        let fetch = |world: &mut World, conn| {
            let outcome = world.ask(conn, call.frame(&[("t", Uuid::ZERO, 0, 0)]));
            let body = calls::body_of(&outcome, ApiKey::Fetch, call.version);
            (u64::from(u32::from_be_bytes(body[..4].try_into().unwrap())), call.read(&outcome).2[0].batches.len())
        };
        for _ in 0..SECONDS * 10 {
            for (conn, until_ms, bytes) in &mut consumers {
                if *until_ms <= world.now.mono_ms {
                    let (throttle_ms, batches) = fetch(&mut world, *conn);
                    (*until_ms, *bytes) = (world.now.mono_ms + throttle_ms, *bytes + batches * records.len());
                }
            }
            world.advance(100);
        }

        // The window is 10 s. That much credit exists at the start, and as much again plus one response may be owed at
        // the end.
        let total: usize = consumers.iter().map(|(.., bytes)| bytes).sum();
        assert!((SECONDS * RATE..=(SECONDS + 30) * RATE).contains(&total), "{batch_bytes}: {total}");
        assert!(batch_bytes > RATE || consumers.iter().all(|(.., bytes)| *bytes > total / 24), "{consumers:?}");
        world.advance(30_000);
        assert_eq!(fetch(&mut world, consumers[0].0).0, 0, "no debt is left");
    }
}

#[test]
fn an_idle_fetch_session_follows_acl_changes_and_its_principal() {
    let world = &mut world(1);
    let [admin, alice] = ["admin", "alice"].map(|user| session(world, 0, user));
    create(world, admin, "t", 1);
    let mut call = calls::FetchCall { session: (0, 0), ..Default::default() };
    // Returns the errors of the first fetch. The others let the partition become idle.
    let mut fetch = |world: &mut World, conn| {
        let [first, ..] = [(); 10].map(|()| {
            let (_, id, parts) = call.read(&world.ask(conn, call.frame(&[("t", Uuid::ZERO, 0, 0)])));
            call.session = (id, call.session.1 + 1);
            Vec::from_iter(parts.iter().map(|part| part.code))
        });
        first
    };
    let add_acl = |world: &mut World, permission: Permission| {
        ask(world, admin, &create_acl(permission, "User:alice", Operation::Read, Resource::Topic, "t"));
    };

    assert_eq!(fetch(world, admin), [ErrorCode::None]);
    assert_eq!(fetch(world, alice), [ErrorCode::TopicAuthorizationFailed]);
    add_acl(world, Permission::Allow);
    assert_eq!(fetch(world, alice), [ErrorCode::None]);
    add_acl(world, Permission::Deny);
    assert_eq!(fetch(world, alice), [ErrorCode::TopicAuthorizationFailed]);
}
