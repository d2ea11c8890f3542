//! Whole configurations: what starts, what stops, and what the operator is told.

#[path = "../../tests/broker/stock_properties.rs"]
mod stock;

use super::*;

pub(super) fn args(overrides: &[&str]) -> StartArgs {
    StartArgs { overrides: overrides.iter().map(|text| (*text).to_owned()).collect(), ..StartArgs::default() }
}

fn file(text: &str) -> Result<Config, ConfigError> {
    Config::from_parts(&args(&[]), Some((Path::new("server.properties"), text.as_bytes())))
}

fn error(text: &str) -> String {
    file(text).expect_err(text).to_string()
}

fn notices_for(config: &Config, key: &str) -> Vec<(Level, String)> {
    let of_key = config.notices.iter().filter(|notice| notice.key == key);
    of_key.map(|notice| (notice.level, notice.to_string())).collect()
}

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
fn nothing_said_is_loopback_and_a_folder_here() {
    let config = Config::from_parts(&args(&[]), None).expect("defaults");
    assert_eq!(config.listeners[0].bind, "127.0.0.1:9092".parse::<std::net::SocketAddr>().expect("address"));
    assert_eq!(config.data_dirs, [PathBuf::from("ringlog-data")]);
    assert_eq!((config.node_id, config.notices.len()), (None, 0));
    assert_eq!(config.idle_ms, Some(600_000));
}

#[test]
fn a_first_consumer_waits_for_company_only_where_a_file_was_written() {
    const KEY: &str = "group.initial.rebalance.delay.ms";
    let delay = |config: Config| config.statics.get(KEY).cloned();
    assert_eq!(delay(Config::from_parts(&args(&[]), None).expect("defaults")).as_deref(), Some("0"));
    assert_eq!(delay(file("num.partitions=1").expect("a start")), None, "Kafka's default, 3 s");
    assert_eq!(delay(file(&format!("{KEY}=7")).expect("a start")).as_deref(), Some("7"));
    let chosen = Config::from_parts(&args(&[&format!("{KEY}=9")]), None).expect("a start");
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
    let config = Config::from_parts(&start, Some(file)).expect("all fine");
    assert_eq!(config.statics["num.partitions"], "3");
    assert_eq!(config.data_dirs, [PathBuf::from("/c,d")]);
    assert_eq!(config.listeners[0].bind, "127.0.0.1:0".parse::<std::net::SocketAddr>().expect("address"));
    assert_eq!(config.node_id, Some(7));
    let two = Config::from_parts(&args(&[]), Some(file)).expect("all fine");
    assert_eq!(two.data_dirs, [PathBuf::from("/a"), PathBuf::from("/b")]);
}

#[test]
fn an_override_is_stronger_than_another_name_in_the_file() {
    let file = (Path::new("f"), b"log.dirs=/a\nlog.retention.ms=5\nbroker.id=7\nnode.id=7".as_slice());
    let start = args(&["log.dir=/x", "log.retention.hours=24", "broker.id=8"]);
    let config = Config::from_parts(&start, Some(file)).expect("all fine");
    assert_eq!((config.data_dirs, config.node_id), (vec![PathBuf::from("/x")], Some(8)));
    assert_eq!(config.statics.get("log.retention.ms"), None);
    let both = Config::from_parts(&args(&["log.dir=/x", "log.dirs=/y"]), Some(file)).expect("all fine");
    assert_eq!(both.data_dirs, [PathBuf::from("/y")]);
    let off = Config::from_parts(&args(&["log.cleaner.enable=false"]), None).expect("a start");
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
fn what_would_remove_protection_or_data_is_refused() {
    for text in [
        "authorizer.class.name=org.example.A",
        "principal.builder.class=org.example.P",
        "remote.log.storage.system.enable=true",
        "create.topic.policy.class.name=org.example.P",
    ] {
        assert!(matches!(file(text), Err(ConfigError::Refused { .. })), "{text}");
    }
}

#[test]
fn protection_that_lacks_something_stops_the_start() {
    for (text, message) in [
        ("listeners=SSL://127.0.0.1:9092", "ssl.keystore.location is not set"),
        ("listeners=SASL_SSL://127.0.0.1:9092", "sasl.enabled.mechanisms"),
        ("listeners=IN://127.0.0.1:9092\nlistener.security.protocol.map=IN:SASL_PLAINTEXT", "sasl.enabled.mechanisms"),
        ("listeners=PLAINTEXT://:9092,SSL://:9093\nssl.keystore.location=/k", "ssl.keystore.location=/k"),
        ("ssl.keystore.location=/k\nlistener.security.protocol.map=PLAINTEXT:SSL", "ssl.keystore.location=/k"),
        ("listeners=SSL://:9093\nlistener.name.sssl.ssl.client.auth=required", "no listener is called sssl"),
        ("listeners=SSL://:9093\nauthoriser.class.name=a.B", "did you mean authorizer.class.name?"),
        ("listeners=SSL://:9093\nssl.keystore.pasword=hunter2", "pasword=(secret) is refused"),
        ("listeners=SSL://:9093\nssl.keystore.pasword=hunter2", "did you mean ssl.keystore.password?"),
        ("listeners=SSL://:9093\nssl.keystore.password=${file:/a:b}", "`file` is not in config.providers"),
    ] {
        assert!(error(text).contains(message), "{text}: {}", error(text));
    }
}

#[test]
fn no_message_has_a_secret() {
    for key in ["ssl.keystore.key", "listener.name.in.ssl.keystore.key", "listener.name.in.plain.sasl.jaas.config"] {
        let protocol = if key.contains("jaas") { "SASL_PLAINTEXT" } else { "SSL" };
        let listener = format!("listeners=IN://:9092\nlistener.security.protocol.map=IN:{protocol}");
        let message = error(&format!("{listener}\nsasl.enabled.mechanisms=PLAIN\n{key}=hunter2"));
        assert!(message.contains(&format!("{key}=(secret)")) && !message.contains("hunter2"), "{message}");
    }
}

#[test]
fn what_is_left_over_of_protected_listeners_has_no_effect() {
    for key in [
        "ssl.keystore.location",
        "ssl.client.auth",
        "sasl.enabled.mechanisms",
        "sasl.mechanism.inter.broker.protocol",
        "listener.name.in.plain.sasl.jaas.config",
        "listener.name.in.ssl.keystore.location",
    ] {
        let value = if key == "ssl.client.auth" { "required" } else { "PLAIN" };
        for listeners in ["PLAINTEXT://:9092", "PLAINTEXT://:9092,C://:9093\ncontroller.listener.names=C"] {
            let config = file(&format!("{key}={value}\nlisteners={listeners}")).expect(key);
            let [(Level::WithoutEffect, text)] = &notices_for(&config, key)[..] else {
                panic!("{key}: {:?}", config.notices)
            };
            assert!(text.contains("every listener is plaintext"), "{text}");
        }
    }
}

#[test]
fn one_warning_names_the_protection_that_plaintext_listeners_lack() {
    const CLOSED: &str = "listeners=PLAINTEXT://127.0.0.1:9092";
    let text =
        "ssl.client.auth=required\nssl.keystore.location=a\nssl.keystore.password=b\nsasl.enabled.mechanisms=PLAIN";
    let [(_, message)] = &warned(&format!("{CLOSED}\n{text}"))[..] else { panic!("one warning") };
    assert!(message.ends_with("despite sasl.enabled.mechanisms, ssl.client.auth, ssl.keystore.location"), "{message}");
    assert_eq!(warned(&format!("{CLOSED}\nlistener.name.plaintext.ssl.client.auth=none\nssl.keystore.type=PEM")), []);
}

#[test]
fn listen_takes_an_address_with_or_without_its_name() {
    let listen = |address: &str| {
        let start = StartArgs { listen: Some(address.to_owned()), ..StartArgs::default() };
        Config::from_parts(&start, None)
    };
    for address in ["127.0.0.1:9099", "PLAINTEXT://127.0.0.1:9099"] {
        let config = listen(address).expect(address);
        assert_eq!(config.listeners[0].bind, "127.0.0.1:9099".parse::<std::net::SocketAddr>().expect("address"));
    }
    for address in ["9099", "127.0.0.1", "SSL://127.0.0.1:9099", ""] {
        let error = listen(address).expect_err(address).to_string();
        assert!(error.contains("is not HOST:PORT, as in --listen 127.0.0.1:9092"), "{error}");
    }
}

#[test]
fn notices() {
    let config =
        file("zookeeper.connect=z:2181\nnum.partition=3\nnum.io.threads=4\nnum.partitions=1\nnum.partitions=2")
            .expect("a start");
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
    let message = Config::load(&start).expect_err("it is a folder").to_string();
    assert!(message.contains("name the file in it, e.g. /server.properties"), "{message}");
}

/// Where the first listener is bound, and what clients are told of it.
fn served(text: &str) -> (String, Option<(String, u16)>) {
    let config = file(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    (config.listeners[0].bind.to_string(), config.listeners[0].advertised.clone())
}

#[test]
fn listeners_mean_what_they_mean_in_kafka() {
    for (text, bind, reported) in [
        ("broker.id=1", "[::]:9092", None),
        ("listeners=", "[::]:9092", None),
        ("listeners=PLAINTEXT://:9093", "[::]:9093", None),
        ("listeners=PLAINTEXT://0.0.0.0:9092", "[::]:9092", None),
        ("listeners=PLAINTEXT://127.0.0.1:9092", "127.0.0.1:9092", None),
        ("listeners=PLAINTEXT://localhost:9092", "127.0.0.1:9092", Some(("localhost", 9092))),
        ("listeners=PLAINTEXT://:1\nadvertised.listeners=PLAINTEXT://k:2", "[::]:1", Some(("k", 2))),
        ("listeners=PLAINTEXT://:1\nadvertised.listeners=PLAINTEXT://:2", "[::]:1", Some(("", 2))),
        ("host.name=127.0.0.1\nport=9093", "127.0.0.1:9093", None),
        ("port=9093\nadvertised.host.name=k", "[::]:9093", Some(("k", 9093))),
        ("advertised.host.name=k\nadvertised.port=2", "[::]:9092", Some(("k", 2))),
        ("host.name=127.0.0.1\nlisteners=PLAINTEXT://:1\nport=2", "[::]:1", None),
        ("advertised.host.name=a\nadvertised.listeners=PLAINTEXT://b:2", "[::]:9092", Some(("b", 2))),
    ] {
        let reported = reported.map(|(host, port): (&str, u16)| (host.to_owned(), port));
        assert_eq!(served(text), (bind.to_owned(), reported), "{text}");
    }
    let start = StartArgs { listen: Some("0.0.0.0:1".to_owned()), ..StartArgs::default() };
    let config =
        Config::from_parts(&start, Some((Path::new("f"), b"host.name=a\nadvertised.port=2"))).expect("a start");
    assert_eq!(
        (config.listeners[0].bind.to_string(), &config.listeners[0].advertised),
        ("0.0.0.0:1".to_owned(), &None)
    );
}

/// The texts of all warnings, by key.
fn warned(text: &str) -> Vec<(String, String)> {
    let notices = file(text).unwrap_or_else(|error| panic!("{text}: {error}")).notices;
    let warnings = notices.into_iter().filter(|notice| notice.level == Level::Warning);
    warnings.map(|notice| (notice.key, notice.text)).collect()
}

#[test]
fn one_warning_says_who_can_connect_and_what_closes_it() {
    const CLOSED: &str = "listeners=PLAINTEXT://127.0.0.1:9092";
    for (text, parts) in [
        ("broker.id=1", &[("listeners", "all addresses are served"), ("listeners", CLOSED)][..]),
        ("listeners=PLAINTEXT://:9092", &[("listeners", CLOSED)]),
        (CLOSED, &[]),
        (
            "listeners=PLAINTEXT://127.0.0.1:9092\nadvertised.listeners=PLAINTEXT://kafka1.example.com:9092",
            &[(
                "advertised.listeners",
                "the advertised host is kafka1.example.com, but PLAINTEXT serves this machine only",
            )],
        ),
        ("listeners=PLAINTEXT://127.0.0.1:9092\nadvertised.listeners=PLAINTEXT://localhost:1", &[]),
    ] {
        let warned = warned(text);
        assert_eq!(warned.len(), parts.len().min(1), "{text}: {warned:?}");
        for (key, part) in parts {
            assert!(warned[0].0 == *key && warned[0].1.contains(part), "{text}: {warned:?} lacks {part}");
        }
    }
}

#[test]
fn a_node_that_is_alone_says_what_its_file_takes_for_granted() {
    const ALONE: &str = "a single-node cluster";
    for (text, key, part) in [
        (
            "broker.id=2\nzookeeper.connect=a:1",
            "zookeeper.connect",
            "\nlisteners=PLAINTEXT://127.0.0.1:1,CONTROLLER://:9093",
        ),
        ("zookeeper.connect=a:1,b:1,c:1/kafka", "zookeeper.connect", ALONE),
        ("process.roles=broker", "process.roles", ALONE),
        ("default.replication.factor=3", "default.replication.factor", "set it to 1"),
        ("min.insync.replicas=2", "min.insync.replicas", "are not replicated"),
    ] {
        let text = format!("listeners=PLAINTEXT://127.0.0.1:1\n{text}");
        let [(got, message)] = &warned(&text)[..] else { panic!("{text}: {:?}", warned(&text)) };
        assert!(got == key && message.contains(part), "{text}: {message}");
    }
    let single = "controller.quorum.voters=1@a:1\nzookeeper.connect=a:1/kafka\nprocess.roles=broker,controller";
    assert_eq!(warned(&format!("listeners=PLAINTEXT://127.0.0.1:1\n{single}")), []);
}

#[test]
fn a_limit_for_a_host_counts_for_its_addresses() {
    let config = file("max.connections.per.ip.overrides=localhost:100,10.0.0.1:200").expect("Kafka's own example");
    let of = |ip: [u8; 4]| config.connections_per_ip_overrides.get(&IpAddr::from(ip)).copied();
    assert_eq!((of([127, 0, 0, 1]), of([10, 0, 0, 1])), (Some(100), Some(200)));
    let warned = warned("listeners=PLAINTEXT://127.0.0.1:1\nmax.connections.per.ip.overrides=no..host:1");
    assert!(warned.len() == 1 && warned[0].1.contains("cannot be resolved"), "{warned:?}");
}

/// A combined node 1, but for its quorum.
const NODE: &str = "node.id=1\ncontroller.listener.names=C\nlisteners=PLAINTEXT://127.0.0.1:1,C://127.0.0.1:2\n";

#[test]
fn a_file_that_names_other_controllers_is_that_of_a_member() {
    for (text, is_member) in [
        ("controller.quorum.voters=1@a:2", false),
        ("controller.quorum.bootstrap.servers=localhost:2", false),
        ("controller.quorum.bootstrap.servers=localhost:3", true),
        ("controller.quorum.bootstrap.servers=127.0.0.2:2", true),
        ("controller.quorum.bootstrap.servers=a:2, [::1]:2", true),
        ("controller.quorum.voters=1@a:2,2@b:2", true),
        ("controller.quorum.voters=1@a:2\nprocess.roles=controller", true),
        ("controller.quorum.voters=2@a:2\nprocess.roles=broker", true),
    ] {
        assert_eq!(file(&format!("{NODE}{text}")).expect(text).cluster.is_some(), is_member, "{text}");
    }
}

#[test]
fn what_a_member_cannot_do_without_is_named() {
    for (text, part) in [
        ("controller.quorum.voters=1@a:2,1@b:2", "each id once"),
        ("controller.quorum.voters=a:2,b:2", "ID@HOST:PORT"),
        ("controller.quorum.voters=2@a:2,3@b:2", "set process.roles=broker"),
        ("controller.listener.names=", "has no controller.listener.names"),
        ("listeners=PLAINTEXT://127.0.0.1:1", "add C://:9093"),
        ("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:SSL", "ssl.keystore.location is not set"),
        ("inter.broker.listener.name=INTERNAL", "set inter.broker.listener.name=PLAINTEXT"),
        ("core.endpoints=true", "need a single-node cluster"),
    ] {
        let message = file(&format!("{NODE}controller.quorum.voters=1@a:2,2@b:2\n{text}")).expect_err(text).to_string();
        assert!(message.contains(part), "{text}: {message}");
    }
}

#[test]
fn a_folder_that_was_served_alone_stays_alone() {
    let data = tempfile::tempdir().expect("a folder");
    std::fs::create_dir_all(data.path().join(crate::metadata_log::released::HOME)).expect("it is ours");
    let text = format!("{NODE}controller.quorum.voters=1@a:2,2@b:2\nlog.dirs={}", data.path().display());
    assert_eq!(file(&text).expect("as released").cluster, None);
    assert!(
        warned(&text).iter().any(|(_, message)| message.contains("single-node cluster, and this node remains one"))
    );
}

/// A file with a key and a certificate, and the settings that name it as keystore and truststore.
fn stores() -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    let pem = dir.path().join("node.pem");
    std::fs::write(&pem, security::tls::self_signed(&["localhost".to_owned()]).expect("a name")).expect("writable");
    (dir, format!("ssl.keystore.location={0}\nssl.truststore.location={0}\n", pem.display()))
}

#[test]
fn metrics_and_console_enforce_client_authentication() {
    use security::listener::Certificates::{None as NotAsked, Required};
    const PORTS: &str = "metrics.listener=https://127.0.0.1:0\nadmin.listener=https://127.0.0.1:0\n";
    let (_dir, stores) = stores();
    for (text, expect) in [
        ("", [NotAsked, NotAsked]),
        ("listener.name.metrics.ssl.client.auth=required", [Required, NotAsked]),
        ("listener.name.admin.ssl.client.auth=required", [NotAsked, Required]),
        ("ssl.client.auth=required\nlistener.name.metrics.ssl.client.auth=none", [NotAsked, Required]),
    ] {
        let config = file(&format!("{PORTS}{stores}{text}")).expect(text);
        assert_eq!(Vec::from_iter(config.security.certified.iter().map(|it| it.certificates)), expect, "{text}");
    }
    assert!(error("listener.name.metrics.ssl.client.auth=required").contains("metrics.listener has no TLS"));
}

#[test]
fn oauth_keys_take_the_mechanisms_prefix() {
    const OWN: &str = "listener.name.s.oauthbearer.sasl.oauthbearer";
    let text = format!(
        "listeners=S://127.0.0.1:1\nlistener.security.protocol.map=S:SASL_PLAINTEXT\nsasl.enabled.mechanisms=OAUTHBEARER\n\
         sasl.oauthbearer.jwks.endpoint.url=nonsense\n{OWN}.jwks.endpoint.url=file:/keys\n{OWN}.expected.audience=kafka\n\
         {OWN}.expected.issuer=idp\nlistener.name.s.oauthbearer.sasl.login.read.timeout.ms=5"
    );
    let warned = warned(&text);
    assert!(warned.iter().all(|(_, message)| !message.contains("issued for other services")), "{warned:?}");
    let message = error(&format!("{text}\n{OWN}.jwks.endpoint.url=nonsense"));
    assert!(message.contains(&format!("{OWN}.jwks.endpoint.url=nonsense")), "{message}");
    assert!(matches!(file(&format!("{text}\n{OWN}.expected.isuer=idp")), Err(ConfigError::Refused { .. })));
}

#[test]
fn a_setting_in_a_form_without_effect_is_reported() {
    let (_dir, stores) = stores();
    let base = format!(
        "listeners=PLAINTEXT://127.0.0.1:1,SASL_SSL://127.0.0.1:2\nsasl.enabled.mechanisms=SCRAM-SHA-512\n{stores}"
    );
    for (setting, why) in [
        ("listener.name.plaintext.ssl.client.auth=required", Some("PLAINTEXT has no TLS")),
        ("listener.name.plaintext.sasl.enabled.mechanisms=PLAIN", Some("PLAINTEXT has no SASL")),
        ("listener.name.sasl_ssl.scram.connections.max.reauth.ms=5", Some("scram is not a supported SASL mechanism")),
        ("listener.name.sasl_ssl.sasl.server.max.receive.size=5", Some("without a listener's prefix")),
        ("listener.name.sasl_ssl.sasl.jaas.config=x", Some("NAME.MECHANISM.sasl.jaas.config")),
        ("sasl.jaas.config=x", Some("NAME.MECHANISM.sasl.jaas.config")),
        ("listener.name.other.max.connections=5", Some("no broker listener OTHER")),
        ("listener.name.sasl_ssl.plain.connections.max.reauth.ms=5", Some("not in sasl.enabled.mechanisms")),
        ("listener.name.metrics.sasl.enabled.mechanisms=PLAIN", Some("METRICS reads only ssl.*")),
        ("listener.name.admin.ssl.enabled.protocols=TLSv1.3", Some("only with https://")),
        ("allow.everyone.if.no.acl.found=false", Some("every client has full access")),
        ("super.users=User:admin", Some("every client has full access")),
        ("log.roll.ms=0", Some("the default applies")),
        ("log.flush.interval.ms=-1", Some("the default applies")),
        ("sasl.server.max.receive.size=-1", Some("the default applies")),
        ("group.coordinator.rebalance.protocols=consumer", Some("cannot be disabled")),
        ("group.coordinator.rebalance.protocols=classic,share", Some("share.version")),
        ("log.dirs=/a,/b\ncordoned.log.dirs=/a,/c", Some("/c is not in log.dirs")),
        ("log.dirs=/a,/b\ncordoned.log.dirs=/b/", None),
        ("log.retention.ms=-2", None),
        ("ssl.cipher.suites=TLS_AES_256_GCM_SHA384", None),
        ("region.role=follower", Some("`ringlog region`")),
        ("listener.name.sasl_ssl.ssl.client.auth=required", None),
        ("listener.name.sasl_ssl.scram-sha-512.connections.max.reauth.ms=5", None),
        ("listener.name.plaintext.max.connections=5", None),
    ] {
        let warned = warned(&format!("{base}{setting}"));
        assert_eq!(warned.len(), usize::from(why.is_some()), "{setting}: {warned:?}");
        assert!(why.is_none_or(|why| warned[0].1.contains(why)), "{setting}: {warned:?}");
    }
}

/// A node of a cluster, without `listener.security.protocol.map`.
const MEMBER: &str = "node.id=1\ncontroller.quorum.voters=1@localhost:2,2@localhost:3\ncontroller.listener.names=C\n\
                      listeners=IN://localhost:1,C://localhost:2\ninter.broker.listener.name=IN\n";

#[test]
fn a_controller_has_every_listener_of_its_names() {
    let node = "node.id=1\ncontroller.quorum.voters=1@localhost:2,2@localhost:4\n\
                listeners=PLAINTEXT://127.0.0.1:1,C://:2,D://:3\ncontroller.listener.names=";
    let config = file(&format!("{node}C,d")).expect("both are in listeners");
    let additional = ControllerListener::additional(&config.statics);
    let additional = Vec::from_iter(additional.map(|(name, it)| (name, it.advertised.to_string())));
    assert_eq!(additional, [("D", "localhost:3".to_owned())]);
    assert!(config.security.listeners.contains_key("D"));

    let error = file(&format!("{node}D,C")).expect_err("the voters have the ports of C").to_string();
    assert!(error.contains("must list the addresses of D"), "{error}");
}

#[test]
fn a_setting_without_effect_on_this_node_is_reported() {
    const HTTPS: &str = "ssl.endpoint.identification.algorithm=https";
    let (_dir, stores) = stores();
    let tls = &*format!("{MEMBER}{stores}listener.security.protocol.map=IN:SSL");
    let quic = &*format!("{MEMBER}{stores}listener.security.protocol.map=IN:PLAINTEXT\ninter.broker.transport=quic");
    let mixed = &*format!("{tls}\ninter.broker.transport=quic");
    let sasl = "listeners=SASL_PLAINTEXT://127.0.0.1:1\nsasl.enabled.mechanisms=SCRAM-SHA-512";
    let tls_to_controllers = &*format!(
        "{MEMBER}{stores}listener.security.protocol.map=IN:PLAINTEXT,C:SSL\nprocess.roles=broker\nnode.id=3\n\
         listeners=IN://localhost:1"
    );
    for (node, setting, why) in [
        (quic, HTTPS, None),
        (quic, &format!("listener.name.c.{HTTPS}"), None),
        (tls, HTTPS, None),
        (quic, "ssl.endpoint.identification.algorithm=", None),
        (quic, "ssl.cipher.suites=TLS_AES_256_GCM_SHA384", None),
        (quic, "ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", Some("no effect over QUIC")),
        (quic, "ssl.enabled.protocols=TLSv1.2", Some("no effect over QUIC")),
        (quic, "ssl.enabled.protocols=TLSv1.3", None),
        (mixed, "listener.name.c.ssl.client.auth=required", Some("C has no TLS")),
        (tls, "sasl.enabled.mechanisms=PLAIN", Some("no listener has SASL")),
        (tls, "controller.listener.names=C,D", Some("D is not")),
        (tls, "replica.selector.class=my.Selector", Some("no class is loaded")),
        (tls, "broker.heartbeat.interval.ms=2000", Some("at most 250 ms")),
        (tls, "replica.lag.time.max.ms=-1", Some("the default applies")),
        (tls, "replica.lag.time.max.ms=5000", None),
        (sasl, "replica.lag.time.max.ms=5000", Some("single-node")),
        (sasl, "offsets.topic.replication.factor=3", Some("single-node")),
        (sasl, "ssl.client.auth=required", Some("no listener has TLS")),
        (sasl, "sasl.oauthbearer.expected.issuer=idp", Some("no listener enables OAUTHBEARER")),
        (sasl, "listener.name.sasl_plaintext.sasl.oauthbearer.expected.issuer=idp", Some("does not enable")),
        (sasl, "security.inter.broker.protocol=SSL", Some("single-node")),
        (sasl, "sasl.mechanism.inter.broker.protocol=PLAIN", Some("single-node")),
        (sasl, "listener.name.typo.connections.max.reauth.ms=5", Some("no listener TYPO")),
        (&format!("{tls},OUT:SSL"), "listener.name.out.ssl.client.auth=required", Some("no listener OUT")),
        (tls, "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/", Some("no listener requests client certificates")),
        (&format!("{tls}\nssl.client.auth=requested"), "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/", None),
        (tls, "ssl.client.auth=required", None),
        (tls_to_controllers, "ssl.client.auth=required", Some("no listener has TLS")),
        (tls_to_controllers, "listener.name.c.ssl.client.auth=required", Some("only connects to C")),
        (tls_to_controllers, "ssl.enabled.protocols=TLSv1.3", None),
        ("listeners=PLAINTEXT://127.0.0.1:1", "broker.rack=${env:RACK}", Some("taken literally")),
        (sasl, "log.local.retention.ms=5", Some("tiered storage")),
    ] {
        let config = file(&format!("{node}\n{setting}")).expect(setting);
        let reported = notices_for(&config, setting.split('=').next().unwrap_or_default());
        assert!(
            why.map_or(reported.is_empty(), |why| reported.iter().any(|it| it.1.contains(why))),
            "{setting}: {reported:?}"
        );
    }
}

#[test]
fn replication_has_the_requested_protection_or_is_refused() {
    let (_dir, stores) = stores();
    for (actual, requested, is_refused) in
        [("PLAINTEXT", "SSL", true), ("SSL", "SASL_SSL", true), ("SSL", "SSL", false), ("SSL", "PLAINTEXT", false)]
    {
        let text = format!(
            "{MEMBER}{stores}listener.security.protocol.map=IN:{actual}\nsecurity.inter.broker.protocol={requested}"
        );
        let refusal = file(&text).err().map(|error| error.to_string().contains("would replicate over"));
        assert_eq!(refusal, is_refused.then_some(true), "{actual} for {requested}");
    }
}

#[test]
fn the_placeholder_of_an_unlisted_provider_does_not_become_a_password() {
    let text = "listeners=SASL_PLAINTEXT://127.0.0.1:1\nsasl.enabled.mechanisms=PLAIN\n\
                config.providers.secrets.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
                listener.name.sasl_plaintext.plain.sasl.jaas.config=\
                org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"${secrets:/f:admin}\";";
    assert!(error(text).contains("`secrets` is not in config.providers"));
}

/// The table's claim that a key has an effect needs code that reads it; any other key is reported or refused at the start.
#[test]
fn every_key_is_read_or_reported() {
    use table::Fate;
    /// Read under a name that is put together, with the part that stands in the code.
    const COMPOSED: [(&str, &str); 3] = [
        ("sasl.oauthbearer.jwks.endpoint.", "\"sasl.oauthbearer.jwks.endpoint.{key}\""),
        ("quota.window.", "window_ms(\"quota\")"),
        ("controller.quota.window.", "window_ms(\"controller.quota\")"),
    ];
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut pending = Vec::from(
        [
            "kafka/broker/src",
            "kafka/balancer/src",
            "node/src",
            "kafka/node-storage/src",
            "kafka/security/src",
            "kafka/protocol/src",
        ]
        .map(|dir| root.join(dir)),
    );
    let mut code = String::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() && !path.ends_with("config/broker") && !path.ends_with("testing") {
            pending.extend(std::fs::read_dir(path).expect("a directory").map(|entry| entry.expect("readable").path()));
        } else if path.is_file()
            && !path.to_string_lossy().ends_with("tests.rs")
            && !path.ends_with("images.rs")
            && !path.ends_with("ineffective.rs")
        {
            let text = std::fs::read_to_string(path).unwrap_or_default();
            code += text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        }
    }

    for key in table::keys() {
        let set = |value: &str| file(&format!("listeners=PLAINTEXT://127.0.0.1:1\n{}={value}", key.name));
        match key.fate {
            Fate::Used => {
                let is_composed =
                    COMPOSED.iter().any(|(prefix, part)| key.name.starts_with(prefix) && code.contains(part));
                let is_read =
                    code.contains(&format!("\"{}\"", key.name)) || is_composed || key.name == PER_IP_OVERRIDES;
                assert!(is_read, "no code reads {}: implement it, or list it as unused with the reason", key.name);
            }
            Fate::Notice(_) => {
                let config = key
                    .default
                    .into_iter()
                    .filter(|it| !it.is_empty())
                    .chain(["1", "true"])
                    .find_map(|it| set(it).ok());
                assert_eq!(notices_for(&config.expect(key.name), key.name).len(), 1, "{}", key.name);
            }
            Fate::BuiltIn(_) | Fate::Refused(_) => {
                let is_reported = |config: Config| !notices_for(&config, key.name).is_empty();
                let others = ["a.B", "7", "true", "false"].into_iter().filter(|it| Some(*it) != key.default);
                assert!(others.filter_map(|it| set(it).ok()).all(is_reported), "{}", key.name);
            }
        }
    }
}
