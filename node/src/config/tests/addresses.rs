//! Listeners, advertised addresses and per-host connection limits.

use super::*;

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

/// The bound and the advertised address of the first listener.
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
        Config::from_parts(&start, Some((Path::new("f"), b"host.name=a\nadvertised.port=2"))).expect("valid settings");
    assert_eq!(
        (config.listeners[0].bind.to_string(), &config.listeners[0].advertised),
        ("0.0.0.0:1".to_owned(), &None)
    );
}

#[test]
fn an_exposed_or_unreachable_listener_gets_one_warning() {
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
fn a_limit_for_a_host_counts_for_its_addresses() {
    let config = file("max.connections.per.ip.overrides=localhost:100,10.0.0.1:200").expect("Kafka's own example");
    let of = |ip: [u8; 4]| config.connections_per_ip_overrides.get(&IpAddr::from(ip)).copied();
    assert_eq!((of([127, 0, 0, 1]), of([10, 0, 0, 1])), (Some(100), Some(200)));
    let warned = warned("listeners=PLAINTEXT://127.0.0.1:1\nmax.connections.per.ip.overrides=no..host:1");
    assert!(warned.len() == 1 && warned[0].1.contains("cannot be resolved"), "{warned:?}");
}
