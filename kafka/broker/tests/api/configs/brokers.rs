//! Dynamic broker configuration, per broker and cluster-wide, and the unregistration of a broker.

use super::*;
use broker::Broker;
use broker::testing::Memory;
use protocol::messages::unregister_broker::UnregisterBrokerRequest;

#[test]
fn dynamic_cleaner_settings_apply_on_every_shard_and_can_be_reverted() {
    let mut cluster = Cluster::started(3, &[("log.cleaner.backoff.ms", "900")]);
    let paces = |cluster: &Cluster| -> Vec<_> {
        let pace = |broker: &Broker<Memory>| broker.store().cleaner.map(|set| (set.backoff_ms, set.bytes_per_s));
        cluster.world.brokers.iter().map(pace).collect()
    };
    assert_eq!(paces(&cluster), [None; 3], "storage knows what it was started with");
    let slow = [("log.cleaner.io.max.bytes.per.second", SET, Some("1000.5"))];
    assert_eq!(cluster.alter(BROKER, "", &slow), expect(OK));
    assert_eq!(paces(&cluster), [Some((Some(900), Some(1000))); 3]);
    assert_eq!(cluster.alter(BROKER, "1", &[("log.cleaner.backoff.ms", SET, Some("5"))]), expect(OK));
    assert_eq!(paces(&cluster), [Some((Some(5), Some(1000))); 3]);
    cluster.restart(2);
    assert_eq!(paces(&cluster), [Some((Some(5), Some(1000))); 2], "what was set at run time outlives a restart");
    for (broker, key) in [("", slow[0].0), ("1", "log.cleaner.backoff.ms")] {
        assert_eq!(cluster.alter(BROKER, broker, &[(key, DELETE, None)]), expect(OK));
    }
    assert_eq!(paces(&cluster), [Some((Some(900), None)); 2]);
}

#[test]
fn per_broker_configs_override_cluster_wide_defaults() {
    let mut cluster = Cluster::started(3, &[("log.retention.ms", "1")]);
    let id = cluster.topic("t", 3);
    let retention = |cluster: &Cluster| {
        let (shard, log) = cluster.world.log_of(id, 2);
        cluster.world.brokers[shard].store().config_of(log).0.retention_ms
    };
    let key = "log.retention.ms";
    for (name, operation, value, expected, acts) in [
        ("1", SET, "2", ("2", 2), 2),
        ("", SET, "3", ("2", 2), 2),
        ("1", DELETE, "", ("3", 3), 3),
        ("", DELETE, "", ("1", 4), 1),
    ] {
        assert_eq!(cluster.alter(BROKER, name, &[(key, operation, Some(value))]), expect(OK));
        let (value, source) = cluster.value(BROKER, "1", key);
        assert_eq!((value.as_str(), source), expected, "{name} {operation}");
        assert_eq!(retention(&cluster), acts, "dynamic per broker, dynamic default, static");
        let topic = cluster.value(TOPIC, "t", "retention.ms");
        assert_eq!((topic.0.parse(), topic.1), (Ok(acts), expected.1));
    }
    assert_eq!(cluster.world.reconfigured, 4, "the node was notified each time");
    let both = [(key, SET, Some("7")), ("max.connections", SET, Some("9"))];
    assert_eq!(cluster.alter(BROKER, "", &both), expect(OK));
    let set: Vec<String> = cluster.described(BROKER, "").iter().map(|config| config.name.to_string()).collect();
    assert_eq!(set, ["max.connections", key]);
    cluster.restart(2);
    assert_eq!((retention(&cluster), cluster.value(BROKER, "1", key)), (7, ("7".to_owned(), 3)));
    assert_eq!(cluster.replace(BROKER, "", &[("log.roll.ms", Some("8"))]), expect(OK));
    assert_eq!((retention(&cluster), cluster.value(BROKER, "", "log.roll.ms")), (1, ("8".to_owned(), 3)));
}

#[test]
fn invalid_broker_config_changes_are_rejected() {
    let mut cluster = Cluster::started(2, &[]);
    let request = |message| (ErrorCode::InvalidRequest, message);
    let config = |message| (ErrorCode::InvalidConfig, message);
    let good: Step<'_> = ("log.retention.ms", SET, Some("2"));
    let fixed = request("Cannot update these configs dynamically: [num.partitions]");
    cluster.check(BROKER, "1", &[good, ("num.partitions", SET, Some("2"))], fixed);
    cluster.check(BROKER, "1", &[("num.partitions", DELETE, None)], OK);
    let of_one =
        request("Cannot update these configs at default cluster level, broker id must be specified: [listeners]");
    cluster.check(BROKER, "", &[("listeners", SET, Some("PLAINTEXT://:9"))], of_one);
    let no_number = request("Invalid value x for configuration log.retention.ms: Not a number of type LONG");
    cluster.check(BROKER, "1", &[("log.retention.ms", SET, Some("x"))], no_number);
    let no_list = config("Config value append is not allowed for config key: log.retention.ms");
    cluster.check(BROKER, "1", &[("log.retention.ms", APPEND, Some("1"))], no_list);
    cluster.check(BROKER, "2", &[good], request("Unexpected broker id, expected 1, but received 2"));
    cluster.check(BROKER, "x", &[good], request("Node id must be an integer, but it is: x"));
    let unknown = config("Unknown config name: log.retention.mss");
    cluster.check(BROKER, "1", &[("log.retention.mss", APPEND, Some("1"))], unknown);
    let of_listeners = "These security configs can be dynamically updated only per-listener using the listener prefix: \
                        [ssl.keystore.location]";
    cluster.check(BROKER, "1", &[("ssl.keystore.location", SET, Some("/k"))], request(of_listeners));

    assert_eq!(cluster.value(BROKER, "1", "log.retention.ms"), ("null".to_owned(), 5), "never half of it");
    let secrets: Vec<_> = cluster.described(BROKER, "1").into_iter().filter(|config| config.is_sensitive).collect();
    assert!(!secrets.is_empty() && secrets.iter().all(|config| config.value.is_none()));
}

#[test]
fn unknown_configs_are_stored_for_plug_ins_and_described_as_sensitive() {
    let statics = [("my.static", "hidden"), ("listener.name.out.max.connections", "7"), ("my.own", "hidden")];
    let mut cluster = Cluster::started(2, &statics);
    assert_eq!(cluster.alter(BROKER, "1", &[("my.own", SET, Some("hidden")), ("", SET, Some("hidden"))]), expect(OK));
    assert_eq!(cluster.alter(BROKER, "", &[("my.own", SET, Some("hidden"))]), expect(OK));
    let look = |cluster: &mut Cluster, name: &str, key: &str| {
        let configs = cluster.described(BROKER, name);
        assert!(!format!("{configs:?}").contains("hidden"));
        let found = configs.into_iter().find(|config| config.name == key)?;
        let sources: Vec<i8> = found.synonyms.iter().map(|synonym| synonym.source).collect();
        assert!(found.read_only && found.documentation.is_none());
        Some((found.value.map(String::from), found.config_source, found.is_sensitive, found.config_type, sources))
    };
    for round in 0..2 {
        assert_eq!(look(&mut cluster, "1", "my.own"), Some((None, 2, true, 0, vec![2, 3, 4])), "round {round}");
        assert_eq!(look(&mut cluster, "", "my.own"), Some((None, 3, true, 0, vec![3])));
        assert_eq!(look(&mut cluster, "1", ""), Some((None, 2, true, 0, vec![2])));
        assert_eq!(look(&mut cluster, "1", "my.static"), Some((None, 4, true, 0, vec![4])));
        let of_listener = look(&mut cluster, "1", "listener.name.out.max.connections");
        assert_eq!(of_listener, Some((Some("7".to_owned()), 4, false, 3, vec![4, 5])), "like the key it is based on");
        cluster.restart(2);
    }
    assert_eq!(cluster.alter(BROKER, "1", &[("my.own", DELETE, None), ("no.such", DELETE, None)]), expect(OK));
    assert_eq!(look(&mut cluster, "1", "my.own").map(|found| found.1), Some(3));
    assert_eq!(look(&mut cluster, "1", "no.such"), None);
}

#[test]
fn a_set_value_of_a_secret_is_never_shown() {
    let mut cluster = Cluster::started(1, &[("ssl.keystore.password", "hunter2")]);
    let configs = cluster.described(BROKER, "1");
    let secret = configs.iter().find(|config| config.name == "ssl.keystore.password").unwrap();
    assert_eq!((secret.value.as_deref(), secret.config_source, secret.is_sensitive), (None, 4, true));
    assert!(secret.synonyms.iter().all(|synonym| synonym.value.is_none()));
    assert!(!format!("{configs:?}").contains("hunter2"));
}

#[test]
fn brokers_are_unregistered_when_they_are_gone() {
    let mut cluster = Cluster::started(2, &[]);
    for (broker_id, code) in [(9, ErrorCode::BrokerIdNotRegistered), (1, ErrorCode::InvalidRequest)] {
        let reply = cluster.world.call(cluster.conn, 0, &UnregisterBrokerRequest { broker_id });
        assert_eq!(reply.error_code, code.code());
    }
}
