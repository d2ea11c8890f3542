//! Every accepted setting takes effect, or is reported as having none.

use super::*;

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

/// The table's claim that a key has an effect needs code that reads it; any other key is reported or refused at the
/// start.
#[test]
fn every_key_is_read_or_reported() {
    use table::KeySupport;
    /// The prefixes of keys whose names the code builds at run time, each with the source text that builds them.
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
            "kafka/bucket/src",
            "kafka/node-storage/src",
            "kafka/security/src",
            "kafka/protocol/src",
            "schema-registry/registry/src",
        ]
        .map(|dir| root.join(dir)),
    );
    let mut code = String::new();
    while let Some(path) = pending.pop() {
        if path.is_dir()
            && !path.ends_with("config/broker")
            && !path.ends_with("testing")
            && !path.ends_with("node/src/config/tests")
        {
            pending.extend(std::fs::read_dir(path).expect("a directory").map(|entry| entry.expect("readable").path()));
        } else if path.is_file() && !path.to_string_lossy().ends_with("tests.rs") && !path.ends_with("ineffective.rs") {
            let text = std::fs::read_to_string(path).unwrap_or_default();
            code += text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        }
    }

    for key in table::keys() {
        let set = |value: &str| file(&format!("listeners=PLAINTEXT://127.0.0.1:1\n{}={value}", key.name));
        match key.fate {
            KeySupport::Used => {
                let is_composed =
                    COMPOSED.iter().any(|(prefix, part)| key.name.starts_with(prefix) && code.contains(part));
                let is_read =
                    code.contains(&format!("\"{}\"", key.name)) || is_composed || key.name == PER_IP_OVERRIDES;
                assert!(is_read, "no code reads {}: implement it, or list it as unused with the reason", key.name);
            }
            KeySupport::Notice(_) => {
                let config = key
                    .default
                    .into_iter()
                    .filter(|it| !it.is_empty())
                    .chain(["1", "true"])
                    .find_map(|it| set(it).ok());
                assert_eq!(notices_for(&config.expect(key.name), key.name).len(), 1, "{}", key.name);
            }
            KeySupport::BuiltIn(_) | KeySupport::Refused(_) => {
                let is_reported = |config: Config| !notices_for(&config, key.name).is_empty();
                let others = ["a.B", "7", "true", "false"].into_iter().filter(|it| Some(*it) != key.default);
                assert!(others.filter_map(|it| set(it).ok()).all(is_reported), "{}", key.name);
            }
        }
    }
}
