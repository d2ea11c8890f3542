//! Changes to a topic's configuration: their validation, order and durability.

use super::*;
use broker::store::Durability;
use broker::testing::{produce, records};

#[test]
fn an_acknowledged_change_applies_on_every_shard_and_survives_a_restart() {
    for shards in [1, 3] {
        let mut cluster = Cluster::started(shards, &[]);
        let id = cluster.topic("t", 5);
        let set = [
            ("retention.ms", SET, Some("5000")),
            ("segment.bytes", SET, Some("2097152")),
            ("cleanup.policy", SET, Some("compact")),
            ("durability", SET, Some("none")),
            ("max.message.bytes", SET, Some("200")),
        ];
        assert_eq!(cluster.alter(TOPIC, "t", &set), expect(OK));
        let look = |cluster: &Cluster| {
            for partition in 0..5 {
                let (shard, log) = cluster.world.log_of(id, partition);
                let (settings, _) = cluster.world.brokers[shard].store().config_of(log);
                assert_eq!((settings.retention_ms, settings.segment_bytes), (5000, 2 << 20), "partition {partition}");
                assert_eq!((settings.delete_policy, settings.durability), (false, Durability::None));
            }
        };
        look(&cluster);
        for partition in 0..5 {
            let large = records(cluster.world.now.wall_ms, &["x".repeat(300).as_str()]);
            let refused = produce(&mut cluster.world, cluster.conn, &[("t", partition, &large)]);
            assert_eq!(refused[0].code, ErrorCode::MessageTooLarge);
        }
        cluster.restart(2);
        look(&cluster);
        let expected = pairs([
            ("cleanup.policy", "compact"),
            ("durability", "none"),
            ("max.message.bytes", "200"),
            ("retention.ms", "5000"),
            ("segment.bytes", "2097152"),
        ]);
        assert_eq!(cluster.overrides("t"), expected);
    }
}

#[test]
fn a_change_is_acknowledged_once_it_is_durable() {
    let mut cluster = Cluster::with_topic(2, &[]);
    cluster.world.flushes = false;
    let steps = [("retention.ms", SET, Some("1"))];
    let seq = cluster.world.submit(cluster.conn, alter_t(&steps));
    assert_eq!(cluster.world.outcome(cluster.conn, seq), None, "nothing is durable yet");
    assert_eq!(cluster.overrides("t"), pairs([]), "and it has no effect");
    cluster.world.flushes = true;
    cluster.world.run();
    assert!(cluster.world.outcome(cluster.conn, seq).is_some());
    assert_eq!(cluster.overrides("t"), pairs([("retention.ms", "1")]));
}

/// The second change is validated while the first is not yet durable, and must build on it.
#[test]
fn concurrent_alterations_both_apply() {
    let mut cluster = Cluster::with_topic(2, &[]);
    assert_eq!(cluster.alter(TOPIC, "t", &[("cleanup.policy", SET, Some(""))]), expect(OK));
    cluster.world.flushes = false;
    let other = cluster.world.connect(0);
    let mut sent = Vec::new();
    for (conn, steps) in [
        (cluster.conn, [("cleanup.policy", APPEND, Some("delete")), ("max.compaction.lag.ms", SET, Some("10"))]),
        (other, [("cleanup.policy", APPEND, Some("compact")), ("retention.ms", SET, Some("7"))]),
        // This is valid on its own, but conflicts with the first, pending change.
        (other, [("min.compaction.lag.ms", SET, Some("11")), ("segment.ms", SET, Some("1000"))]),
    ] {
        sent.push((conn, cluster.world.submit(conn, alter_t(&steps))));
    }
    cluster.world.flushes = true;
    cluster.world.run();
    assert!(sent.into_iter().all(|(conn, seq)| cluster.world.outcome(conn, seq).is_some()), "all have a response");
    let expected = [("cleanup.policy", "delete,compact"), ("max.compaction.lag.ms", "10"), ("retention.ms", "7")];
    assert_eq!(cluster.overrides("t"), pairs(expected));
}

#[test]
fn append_and_subtract_start_from_the_effective_value() {
    let mut cluster = Cluster::with_topic(1, &[]);
    let key = "cleanup.policy";
    for (operation, value, expected) in [
        (APPEND, "compact", ("delete,compact", 1)),
        (APPEND, "compact", ("delete,compact", 1)),
        (SUBTRACT, "delete", ("compact", 1)),
        (SUBTRACT, "compact", ("", 1)),
        (SET, " compact , delete ", ("compact,delete", 1)),
        (DELETE, "ignored", ("delete", 5)),
    ] {
        assert_eq!(cluster.alter(TOPIC, "t", &[(key, operation, Some(value))]), expect(OK));
        let (value, source) = cluster.value(TOPIC, "t", key);
        assert_eq!((value.as_str(), source), expected);
    }
}

#[test]
fn errors_match_kafkas_and_change_nothing() {
    let mut cluster = Cluster::with_topic(2, &[]);
    assert_eq!(cluster.alter(TOPIC, "t", &[("retention.ms", SET, Some("7"))]), expect(OK));
    let config = |message| (ErrorCode::InvalidConfig, message);
    let request = |message| (ErrorCode::InvalidRequest, message);
    let good: Step<'_> = ("retention.ms", SET, Some("1"));
    let version = cluster.world.brokers[0].image().end_offset();
    let replicas = "leader.replication.throttled.replicas";
    let replicas_format = format!(
        "{replicas} must be the literal '*' or a list of replicas in the following format: \
         [partitionId]:[brokerId],[partitionId]:[brokerId],..."
    );
    for (key, value, shown, reason) in [
        ("retention.ms", "-2", "-2", "Value must be at least -1"),
        ("retention.ms", "", "", "Not a number of type LONG"),
        ("cleanup.policy", "shred", "shred", "String must be one of: compact, delete"),
        ("preallocate", "yes", "yes", "Expected value to be either true or false"),
        ("min.cleanable.dirty.ratio", "2", "2.0", "Value must be no more than 1"),
        (replicas, "foo", "[foo]", replicas_format.as_str()),
    ] {
        let message = format!("Invalid value {shown} for configuration {key}: {reason}");
        cluster.check(TOPIC, "t", &[(key, SET, Some(value))], (ErrorCode::InvalidConfig, message.as_str()));
    }

    let small = config("Invalid value 2 for configuration segment.bytes: Value must be at least 1048576");
    cluster.check(TOPIC, "t", &[good, ("segment.bytes", SET, Some("2"))], small);
    cluster.check(TOPIC, "t", &[("no.such.key", SET, Some("1"))], config("Unknown topic config name: no.such.key"));
    cluster.check(TOPIC, "t", &[("no.such.key", DELETE, None)], OK);
    let no_list = config("Can't APPEND to key retention.ms because its type is not LIST.");
    cluster.check(TOPIC, "t", &[("retention.ms", APPEND, Some("5"))], no_list);
    let null = request("Null value not supported for : retention.ms, segment.ms");
    cluster.check(TOPIC, "t", &[("retention.ms", SET, None), ("segment.ms", SET, None)], null);
    cluster.check(TOPIC, "t", &[good, good], request("Error due to duplicate config keys"));
    let operation = request("Unknown operation 9 for configuration retention.ms");
    cluster.check(TOPIC, "t", &[("retention.ms", 9, Some("1"))], operation);
    let empty = config("Configuration 'cleanup.policy' values must not be empty.");
    cluster.check(TOPIC, "t", &[("cleanup.policy", SET, Some("compact,"))], empty);
    let lags = [("min.compaction.lag.ms", SET, Some("2")), ("max.compaction.lag.ms", SET, Some("1"))];
    let conflict = config("conflict topic config setting min.compaction.lag.ms (2) > max.compaction.lag.ms (1)");
    cluster.check(TOPIC, "t", &lags, conflict);
    let tiered =
        "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.";
    cluster.check(TOPIC, "t", &[("remote.storage.enable", SET, Some("true"))], config(tiered));
    cluster.check(TOPIC, "t", &[], OK);

    let missing = (ErrorCode::UnknownTopicOrPartition, "The topic 'nope' does not exist.");
    cluster.check(TOPIC, "nope", &[good], missing);
    cluster.check(TOPIC, "nope", &[], missing);
    let no_number = config("Invalid value x for configuration retention.ms: Not a number of type LONG");
    cluster.check(TOPIC, "nope", &[("retention.ms", SET, Some("x"))], no_number);
    cluster.check(TOPIC, "", &[good], request("Default topic resources are not allowed."));
    cluster.check(3, "t", &[good], request("Unknown resource type 3"));

    let large = "x".repeat(40_000);
    let too_large = cluster.alter(TOPIC, "t", &[("cleanup.policy", SET, Some(&large))]);
    assert_eq!(too_large.0, ErrorCode::InvalidConfig);
    assert_eq!(cluster.alter(TOPIC, "bad name", &[good]).0, ErrorCode::InvalidTopicException);
    assert_eq!(cluster.overrides("t"), pairs([("retention.ms", "7")]));
    assert_eq!(cluster.world.brokers[0].image().end_offset(), version, "nothing was written down");
}

#[test]
fn resources_are_independent_and_must_be_unique() {
    let mut cluster = Cluster::started(2, &[]);
    cluster.topic("a", 1);
    cluster.topic("b", 1);
    let bad: Step<'_> = ("segment.bytes", SET, Some("1"));
    let good: Step<'_> = ("retention.ms", SET, Some("9"));
    let results = cluster.alter_all(&[(TOPIC, "a", &[good, bad]), (TOPIC, "b", &[good]), (TOPIC, "c", &[good])], false);
    let codes: Vec<ErrorCode> = results.iter().map(|(code, _)| *code).collect();
    assert_eq!(codes, [ErrorCode::InvalidConfig, ErrorCode::None, ErrorCode::UnknownTopicOrPartition]);
    assert_eq!(cluster.overrides("a"), pairs([]), "never half of it");
    assert_eq!(cluster.overrides("b"), pairs([("retention.ms", "9")]));
    let twice = cluster.alter_all(&[(TOPIC, "a", &[good]), (TOPIC, "a", &[bad]), (TOPIC, "b", &[])], false);
    let refused = (ErrorCode::InvalidRequest, "Each resource must appear at most once.".to_owned());
    assert_eq!(twice, [refused.clone(), refused, expect(OK)]);
    assert_eq!(cluster.alter_all(&[(TOPIC, "a", &[good])], true), [expect(OK)]);
    assert_eq!(cluster.overrides("a"), pairs([]), "validate_only changes nothing");
    assert_eq!(cluster.alter_all(&[], false), []);
}

#[test]
fn the_legacy_request_replaces_everything() {
    let mut cluster = Cluster::with_topic(2, &[]);
    let set = [("retention.ms", SET, Some("7")), ("segment.ms", SET, Some("8"))];
    assert_eq!(cluster.alter(TOPIC, "t", &set), expect(OK));
    assert_eq!(cluster.replace(TOPIC, "t", &[("retention.ms", Some("9"))]), expect(OK));
    assert_eq!(cluster.overrides("t"), pairs([("retention.ms", "9")]));
    for (values, code) in [
        (&[("retention.ms", None)][..], ErrorCode::InvalidRequest),
        (&[("retention.ms", Some("1")), ("retention.ms", Some("2"))], ErrorCode::InvalidRequest),
        (&[("no.such", Some("1"))], ErrorCode::InvalidConfig),
    ] {
        assert_eq!(cluster.replace(TOPIC, "t", values).0, code);
    }
    assert_eq!(cluster.overrides("t"), pairs([("retention.ms", "9")]));
    assert_eq!(cluster.replace(TOPIC, "t", &[]), expect(OK));
    assert_eq!(cluster.overrides("t"), pairs([]));
}

#[test]
fn concurrent_alterations_are_serialized() {
    let mut cluster = Cluster::with_topic(2, &[]);
    let other = cluster.world.connect(0);
    cluster.world.flushes = false;
    let send =
        |cluster: &mut Cluster, conn: ConnId, steps: &[Step<'_>]| (conn, cluster.world.send(conn, alter_t(steps)));
    // The changes arrive over two connections, each before the previous one is durable.
    let conn = cluster.conn;
    let sent = [
        send(&mut cluster, conn, &[("retention.ms", SET, Some("1")), ("cleanup.policy", APPEND, Some("compact"))]),
        send(&mut cluster, other, &[("retention.ms", SET, Some("2")), ("cleanup.policy", SUBTRACT, Some("delete"))]),
        send(&mut cluster, conn, &[("min.compaction.lag.ms", SET, Some("50"))]),
        send(&mut cluster, other, &[("max.compaction.lag.ms", SET, Some("40"))]),
    ];
    cluster.world.run();
    cluster.world.flushes = true;
    cluster.world.run();
    let codes: Vec<i16> = sent
        .iter()
        .map(|(conn, seq)| {
            cluster.world.response::<IncrementalAlterConfigsRequest>(*conn, 1, *seq).unwrap().responses[0].error_code
        })
        .collect();
    let invalid = ErrorCode::InvalidConfig.code();
    let set = cluster.overrides("t");
    let value = |key: &str| set.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone());
    // The two connections are unordered, so each pair may apply in either order, but each change is atomic.
    let last = value("retention.ms").unwrap();
    assert!(["1", "2"].contains(&last.as_str()), "{set:?}");
    assert_eq!(value("cleanup.policy").as_deref(), Some("compact"), "neither step was lost: {set:?}");
    let lags = (value("min.compaction.lag.ms"), value("max.compaction.lag.ms"));
    match &codes[..] {
        [0, 0, 0, code] if *code == invalid => assert_eq!(lags, (Some("50".to_owned()), None)),
        [0, 0, code, 0] if *code == invalid => assert_eq!(lags, (None, Some("40".to_owned()))),
        other => panic!("a conflict of two alterations was not seen: {other:?} {set:?}"),
    }
    cluster.restart(2);
    assert_eq!(cluster.overrides("t"), set);
}
