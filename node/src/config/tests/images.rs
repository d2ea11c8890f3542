//! The environments of compose files for Kafka's images: each must start the broker that its author meant.

use super::*;

fn environment(text: &str) -> Environment {
    let pair = |line: &str| line.trim().split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    Environment::new(text.lines().filter_map(pair))
}

fn start(text: &str) -> Result<Config, ConfigError> {
    Config::from_sources(&args(&[]), None, &environment(text), &mut None)
}

/// Each listener as `NAME BIND`, followed by ` as HOST:PORT` if it advertises that.
fn served(config: &Config) -> Vec<String> {
    let line = |listener: &Listener| match &listener.advertised {
        Some((host, port)) => format!("{} {} as {host}:{port}", listener.name, listener.bind),
        None => format!("{} {}", listener.name, listener.bind),
    };
    config.listeners.iter().map(line).collect()
}

fn warnings(config: &Config) -> Vec<String> {
    config.notices.iter().filter(|notice| notice.level == Level::Warning).map(ToString::to_string).collect()
}

/// `apache/kafka`, one node, for other containers and for the host.
const APACHE: &str = "
    KAFKA_NODE_ID=1
    KAFKA_PROCESS_ROLES=broker,controller
    KAFKA_LISTENERS=PLAINTEXT://:19092,PLAINTEXT_HOST://:9092,CONTROLLER://:29093
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://broker:19092,PLAINTEXT_HOST://localhost:9092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@broker:29093
    KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
    KAFKA_LOG_DIRS=/tmp/kraft-combined-logs
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
    KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
    KAFKA_HEAP_OPTS=-Xmx1G
    KAFKA_LOG4J_ROOT_LOGLEVEL=WARN
    CLUSTER_ID=4L6g3nShT-eMCtK--X86sw";

/// `confluentinc/cp-kafka` with ZooKeeper, without `listeners`.
const CONFLUENT: &str = "
    KAFKA_BROKER_ID=1
    KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
    KAFKA_AUTO_CREATE_TOPICS_ENABLE=true
    KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE=false
    KAFKA_JMX_PORT=9101
    KAFKA_JMX_HOSTNAME=localhost";

/// The same image in KRaft mode, without a protocol for the controller listener.
const CONFLUENT_KRAFT: &str = "
    KAFKA_NODE_ID=1
    KAFKA_PROCESS_ROLES=broker,controller
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:29093
    KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,CONTROLLER://0.0.0.0:29093
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk";

/// `bitnami/kafka`, in a cluster of Kubernetes with a service `kafka`.
const BITNAMI: &str = "
    KAFKA_ENABLE_KRAFT=yes
    KAFKA_CFG_NODE_ID=0
    KAFKA_CFG_PROCESS_ROLES=controller,broker
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093
    KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094
    KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092,EXTERNAL://localhost:9094
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,EXTERNAL:PLAINTEXT
    KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CFG_NUM_PARTITIONS=3
    KAFKA_KRAFT_CLUSTER_ID=ciWo7IWazngRchmPES6q5A==
    ALLOW_PLAINTEXT_LISTENER=yes
    KAFKA_SERVICE_HOST=10.0.0.7
    KAFKA_SERVICE_PORT=9092
    KAFKA_SERVICE_PORT_TCP_CLIENT=9092
    KAFKA_PORT=tcp://10.0.0.7:9092
    KAFKA_PORT_9092_TCP=tcp://10.0.0.7:9092
    KAFKA_PORT_9092_TCP_PROTO=tcp
    KAFKA_PORT_9092_TCP_PORT=9092
    KAFKA_PORT_9092_TCP_ADDR=10.0.0.7";

/// `wurstmeister/kafka`, with names from before Kafka 3.0.
const WURSTMEISTER: &str = "
    KAFKA_ADVERTISED_HOST_NAME=192.168.99.100
    KAFKA_PORT=9092
    KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
    KAFKA_CREATE_TOPICS=orders:1:1";

#[test]
fn compose_files_of_kafkas_images_start_the_same_broker() {
    for (image, node, cluster, listeners, wrong) in [
        (
            APACHE,
            Some(1),
            Some("4L6g3nShT-eMCtK--X86sw"),
            &["PLAINTEXT [::]:19092 as broker:19092", "PLAINTEXT_HOST [::]:9092 as localhost:9092"][..],
            &["PLAINTEXT://127.0.0.1:19092 in KAFKA_LISTENERS closes it"][..],
        ),
        (
            CONFLUENT,
            Some(1),
            None,
            &["PLAINTEXT [::]:29092 as kafka:29092", "PLAINTEXT_HOST [::]:9092 as localhost:9092"],
            &["PLAINTEXT://127.0.0.1:29092 in KAFKA_LISTENERS closes it"],
        ),
        (
            CONFLUENT_KRAFT,
            Some(1),
            Some("MkU3OEVBNTcwNTJENDM2Qg"),
            &["PLAINTEXT [::]:9092 as localhost:9092"],
            &["PLAINTEXT://127.0.0.1:9092 in KAFKA_LISTENERS closes it"],
        ),
        (
            BITNAMI,
            Some(0),
            Some("ciWo7IWazngRchmPES6q5A"),
            &["PLAINTEXT [::]:9092 as kafka:9092", "EXTERNAL [::]:9094 as localhost:9094"],
            &["PLAINTEXT://127.0.0.1:9092 in KAFKA_CFG_LISTENERS closes it"],
        ),
        (WURSTMEISTER, None, None, &["PLAINTEXT [::]:9092 as 192.168.99.100:9092"], &["all addresses are served"]),
    ] {
        let config = start(image).unwrap_or_else(|error| panic!("{image}: {error}"));
        assert_eq!((config.node_id, config.cluster_id.as_deref()), (node, cluster), "{image}");
        assert_eq!(served(&config), listeners, "{image}");
        assert!(config.is_set_up && !config.is_retention_unknown, "{image}");
        let warnings = warnings(&config);
        assert_eq!(warnings.len(), wrong.len(), "{image}: {warnings:#?}");
        for (warning, part) in warnings.iter().zip(wrong) {
            assert!(warning.contains(part), "{image}: {warning} lacks {part}");
        }
    }
    assert_eq!(start(APACHE).expect("valid settings").data_dirs, [PathBuf::from("/tmp/kraft-combined-logs")]);
}

#[test]
fn without_listener_variables_only_loopback_is_served() {
    for text in ["KAFKA_NUM_PARTITIONS=3", "KAFKA_PORT=9093", "KAFKA_LISTENERS=\nKAFKA_ADVERTISED_LISTENERS="] {
        let config = start(text).expect("valid settings");
        assert_eq!(served(&config), ["PLAINTEXT 127.0.0.1:9092"], "{text}");
        assert_eq!(config.statics["group.initial.rebalance.delay.ms"], "0", "{text}");
        assert!(!config.is_set_up, "{text}");
    }
    assert_eq!(start("KAFKA_NUM_PARTITIONS=3").expect("valid settings").statics["num.partitions"], "3");
    assert!(!start("KAFKA_LOG_RETENTION_HOURS=1").expect("valid settings").is_retention_unknown);
}

#[test]
fn messages_name_the_variable() {
    for (text, expected) in [
        (
            "KAFKA_NUM_PARTITIONS=zero",
            "KAFKA_NUM_PARTITIONS: num.partitions: expected a whole number from 1 to 2147483647, got `zero`",
        ),
        (
            "KAFKA_CFG_AUTHORIZER_CLASS_NAME=a.B",
            "KAFKA_CFG_AUTHORIZER_CLASS_NAME: authorizer.class.name=a.B is refused: ",
        ),
        ("KAFKA_CFG_AUTHORIZER_CLASS_NAME_FILE=/run/secrets/a", "would leave access unrestricted"),
        ("KAFKA_ADVERTISED_LISTENERS=kafka", "a list of NAME://HOST:PORT"),
        ("KAFKA_LISTENERS=C://:1\nKAFKA_CONTROLLER_LISTENER_NAMES=C", "a dedicated controller"),
    ] {
        let error = start(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{error}");
    }
    for (text, expected) in [
        (
            "KAFKA_CFG_NUM_PARTITION=3",
            "KAFKA_CFG_NUM_PARTITION: num.partition: unknown and ignored; did you mean KAFKA_CFG_NUM_PARTITIONS?",
        ),
        (
            "KAFKA_CFG_NUM_PARTITIONS=3\nKAFKA_NUM_PARTITIONS=4",
            "KAFKA_NUM_PARTITIONS: num.partitions: KAFKA_CFG_NUM_PARTITIONS is 3; this value overrides it",
        ),
        (
            "KAFKA_CFG_COMPRESSION_TYPE=lz4\nKAFKA_COMPRESSION_TYPE=zstd",
            "KAFKA_CFG_COMPRESSION_TYPE: compression.type: KAFKA_COMPRESSION_TYPE is zstd; this value overrides it",
        ),
        (
            "CLUSTER_ID=blue",
            "CLUSTER_ID: blue is not a valid cluster id (see kafka-storage random-uuid); a new cluster gets another",
        ),
    ] {
        let config = start(text).expect(text);
        assert_eq!(warnings(&config), [expected], "{text}");
    }
}

#[test]
fn duplicate_variables_follow_bitnamis_precedence() {
    for (key, with_cfg, plain, expect) in [
        ("num.partitions", "KAFKA_CFG_NUM_PARTITIONS=3", "KAFKA_NUM_PARTITIONS=4", "4"),
        ("log.retention.hours", "KAFKA_CFG_LOG_RETENTION_HOURS=3", "KAFKA_LOG_RETENTION_HOURS=4", "4"),
        ("log.retention.minutes", "KAFKA_CFG_LOG_RETENTION_MINUTES=3", "KAFKA_LOG_RETENTION_MINUTES=4", "3"),
        ("compression.type", "KAFKA_CFG_COMPRESSION_TYPE=lz4", "KAFKA_COMPRESSION_TYPE=zstd", "lz4"),
    ] {
        for text in [format!("{with_cfg}\n{plain}"), format!("{plain}\n{with_cfg}")] {
            assert_eq!(start(&text).expect("valid settings").statics[key], expect, "{text}");
        }
    }
}

#[test]
fn overrides_and_flags_take_precedence() {
    let start = StartArgs {
        listen: Some("127.0.0.1:1".to_owned()),
        data_dir: Some("/c".into()),
        ..args(&["log.retention.hours=24", "node.id=5"])
    };
    let environment = environment(&format!("{APACHE}\nKAFKA_LOG_RETENTION_MS=5\nKAFKA_BROKER_ID=1"));
    let config = Config::from_sources(&start, None, &environment, &mut None).expect("valid settings");
    assert_eq!(served(&config), ["PLAINTEXT 127.0.0.1:1"]);
    assert_eq!((config.data_dirs, config.node_id), (vec![PathBuf::from("/c")], Some(5)));
    assert_eq!(config.statics.get("log.retention.ms"), None);
}

#[test]
fn with_a_file_variables_are_reported_and_ignored() {
    let file = Some((Path::new("server.properties"), b"listeners=PLAINTEXT://127.0.0.1:7".as_slice()));
    let load = |text| Config::from_sources(&args(&[]), file, &environment(text), &mut None).expect("valid settings");
    let config = load("KAFKA_NODE_ID=7\nKAFKA_CFG_LISTENERS=PLAINTEXT://:9092\nKAFKA_HEAP_OPTS=x\nKAFKA_TOPIC=t");
    assert_eq!((served(&config), config.node_id), (vec!["PLAINTEXT 127.0.0.1:7".to_owned()], None));
    let [warning] = &warnings(&config)[..] else { panic!("{:?}", config.notices) };
    let expect = "KAFKA_CFG_LISTENERS, KAFKA_NODE_ID: set and not read, because server.properties is named";
    assert!(warning.starts_with(expect), "{warning}");
    assert_eq!(load("KAFKA_HEAP_OPTS=x").notices, []);
}

fn in_container(file: &str, variables: &str) -> Result<Config, ConfigError> {
    let file = Some((Path::new("server.properties"), file.as_bytes()));
    Config::from_sources(&args(&[]), file, &environment(&format!("RINGLOG_CONTAINER=1\n{variables}")), &mut None)
}

#[test]
fn in_a_container_variables_override_a_mounted_file() {
    const FILE: &str = "listeners=PLAINTEXT://127.0.0.1:7\nlog.retention.hours=1\nnum.partitions=2";
    let variables = "KAFKA_LOG_RETENTION_HOURS=-1\nKAFKA_NODE_ID=7\nCLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qg";
    let config = in_container(FILE, variables).expect("valid settings");
    assert_eq!([&config.statics["log.retention.hours"], &config.statics["num.partitions"]], ["-1", "2"]);
    assert_eq!((config.node_id, config.cluster_id.as_deref()), (Some(7), Some("MkU3OEVBNTcwNTJENDM2Qg")));
    let expected = "KAFKA_LOG_RETENTION_HOURS: log.retention.hours: server.properties:2 has 1; this value overrides it";
    assert_eq!(warnings(&config), [expected]);
    assert!(matches!(in_container(FILE, "KAFKA_AUTHORIZER_CLASS_NAME=a.B"), Err(ConfigError::Refused { .. })));

    let config =
        in_container(&format!("{FILE}\nlog.retention.ms=-1"), "KAFKA_LOG_RETENTION_MINUTES=1").expect("valid settings");
    assert_eq!(config.statics["log.retention.ms"], "-1");
    let expected = "KAFKA_LOG_RETENTION_MINUTES: log.retention.minutes: no effect: log.retention.ms in server.properties:4 takes precedence";
    assert_eq!(warnings(&config), [expected]);

    let config = in_container("advertised.listeners=PLAINTEXT://kafka:7", "").expect("valid settings");
    assert_eq!(served(&config), ["PLAINTEXT [::]:9092 as kafka:7"], "only a variable implies listeners");
}

#[test]
fn an_empty_variable_is_a_value_where_the_setting_can_be_empty() {
    const FILE: &str = "listeners=PLAINTEXT://127.0.0.1:7\nlog.dirs=/a\nnum.partitions=2";
    let config = start("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM=\nKAFKA_METRICS_LISTENER=\nKAFKA_MY_OWN=")
        .expect("valid settings");
    assert_eq!(config.statics["ssl.endpoint.identification.algorithm"], "");
    assert!(config.console.metrics.is_none() && warnings(&config).is_empty(), "{:?}", config.notices);

    let config =
        in_container(FILE, "KAFKA_LISTENERS=\nKAFKA_LOG_DIRS=\nKAFKA_NUM_PARTITIONS=").expect("valid settings");
    assert_eq!(served(&config), ["PLAINTEXT 127.0.0.1:7"]);
    assert_eq!((&config.data_dirs[..], config.statics["num.partitions"].as_str()), (&[PathBuf::from("/a")][..], "2"));
    assert_eq!(warnings(&config).iter().filter(|it| it.contains("the variable is empty")).count(), 3);

    let config = start("KAFKA_CFG_BROKER_RACK=\nKAFKA_BROKER_RACK=a").expect("valid settings");
    assert_eq!(config.statics["broker.rack"], "a");
}

#[test]
fn bitnamis_tls_variables_are_honoured_or_refused() {
    use security::listener::Certificates;
    let dir = tempfile::tempdir().expect("a directory");
    let pem = dir.path().join("node.pem");
    std::fs::write(&pem, security::tls::self_signed(&["localhost".to_owned()]).expect("a name")).expect("writable");
    let base = format!(
        "KAFKA_CFG_LISTENERS=MY_TLS://127.0.0.1:7\nKAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=MY_TLS:SSL\nKAFKA_TLS_TYPE=PEM\n\
         KAFKA_CFG_SSL_KEYSTORE_LOCATION={0}\nKAFKA_TLS_TRUSTSTORE_FILE={0}\nKAFKA_CERTIFICATE_PASSWORD=secret",
        pem.display()
    );
    for (variables, expect, warning) in [
        ("KAFKA_TLS_CLIENT_AUTH=required", Certificates::Required, None),
        ("KAFKA_TLS_CLIENT_AUTH=none\nKAFKA_TLS_MY_TLS_CLIENT_AUTH=required", Certificates::Required, None),
        (
            "KAFKA_TLS_CLIENT_AUTH=required\nKAFKA_CFG_SSL_CLIENT_AUTH=requested",
            Certificates::Requested,
            Some("overrides it"),
        ),
        ("", Certificates::None, Some("Bitnami's image defaults to required")),
    ] {
        let config = start(&format!("{base}\n{variables}")).unwrap_or_else(|error| panic!("{variables}: {error}"));
        assert_eq!(config.security.listeners["MY_TLS"].certificates, expect, "{variables}");
        assert_eq!(config.statics["ssl.keystore.password"], "secret");
        let warnings = warnings(&config);
        assert_eq!(warnings.len(), usize::from(warning.is_some()), "{variables}: {warnings:?}");
        assert!(warning.is_none_or(|part| warnings[0].contains(part)), "{variables}: {warnings:?}");
    }
    for variable in ["KAFKA_TLS_CLIENT_AUTH_FILE=/a", "KAFKA_TLS_OTHER_CLIENT_AUTH=required"] {
        assert!(matches!(start(&format!("{base}\n{variable}")), Err(ConfigError::Refused { .. })), "{variable}");
    }
}

#[test]
fn a_placeholder_never_becomes_a_password() {
    const SASL: &str = "KAFKA_LISTENERS=SASL_PLAINTEXT://127.0.0.1:7\nKAFKA_SASL_ENABLED_MECHANISMS=PLAIN";
    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let dir = tempfile::tempdir().expect("a directory");
    let jaas = dir.path().join("jaas.conf");
    std::fs::write(&jaas, format!("KafkaServer {{ {MODULE} user_admin=\"${{admin.password}}\"; }};"))
        .expect("writable");
    let with_file = format!("{SASL}\nKAFKA_OPTS=-Djava.security.auth.login.config={}", jaas.display());

    let config = start(&format!("{with_file} -Dadmin.password=a=b")).expect("valid settings");
    let check = &config.security.listeners["SASL_PLAINTEXT"].offers[0].check;
    assert!(matches!(check, security::sasl::server::Check::Plain(users) if users.0["admin"] == "a=b"));
    assert!(start(&with_file).expect_err("it is not set").to_string().contains("user_admin: its ${…} placeholder"));

    let inline =
        format!("{SASL}\nKAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG={MODULE} user_a=\"${{env:A}}\";");
    assert!(start(&inline).expect_err("no provider").to_string().contains("`env` is not in config.providers"));
}

#[test]
fn values_are_trimmed() {
    let variables = [("KAFKA_NODE_ID", " 7"), ("KAFKA_SOCKET_REQUEST_MAX_BYTES", "5000\n")];
    let environment = Environment::new(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let config = Config::from_sources(&args(&[]), None, &environment, &mut None).expect("valid settings");
    assert_eq!((config.node_id, config.request_bytes_max), (Some(7), 5_000));
}

#[test]
fn bitnamis_users_fill_in_what_is_not_configured() {
    const SASL: &str = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://127.0.0.1:7\nKAFKA_CLIENT_USERS=a,b@c";
    let users = |variables: &str| {
        let variables = format!("{SASL}\nKAFKA_CLIENT_PASSWORDS=x;y\"\\z\n{variables}");
        let config = start(&variables).expect("valid settings");
        let check = &config.security.listeners["SASL_PLAINTEXT"].offers[0].check;
        let security::sasl::server::Check::Plain(plain) = check else { panic!("{check:?}") };
        let plain = Vec::from_iter(plain.0.iter().map(|(name, password)| format!("{name}:{password}")));
        (plain.join(" "), environment(&variables).initial_users(&config).len())
    };
    assert_eq!(users(""), ("a:x b@c:y\"\\z".to_owned(), 4));
    let explicit = "KAFKA_CFG_SASL_ENABLED_MECHANISMS=PLAIN\nKAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=\
                    org.apache.kafka.common.security.plain.PlainLoginModule required user_d=\"e\";";
    assert_eq!(users(explicit), ("d:e".to_owned(), 0));

    for (variables, message) in [
        ("", "there is no default password"),
        ("KAFKA_CLIENT_PASSWORDS=s3cret", "one for each of the 1"),
        ("KAFKA_CLIENT_PASSWORDS_FILE=/dev/null", "it is empty"),
        ("KAFKA_INITIAL_CONTROLLERS=0@a:9093", "ID@HOST:PORT:DIRECTORY"),
    ] {
        let error = start(&format!("{SASL}\n{variables}")).expect_err(variables).to_string();
        assert!(error.contains(message) && !error.contains("s3cret"), "{error}");
    }
    assert!(warnings(&start("KAFKA_CLIENT_USERS=a").expect("valid settings"))[0].contains("no listener uses SASL"));
}

#[test]
fn bitnamis_certificate_directory_brings_its_default_of_mtls() {
    let dir = tempfile::tempdir().expect("a directory");
    let pem = security::tls::self_signed(&["localhost".to_owned()]).expect("a name");
    std::fs::create_dir(dir.path().join("certs")).expect("writable");
    for name in ["certs/kafka.keystore.jks", "certs/kafka.truststore.jks"] {
        std::fs::write(dir.path().join(name), &pem).expect("writable");
    }

    let base = format!("KAFKA_CFG_LISTENERS=SSL://127.0.0.1:7\nKAFKA_MOUNTED_CONF_DIR={}", dir.path().display());
    let authenticates =
        |more| start(&format!("{base}\n{more}")).expect("valid settings").security.listeners["SSL"].has_login();
    assert_eq!(["", "KAFKA_TLS_CLIENT_AUTH=none"].map(authenticates), [true, false]);
}

#[test]
fn a_container_opens_its_probes_and_with_a_token_its_console() {
    const TOKEN: &str = "KAFKA_ADMIN_TOKEN=0123456789abcdef";
    let open = |config: Result<Config, ConfigError>| {
        let plan = config.expect("valid settings").console;
        [plan.metrics, plan.admin].map(|port| port.expect("enabled").bind.ip().is_unspecified())
    };
    assert_eq!(open(start(TOKEN)), [false, false]);
    assert_eq!(open(in_container("", "KAFKA_ADMIN_TOKEN=")), [true, false]);
    assert_eq!(open(in_container("", TOKEN)), [true, true]);
    assert_eq!(open(in_container("metrics.listener=127.0.0.1:1\nadmin.listener=127.0.0.1:2", TOKEN)), [false, false]);

    // A token does not permit passwords without TLS.
    let sasl = "listeners=SASL_PLAINTEXT://:7\nsasl.enabled.mechanisms=SCRAM-SHA-512";
    assert_eq!(open(in_container(sasl, TOKEN)), [true, false]);
    assert!(matches!(in_container(&format!("{sasl}\nadmin.listener=:2"), TOKEN), Err(ConfigError::Refused { .. })));

    for token in ["s3cret", "s3cret with spaces in it", "${file:/run/s3cret:token}"] {
        let error = start(&format!("KAFKA_ADMIN_TOKEN={token}")).expect_err(token).to_string();
        assert!(error.contains("admin.token") && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn variables_name_the_bucket_and_its_keys() {
    let settings = [
        ("url", "s3://history/prefix"),
        ("endpoint", "http://127.0.0.1:9000"),
        ("region", "eu-west-1"),
        ("path.style", "true"),
        ("credentials", "static"),
        ("access.key.id", "id"),
        ("secret.access.key", "a/b+c="),
        ("session.token", "token"),
    ];
    let variable = |(key, value): (&str, &str)| {
        format!("KAFKA_REMOTE_LOG_STORAGE_{}={value}", key.to_uppercase().replace('.', "_"))
    };
    let config = start(&settings.map(variable).join("\n")).expect("valid settings");

    for (key, value) in settings {
        assert_eq!(config.statics.get(&format!("remote.log.storage.{key}")).map(String::as_str), Some(value), "{key}");
    }
    assert!(config.notices.iter().all(|notice| !notice.key.starts_with("remote.")), "{:?}", config.notices);
}
