//! Each side accepts only the certificates that it is configured to trust, and reports why it rejects others.

use super::{QUIC, gateway, printed};
use crate::common::{Broker, assert_contains, output, program, refused, ringlog, temp_dir, verify};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

struct TestCa {
    issuer: Issuer<'static, KeyPair>,
    /// Its key and certificate.
    pem: String,
}

impl TestCa {
    fn new(name: &str) -> TestCa {
        let (mut params, key) = (CertificateParams::new([name.to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        TestCa { pem: key.serialize_pem() + &params.self_signed(&key).unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// Returns a key and its certificate for `host`, valid until `year`.
    fn sign(&self, host: &str, year: i32) -> String {
        let (mut params, key) = (CertificateParams::new([host.to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.not_after = date_time_ymd(year, 1, 1);
        key.serialize_pem() + &params.signed_by(&key, &self.issuer).unwrap().pem()
    }
}

fn write(dir: &Path, name: &str, bytes: impl AsRef<[u8]>) -> String {
    std::fs::write(dir.join(name), bytes).unwrap();
    dir.join(name).display().to_string()
}

/// Runs a command with these client properties, which connects to the broker's advertised address. The error is the
/// command's stderr.
fn try_connect(address: &str, properties: &str) -> Result<(), String> {
    let files = temp_dir();
    let config = write(files.path(), "client.properties", properties);
    let (code, _, message) =
        output(&mut program(&["log-dirs", "-b", address, "--command-config", &config, "--connect-timeout", "60000"]));
    if code == 0 { Ok(()) } else { Err(message) }
}

#[test]
fn a_broker_is_trusted_by_its_ca_or_by_its_fingerprint() {
    let (files, ours) = (temp_dir(), TestCa::new("localhost"));
    let trust = format!("security.protocol=SSL\nssl.truststore.location={}", write(files.path(), "ca.pem", &ours.pem));
    for (pem, expected_error) in [
        (ours.sign("localhost", 2200), None),
        (ours.pem.clone(), None),
        (ours.sign("localhost", 2020), Some("days ago; renew it")),
        (ours.sign("other.example", 2200), Some("not valid for name")),
        (TestCa::new("stranger").sign("localhost", 2200), Some("is not signed by a trusted CA")),
        (TestCa::new("localhost").pem, Some("is not signed by a trusted CA")),
    ] {
        let keystore = format!("ssl.keystore.location={}", write(files.path(), "broker.pem", pem));
        let broker = Broker::fresh(&["--transport", "quic", "--override", &keystore]);
        match (try_connect(&format!("quic://localhost:{}", broker.address.port()), &trust), expected_error) {
            (Ok(()), None) => {}
            (Err(message), Some(expected_error)) if message.contains(expected_error) => {}
            other => panic!("{other:?}"),
        }
        assert_eq!(try_connect(&printed(&broker)[0], ""), Ok(()));
        if expected_error.is_some_and(|text| text.contains("renew")) {
            broker.logged("ssl.keystore.location: the certificate expired");
        }
    }
}

#[test]
fn each_listener_has_its_own_certificate_and_client_authentication() {
    let (files, ours) = (temp_dir(), TestCa::new("ours"));
    let dir = files.path();
    let (ca, own) = (write(dir, "ca.pem", &ours.pem), ours.sign("127.0.0.1", 2200).trim().replace('\n', " \\\n  "));
    let text = format!(
        "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0\nlog.dirs={}/data\nssl.keystore.type=PEM\nssl.truststore.location={ca}\n\
         listener.name.SSL.ssl.client.auth=required\nlistener.name.ssl.ssl.keystore.key={own}\n\
         listener.name.ssl.ssl.keystore.certificate.chain={own}\n",
        dir.display()
    );
    let broker = Broker::spawn(program(&[&write(dir, "server.properties", text), "--transport", "quic"]));
    let [open, closed] = &printed(&broker)[..] else { panic!("{:?}", broker.started) };
    let keystore_with = |pem: String| format!("ssl.keystore.location={}", write(dir, "client.pem", pem));
    assert_eq!(try_connect(open, ""), Ok(()));
    for pem in [None, Some(TestCa::new("stranger").sign("client", 2200)), Some(ours.sign("client", 2020))] {
        let message = try_connect(closed, &pem.map(keystore_with).unwrap_or_default()).unwrap_err();
        assert!(message.contains("ssl.client.auth"), "{message}");
    }
    let config = write(dir, "client.properties", keystore_with(ours.sign("client", 2200)));
    let gateway = gateway(
        closed.split('#').next().unwrap(),
        &["--ca", &ca, "--command-config", &config, "--connect-timeout", "60000"],
    );
    assert_eq!(gateway.client().create_topic("t", 1), 0);
}

#[test]
fn clients_use_only_the_suites_that_they_name() {
    let only = "ssl.cipher.suites=TLS_AES_128_GCM_SHA256,TLS_CHACHA20_POLY1305_SHA256";
    let broker = Broker::fresh(&["--transport", "quic", "--override", only]);
    let address = &printed(&broker)[0];
    for (suites, expected_error) in [
        ("TLS_AES_128_GCM_SHA256", None),
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256", None),
        ("TLS_AES_256_GCM_SHA384", Some("selected TLS_AES_128_GCM_SHA256, which is not in ssl.cipher.suites")),
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", None),
    ] {
        match (try_connect(address, &format!("ssl.cipher.suites={suites}")), expected_error) {
            (Ok(()), None) => {}
            (Err(message), Some(expected_error)) if message.contains(expected_error) => {}
            other => panic!("{suites}: {other:?}"),
        }
    }

    let files = temp_dir();
    let for_tcp = write(files.path(), "tcp.properties", "ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384");
    gateway(address, &["--command-config", &for_tcp]).logged("ssl.cipher.suites has no effect over QUIC");

    let text = "ssl.cipher.suites=TLS_AES_256_GCM_SHA384\nssl.enabled.protocols=TLSv1.2\nsasl.mechanism=PLAIN";
    let config = write(files.path(), "client.properties", text);
    let gateway = gateway(address, &["--command-config", &config, "--connect-timeout", "60000"]);
    gateway.logged("sasl.mechanism has no effect in a gateway");
    gateway.logged("ssl.enabled.protocols has no effect over QUIC");
    let _client = std::net::TcpStream::connect(gateway.address).unwrap();
    gateway.logged("which is not in ssl.cipher.suites");
}

#[test]
fn a_cipher_suite_mismatch_names_the_setting() {
    let only = "ssl.cipher.suites=TLS_AES_256_GCM_SHA384";
    let broker = Broker::fresh(&["--transport", "quic", "--override", only]);
    let message = try_connect(&printed(&broker)[0], "ssl.cipher.suites=TLS_AES_128_GCM_SHA256").unwrap_err();
    assert!(message.contains("ssl.cipher.suites"), "{message}");
}

#[test]
fn a_client_can_disable_hostname_verification() {
    let (files, ours) = (temp_dir(), TestCa::new("ours"));
    let keystore = format!("ssl.keystore.location={}", write(files.path(), "broker.pem", ours.sign("other", 2200)));
    let broker = Broker::fresh(&["--transport", "quic", "--override", &keystore]);
    let trusting = |pem: &str| {
        let truststore = write(files.path(), "ca.pem", pem);
        let text = format!("ssl.truststore.location={truststore}\nssl.endpoint.identification.algorithm=");
        try_connect(&format!("quic://{}", broker.address), &text)
    };
    assert_eq!(trusting(&ours.pem), Ok(()));
    assert!(trusting(&TestCa::new("stranger").pem).unwrap_err().contains("is not signed by a trusted CA"));
}

#[test]
fn invalid_tls_settings_stop_the_start() {
    let files = temp_dir();
    let keystore = |name, bytes: &[u8]| format!("ssl.keystore.location={}", write(files.path(), name, bytes));
    for (transport, setting, expected_error) in [
        ("quic", keystore("a.jks", &[0xFE, 0xED, 0xFE, 0xED]), "a.jks: it also requires ssl.keystore.password"),
        ("quic", keystore("a.p12", &[0x30, 0x82, 1, 1]), "a.p12: it is damaged"),
        ("quic", keystore("a.pem", b""), "no certificate in it"),
        ("quic", "ssl.keystore.key=hunter2".to_owned(), "ssl.keystore.key=(secret): it also requires"),
        ("quic", "ssl.client.auth=required".to_owned(), "ssl.truststore.location"),
        ("quic", "listener.name.typo.ssl.client.auth=required".to_owned(), "no listener is called typo"),
        ("tcp,quic", "ssl.client.auth=required".to_owned(), "would let every client in over TCP"),
    ] {
        let data = files.path().join("data");
        let message = refused(ringlog(&data, &["--transport", transport, "--override", &setting]));
        assert!(message.contains(expected_error) && !data.exists(), "{message}");
    }
}

#[test]
fn the_generated_key_is_private_and_never_replaced() {
    let data = temp_dir();
    Broker::start(data.path(), &QUIC).stop();
    let kept = data.path().join(".ringlog/quic.pem");
    assert_eq!(kept.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(verify(data.path()).0, 0);
    std::fs::write(&kept, "damaged").unwrap();
    assert_contains(&refused(ringlog(data.path(), &QUIC)), &["quic.pem", "new fingerprint"]);
}

#[test]
fn a_command_configured_for_tls_does_not_fall_back_to_plaintext() {
    let broker = Broker::fresh(&[]);
    let message = try_connect(&broker.address.to_string(), "security.protocol=SSL").unwrap_err();
    assert!(message.contains("it speaks no TLS"), "{message}");
}
