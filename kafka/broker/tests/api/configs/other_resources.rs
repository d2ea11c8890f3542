//! The configuration of groups, client metrics and loggers, and `validate_only` for every type of resource.

use super::*;

#[test]
fn validate_only_writes_nothing_whatever_the_resource() {
    let mut cluster = Cluster::with_topic(2, &[]);
    let before = cluster.world.brokers.iter().map(|broker| broker.image().clone()).collect::<Vec<_>>();
    let steps: [(i8, &str, Step<'_>); 7] = [
        (TOPIC, "t", ("retention.ms", SET, Some("1"))),
        (BROKER, "1", ("log.retention.ms", SET, Some("1"))),
        (BROKER, "", ("log.retention.ms", SET, Some("1"))),
        (BROKER, "", ("my.own", SET, Some("1"))),
        (GROUP, "g", ("consumer.session.timeout.ms", SET, Some("50000"))),
        (CLIENT_METRICS, "m", ("interval.ms", SET, Some("100"))),
        (LOGGER, "1", ("root", SET, Some("TRACE"))),
    ];
    let level = cluster.value(LOGGER, "1", "root");
    for (kind, name, step) in steps {
        assert_eq!(cluster.alter_all(&[(kind, name, &[step])], true), [expect(OK)], "{name} {step:?}");
        let mut bad = step;
        bad.2 = Some("no such value");
        if step.0 != "my.own" {
            let refused = cluster.alter_all(&[(kind, name, &[bad])], true);
            assert_ne!(refused[0].0, ErrorCode::None, "a promise that is none: {name} {bad:?}");
        }
    }
    for (broker, before) in cluster.world.brokers.iter().zip(before) {
        assert!(std::sync::Arc::ptr_eq(broker.image(), &before), "not even a new image");
    }
    assert_eq!(cluster.value(LOGGER, "1", "root"), level);
    assert_eq!(cluster.world.reconfigured, 0);
    cluster.restart(2);
    assert_eq!(cluster.overrides("t"), pairs([]));
    assert_eq!(cluster.listed(1, &[GROUP, CLIENT_METRICS]), []);
}

#[test]
fn groups_and_client_metrics_are_stored_described_and_listed() {
    let mut cluster = Cluster::started(3, &[("group.consumer.heartbeat.interval.ms", "6000")]);
    let session = "consumer.session.timeout.ms";
    assert_eq!(cluster.alter(GROUP, "g", &[(session, SET, Some("50000"))]), expect(OK));
    let low = "consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms";
    let refused = (ErrorCode::InvalidConfig, low);
    assert_eq!(cluster.alter(GROUP, "h", &[(session, SET, Some("1"))]), expect(refused));
    assert_eq!(cluster.alter(CLIENT_METRICS, "m", &[("interval.ms", SET, Some("100"))]), expect(OK));
    let bounds = "Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)";
    let refused = cluster.alter(CLIENT_METRICS, "n", &[("interval.ms", SET, Some("99"))]);
    assert_eq!(refused, expect((ErrorCode::InvalidRequest, bounds)));
    for kind in [GROUP, CLIENT_METRICS] {
        assert_eq!(cluster.alter(kind, "", &[]).0, ErrorCode::InvalidRequest, "neither has a default");
    }
    let look = |cluster: &mut Cluster| {
        assert_eq!(cluster.value(GROUP, "g", session), ("50000".to_owned(), 8));
        assert_eq!(cluster.value(GROUP, "g", "consumer.heartbeat.interval.ms"), ("6000".to_owned(), 4));
        assert_eq!(cluster.value(GROUP, "other", session), ("45000".to_owned(), 5));
        assert_eq!(cluster.value(CLIENT_METRICS, "m", "interval.ms"), ("100".to_owned(), 7));
        assert_eq!(cluster.listed(1, &[GROUP, CLIENT_METRICS]), [("g".to_owned(), 32), ("m".to_owned(), 16)]);
        let image = cluster.world.brokers.last().unwrap().image().clone();
        assert_eq!(image.group_number("g", session), Some(50_000));
        assert_eq!(image.group_number("other", session), Some(45_000));
        assert_eq!(image.group_number("other", "consumer.heartbeat.interval.ms"), Some(6_000));
        assert_eq!(image.group_number("g", "no.such.key"), None);
    };
    look(&mut cluster);
    cluster.restart(2);
    look(&mut cluster);
    assert_eq!(cluster.listed(0, &[]), [("m".to_owned(), 16)]);
    assert_eq!(cluster.listed(1, &[]).len(), 4, "the broker and its loggers, too");
    assert_eq!(cluster.replace(GROUP, "g", &[]), expect(OK));
    assert_eq!(cluster.alter(CLIENT_METRICS, "m", &[("interval.ms", DELETE, None)]), expect(OK));
    assert_eq!(cluster.listed(1, &[GROUP, CLIENT_METRICS]), [], "without a value there is no resource");
    let unknown = ListConfigResourcesRequest { resource_types: vec![77] };
    let reply = cluster.world.call(cluster.conn, 1, &unknown);
    assert_eq!(reply.error_code, ErrorCode::UnsupportedVersion.code());
}

#[test]
fn logger_levels_last_until_the_process_ends() {
    let mut cluster = Cluster::started(3, &[]);
    assert_eq!(cluster.value(LOGGER, "1", "root"), ("INFO".to_owned(), 6));
    let steps = [("root", SET, Some("WARN")), ("engine::log", SET, Some("DEBUG"))];
    assert_eq!(cluster.alter_all(&[(LOGGER, "1", &steps)], true), [expect(OK)]);
    assert_eq!(cluster.value(LOGGER, "1", "root").0, "INFO", "validate_only changes nothing");
    assert_eq!(cluster.alter(LOGGER, "1", &steps), expect(OK));
    assert_eq!(cluster.world.loggers.root().name(), "WARN", "the node was notified");
    assert_eq!(cluster.value(LOGGER, "1", "engine::log").0, "DEBUG");
    assert_eq!(cluster.value(LOGGER, "1", "engine").0, "WARN");
    let request = |message| (ErrorCode::InvalidRequest, message);
    let config = |message| (ErrorCode::InvalidConfig, message);
    let level = "Cannot set the log level of root to OFF as it is not a supported log level. Valid log levels are DEBUG, \
                 ERROR, FATAL, INFO, TRACE, WARN";
    cluster.check(LOGGER, "1", &[("root", SET, Some("OFF"))], config(level));
    let steps = [("broker", SET, Some("TRACE")), ("nologger", SET, Some("INFO"))];
    cluster.check(LOGGER, "1", &steps, config("Logger nologger does not exist!"));
    let removal = request("Removing the log level of the root logger is not allowed");
    cluster.check(LOGGER, "1", &[("root", DELETE, None)], removal);
    let no_list = request("APPEND operation is not allowed for the BROKER_LOGGER resource");
    cluster.check(LOGGER, "1", &[("root", APPEND, Some("INFO"))], no_list);
    let info = [("root", SET, Some("INFO"))];
    cluster.check(LOGGER, "2", &info, request("Unexpected node id. Expected 1, but received 2"));
    cluster.check(LOGGER, "", &info, request("Node id must be an integer, but it is: "));
    cluster.check(LOGGER, "1", &[("engine::log", DELETE, None)], OK);
    assert_eq!(cluster.value(LOGGER, "1", "broker").0, "WARN", "never half of it");
    assert_eq!(cluster.replace(LOGGER, "1", &[("root", Some("INFO"))]), expect(request("Unknown resource type 8")));
}
