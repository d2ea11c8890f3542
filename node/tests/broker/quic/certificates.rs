//! Each side takes only the certificates that it was told to, and says what is wrong with others.

use super::{QUIC, gateway, printed};
use crate::common::{Broker, assert_contains, folder, output, program, refused, ringlog, verify};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its key and certificate.
    pem: String,
}

impl Authority {
    fn new(name: &str) -> Authority {
        let (mut params, key) = (CertificateParams::new([name.to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Authority {
            pem: key.serialize_pem() + &params.self_signed(&key).unwrap().pem(),
            issuer: Issuer::new(params, key),
        }
    }

    /// A key, and its certificate for `host` until `year`.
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

/// Asks the broker at the address that its metadata name, with these client properties; an error is what the command said.
fn reach(address: &str, properties: &str) -> Result<(), String> {
    let files = folder();
    let config = write(files.path(), "client.properties", properties);
    let (code, _, said) =
        output(&mut program(&["log-dirs", "-b", address, "--command-config", &config, "--connect-timeout", "60000"]));
    if code == 0 { Ok(()) } else { Err(said) }
}

#[test]
fn a_broker_is_known_by_its_authority_or_by_its_fingerprint() {
    let (files, ours) = (folder(), Authority::new("localhost"));
    let trust = format!("security.protocol=SSL\nssl.truststore.location={}", write(files.path(), "ca.pem", &ours.pem));
    for (pem, complaint) in [
        (ours.sign("localhost", 2200), None),
        (ours.pem.clone(), None),
        (ours.sign("localhost", 2020), Some("days ago; renew it")),
        (ours.sign("other.example", 2200), Some("not valid for name")),
        (Authority::new("stranger").sign("localhost", 2200), Some("is not signed by a trusted CA")),
        (Authority::new("localhost").pem, Some("is not signed by a trusted CA")),
    ] {
        let keystore = format!("ssl.keystore.location={}", write(files.path(), "broker.pem", pem));
        let broker = Broker::fresh(&["--transport", "quic", "--override", &keystore]);
        match (reach(&format!("quic://localhost:{}", broker.address.port()), &trust), complaint) {
            (Ok(()), None) => {}
            (Err(said), Some(complaint)) if said.contains(complaint) => {}
            other => panic!("{other:?}"),
        }
        assert_eq!(reach(&printed(&broker)[0], ""), Ok(()));
        if complaint.is_some_and(|text| text.contains("renew")) {
            broker.logged("ssl.keystore.location: the certificate expired");
        }
    }
}

#[test]
fn each_listener_has_its_certificate_and_lets_in_its_clients() {
    let (files, ours) = (folder(), Authority::new("ours"));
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
    let showing = |pem: String| format!("ssl.keystore.location={}", write(dir, "client.pem", pem));
    assert_eq!(reach(open, ""), Ok(()));
    for pem in [None, Some(Authority::new("stranger").sign("client", 2200)), Some(ours.sign("client", 2020))] {
        let said = reach(closed, &pem.map(showing).unwrap_or_default()).unwrap_err();
        assert!(said.contains("ssl.client.auth"), "{said}");
    }
    let config = write(dir, "client.properties", showing(ours.sign("client", 2200)));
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
    for (suites, complaint) in [
        ("TLS_AES_128_GCM_SHA256", None),
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256", None),
        ("TLS_AES_256_GCM_SHA384", Some("selected TLS_AES_128_GCM_SHA256, which is not in ssl.cipher.suites")),
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", None),
    ] {
        match (reach(address, &format!("ssl.cipher.suites={suites}")), complaint) {
            (Ok(()), None) => {}
            (Err(said), Some(complaint)) if said.contains(complaint) => {}
            other => panic!("{suites}: {other:?}"),
        }
    }

    let files = folder();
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
fn a_client_without_a_suite_in_common_is_told_the_setting() {
    let only = "ssl.cipher.suites=TLS_AES_256_GCM_SHA384";
    let broker = Broker::fresh(&["--transport", "quic", "--override", only]);
    let said = reach(&printed(&broker)[0], "ssl.cipher.suites=TLS_AES_128_GCM_SHA256").unwrap_err();
    assert!(said.contains("ssl.cipher.suites"), "{said}");
}

#[test]
fn a_client_can_disable_hostname_verification() {
    let (files, ours) = (folder(), Authority::new("ours"));
    let keystore = format!("ssl.keystore.location={}", write(files.path(), "broker.pem", ours.sign("other", 2200)));
    let broker = Broker::fresh(&["--transport", "quic", "--override", &keystore]);
    let trusting = |pem: &str| {
        let truststore = write(files.path(), "ca.pem", pem);
        let text = format!("ssl.truststore.location={truststore}\nssl.endpoint.identification.algorithm=");
        reach(&format!("quic://{}", broker.address), &text)
    };
    assert_eq!(trusting(&ours.pem), Ok(()));
    assert!(trusting(&Authority::new("stranger").pem).unwrap_err().contains("is not signed by a trusted CA"));
}

#[test]
fn what_cannot_be_followed_stops_the_start() {
    let files = folder();
    let keystore = |name, bytes: &[u8]| format!("ssl.keystore.location={}", write(files.path(), name, bytes));
    for (transport, setting, complaint) in [
        ("quic", keystore("a.jks", &[0xFE, 0xED, 0xFE, 0xED]), "a.jks: it also requires ssl.keystore.password"),
        ("quic", keystore("a.p12", &[0x30, 0x82, 1, 1]), "a.p12: it is damaged"),
        ("quic", keystore("a.pem", b""), "no certificate in it"),
        ("quic", "ssl.keystore.key=hunter2".to_owned(), "ssl.keystore.key=(secret): it also requires"),
        ("quic", "ssl.client.auth=required".to_owned(), "ssl.truststore.location"),
        ("quic", "listener.name.typo.ssl.client.auth=required".to_owned(), "no listener is called typo"),
        ("tcp,quic", "ssl.client.auth=required".to_owned(), "would let every client in over TCP"),
    ] {
        let data = files.path().join("data");
        let said = refused(ringlog(&data, &["--transport", transport, "--override", &setting]));
        assert!(said.contains(complaint) && !data.exists(), "{said}");
    }
}

#[test]
fn the_key_that_a_start_makes_is_private_and_never_replaced() {
    let data = folder();
    Broker::start(data.path(), &QUIC).stop();
    let kept = data.path().join(".ringlog/quic.pem");
    assert_eq!(kept.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(verify(data.path()).0, 0);
    std::fs::write(&kept, "damaged").unwrap();
    assert_contains(&refused(ringlog(data.path(), &QUIC)), &["quic.pem", "new fingerprint"]);
}

#[test]
fn a_command_that_was_told_to_use_tls_does_not_go_on_without() {
    let broker = Broker::fresh(&[]);
    let said = reach(&broker.address.to_string(), "security.protocol=SSL").unwrap_err();
    assert!(said.contains("it speaks no TLS"), "{said}");
}
