//! The sources of settings and their precedence, invalid values, and notices.

use super::*;

#[test]
fn kafkas_stock_file_starts_unchanged() {
    let config = file(&[stock::KRAFT, stock::KRAFT_4].concat()).expect("it is Kafka's own");
    let [listener] = &config.listeners[..] else { panic!("one listener: {:?}", config.listeners) };
    assert_eq!(listener.name, "PLAINTEXT");
    assert_eq!(listener.bind, "[::]:9092".parse::<std::net::SocketAddr>().expect("address"));
    assert_eq!(listener.advertised, Some(("localhost".to_owned(), 9092)));
    assert_eq!(config.data_dirs, [PathBuf::from("/tmp/kraft-combined-logs")]);
    assert_eq!(config.node_id, Some(1));
    assert_eq!(config.statics["offsets.topic.replication.factor"], "1");
    let warnings = config.notices.iter().filter(|notice| notice.level == Level::Warning);
    assert_eq!(warnings.count(), 1, "plaintext beyond loopback, and nothing else: {:#?}", config.notices);
    assert_eq!(notices_for(&config, "num.io.threads").len(), 1);
}

#[test]
fn the_defaults_are_loopback_and_a_local_directory() {
    let config = Config::from_parts(&args(&[]), None).expect("defaults");
    assert_eq!(config.listeners[0].bind, "127.0.0.1:9092".parse::<std::net::SocketAddr>().expect("address"));
    assert_eq!(config.data_dirs, [PathBuf::from("ringlog-data")]);
    assert_eq!((config.node_id, config.notices.len()), (None, 0));
    assert_eq!(config.idle_ms, Some(600_000));
}

#[test]
fn the_initial_rebalance_delay_is_zero_only_without_a_file() {
    const KEY: &str = "group.initial.rebalance.delay.ms";
    let delay = |config: Config| config.statics.get(KEY).cloned();
    assert_eq!(delay(Config::from_parts(&args(&[]), None).expect("defaults")).as_deref(), Some("0"));
    assert_eq!(delay(file("num.partitions=1").expect("valid settings")), None, "Kafka's default, 3 s");
    assert_eq!(delay(file(&format!("{KEY}=7")).expect("valid settings")).as_deref(), Some("7"));
    let chosen = Config::from_parts(&args(&[&format!("{KEY}=9")]), None).expect("valid settings");
    assert_eq!(delay(chosen).as_deref(), Some("9"), "what was asked for counts");
}

#[test]
fn flags_then_overrides_then_the_file() {
    let file = (Path::new("f"), b"num.partitions=2\nlog.dirs=/a,/b\nlisteners=PLAINTEXT://:1\nnode.id=7".as_slice());
    let start = StartArgs {
        listen: Some("127.0.0.1:0".to_owned()),
        data_dir: Some(PathBuf::from("/c,d")),
        ..args(&["num.partitions=3", "log.dirs=/x"])
    };
    let config = Config::from_parts(&start, Some(file)).expect("valid settings");
    assert_eq!(config.statics["num.partitions"], "3");
    assert_eq!(config.data_dirs, [PathBuf::from("/c,d")]);
    assert_eq!(config.listeners[0].bind, "127.0.0.1:0".parse::<std::net::SocketAddr>().expect("address"));
    assert_eq!(config.node_id, Some(7));
    let two = Config::from_parts(&args(&[]), Some(file)).expect("valid settings");
    assert_eq!(two.data_dirs, [PathBuf::from("/a"), PathBuf::from("/b")]);
}

#[test]
fn an_override_replaces_a_synonym_in_the_file() {
    let file = (Path::new("f"), b"log.dirs=/a\nlog.retention.ms=5\nbroker.id=7\nnode.id=7".as_slice());
    let start = args(&["log.dir=/x", "log.retention.hours=24", "broker.id=8"]);
    let config = Config::from_parts(&start, Some(file)).expect("valid settings");
    assert_eq!((config.data_dirs, config.node_id), (vec![PathBuf::from("/x")], Some(8)));
    assert_eq!(config.statics.get("log.retention.ms"), None);
    let both = Config::from_parts(&args(&["log.dir=/x", "log.dirs=/y"]), Some(file)).expect("valid settings");
    assert_eq!(both.data_dirs, [PathBuf::from("/y")]);
    let off = Config::from_parts(&args(&["log.cleaner.enable=false"]), None).expect("valid settings");
    assert!(matches!(&notices_for(&off, "log.cleaner.enable")[..], [(Level::Warning, text)] if text.contains("grow")));
}

#[test]
fn a_bad_value_names_file_line_key_value_and_what_is_expected() {
    for (text, parts) in [
        (
            "#\nnum.partitions=zero",
            &["server.properties:2: num.partitions: expected a whole number from 1 to 2147483647, got `zero`"][..],
        ),
        ("num.partitions=0", &["server.properties:1: ", "from 1 to 2147483647, got `0`"]),
        ("log.retention.hours=two", &["expected a whole number from -2147483648 to 2147483647, got `two`"]),
        ("log.retention.ms=", &["expected a whole number from -9223372036854775808 to 9223372036854775807, got ``"]),
        ("log.cleaner.min.cleanable.ratio=2", &["expected a number from 0 to 1, got `2`"]),
        ("log.cleanup.policy=shred", &["expected a list with any of compact, delete, got `shred`"]),
        ("auto.create.topics.enable=yes", &["true or false"]),
        ("durability=always", &["fsync, interval, none"]),
        ("listeners=nonsense", &["NAME://HOST:PORT"]),
        ("listeners=PLAINTEXT://a:b:c", &["NAME://HOST:PORT"]),
        ("listeners=PLAINTEXT://:70000", &["NAME://HOST:PORT"]),
        ("listeners=PLAINTEXT://127.0.0.1:1,PLAINTEXT://127.0.0.1:2", &["must have a different name"]),
        ("advertised.listeners=PLAINTEXT://a:1,PLAINTEXT://b:1", &["must have a different name"]),
        (
            "listeners=PLAINTEXT://:1,B://127.0.0.1:1\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,B:PLAINTEXT",
            &["different ports"],
        ),
        ("listeners=PLAINTEXT://no..host:1", &["server.properties:1", "no..host cannot be resolved"]),
        ("host.name=no..host", &["server.properties:1: host.name", "cannot be resolved"]),
        ("port=x", &["server.properties:1: port: expected a port from 0 to 65535, got `x`"]),
        ("listeners=A://127.0.0.1:1", &["A has no protocol"]),
        ("listeners=C://127.0.0.1:1\ncontroller.listener.names=C", &["a dedicated controller"]),
        ("listener.security.protocol.map=A:B", &["NAME:PROTOCOL"]),
        ("advertised.listeners=PLAINTEXT://0.0.0.0:9092", &["an unroutable address"]),
        ("advertised.host.name=0.0.0.0", &["an unroutable address"]),
        ("advertised.listeners=PLAINTEXT://[::]:9092", &["an unroutable address"]),
        ("advertised.listeners=B://b:9092", &["B is not among the listeners"]),
        ("log.dirs=/a,/a", &["each once"]),
        ("log.dirs=,", &["each once"]),
        ("node.id=1\nbroker.id=2", &["server.properties:2", "node.id is 1"]),
        ("max.connections.per.ip.overrides=here:many", &["ADDRESS:NUMBER"]),
        ("a=\\u1", &["server.properties:1", "hexadecimal"]),
        ("{\"broker.id\": 1}", &["server.properties:1", "this is JSON"]),
        ("dataDir=/tmp/zookeeper\nclientPort=2181", &["is not a broker configuration", "dataDir, clientPort"]),
    ] {
        let message = error(text);
        for part in parts {
            assert!(message.contains(part), "{text:?}: {message:?} lacks {part:?}");
        }
    }
}

#[test]
fn ignored_unknown_and_repeated_keys_are_reported() {
    let config =
        file("zookeeper.connect=z:2181\nnum.partition=3\nnum.io.threads=4\nnum.partitions=1\nnum.partitions=2")
            .expect("valid settings");
    for (key, level, part) in [
        ("zookeeper.connect", Level::WithoutEffect, "there is no ZooKeeper"),
        ("num.partition", Level::Warning, "did you mean num.partitions?"),
        ("num.io.threads", Level::WithoutEffect, "without effect"),
        ("num.partitions", Level::Warning, "already set on line 4"),
    ] {
        let [(got, text)] = &notices_for(&config, key)[..] else {
            panic!("one notice for {key}: {:#?}", config.notices)
        };
        assert_eq!(*got, level, "{text}");
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(config.statics["num.partitions"], "2", "the last one counts");
    assert_eq!(config.statics["zookeeper.connect"], "z:2181", "listed like everything in the file, as Kafka does");
    assert!(matches!(Config::from_parts(&args(&["x"]), None), Err(ConfigError::Override(_))));
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let start = StartArgs { properties: Some(PathBuf::from("/no/such/server.properties")), ..StartArgs::default() };
    let message = Config::load(&start).expect_err("it is not there").to_string();
    assert!(message.contains("/no/such/server.properties"), "{message}");
    let start = StartArgs { properties: Some(PathBuf::from("/")), ..StartArgs::default() };
    let message = Config::load(&start).expect_err("it is a directory").to_string();
    assert!(message.contains("name the file in it, e.g. /server.properties"), "{message}");
}
