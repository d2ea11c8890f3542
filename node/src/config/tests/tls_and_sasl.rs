//! TLS, SASL and authorizer settings: what is refused, and what is reported.

use super::*;

#[test]
fn unsupported_security_and_storage_settings_are_refused() {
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
fn a_policy_class_or_a_bad_rule_fails_the_start_with_advice() {
    for (text, message) in [
        ("create.topic.policy.class.name=org.example.P", "use the topic.policy.* settings"),
        ("alter.config.policy.class.name=org.example.P", "use the topic.policy.* settings"),
        ("topic.policy.configs=retention.ms=9..1", "the range 9..1 of retention.ms is empty"),
        ("topic.policy.name.pattern=(", "cannot be parsed"),
    ] {
        assert!(error(text).contains(message), "{text}: {}", error(text));
    }
}

#[test]
fn incomplete_security_settings_fail_the_start() {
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
fn tls_and_sasl_keys_have_no_effect_on_plaintext_listeners() {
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

#[test]
fn a_providers_file_is_rejected_with_the_cause() {
    let secrets = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secrets, r"{\rtf1\ansi password=x}").unwrap();
    let text = format!(
        "config.providers=secrets\n\
         config.providers.secrets.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
         ssl.key.password=${{secrets:{}:password}}",
        secrets.path().display()
    );
    assert!(error(&text).contains("rich text"));
}
