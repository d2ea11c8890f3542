//! Targets for what a peer sends before authentication, and for key stores, trust stores and security settings.
//!
//! The files of `stores/` protect nothing. They were generated with `keytool -genkeypair -keyalg EC` and
//! `openssl pkcs12 -export -iter 1`, also with `-legacy`. The others hold the key of `legacy.p12`: `PBE-SHA1-RC2-128`,
//! `PBE-SHA1-3DES`, and Java's `KeyStore.setKeyEntry` with the password `other`.

use crate::meter::unmeasured;
use broker::testing::values;
use security::listener::Certificates;
use security::sasl::jaas;
use security::sasl::scram::{Credential, Hash, Salted};
use security::sasl::server::{Check, Exchange, Offer, Proven, Step, Users};
use security::tls::authority::Authority;
use security::tls::config::{Acceptor, Connector};
use security::tls::{self, Identity, MappingRules, Stores, Trusted};
use security::{Keys, ListenerSecurity, Protocol};
use std::sync::LazyLock;

/// The memory limit of a TLS handshake, a key store or a SASL exchange.
pub const MEMORY_BYTES_MAX: usize = 4 << 20;
/// The memory limit for principal mapping rules, which only the operator writes. A pattern may compile to megabytes.
pub const RULES_BYTES_MAX: usize = 256 << 20;

const PASSWORD: Option<&str> = Some("secret");
const STORES: [&[u8]; 5] = [
    include_bytes!("../stores/store.jks"),
    include_bytes!("../stores/store.p12"),
    include_bytes!("../stores/legacy.p12"),
    include_bytes!("../stores/rc2-128.p12"),
    include_bytes!("../stores/3des.pem"),
];

/// JKS, PKCS12 or PEM, as a key store and as a trust store.
pub fn store(data: &[u8]) {
    if let Ok(own) = Identity::from_store(data, PASSWORD, None) {
        let _ = (own.subject(), own.hosts(), own.untimely());
    }
    // Without a password, a JKS store's checksum is not verified.
    let _ = Trusted::from_store(data, None);
}

/// One of each kind.
#[must_use]
pub fn stores() -> Vec<Vec<u8>> {
    let pem = tls::self_signed(&["localhost".to_owned()]).expect("a certificate");
    STORES.map(<[u8]>::to_vec).into_iter().chain([pem.into_bytes()]).collect()
}

/// The subject of a client's certificate.
pub fn subject(data: &[u8]) {
    let _ = tls::subject(&data.into());
}

/// The certificates in the key stores.
#[must_use]
pub fn certificates() -> Vec<Vec<u8>> {
    STORES
        .map(|store| Identity::from_store(store, PASSWORD, None).expect("a valid store").certificate().to_vec())
        .into()
}

/// A subject, a line break, `ssl.principal.mapping.rules`.
pub fn mapping(data: &[u8]) {
    if let Some((subject, rules)) = String::from_utf8_lossy(data).split_once('\n')
        && let Ok(rules) = rules.parse::<MappingRules>()
    {
        let _ = rules.apply(subject);
    }
}

/// With groups, escapes and cases.
#[must_use]
pub fn mappings() -> Vec<Vec<u8>> {
    ["CN=Ä,OU=b\nRULE:^CN=(.*?),OU=(?<u>.*)$/$1@${u}/L, DEFAULT", "CN=a/b\nRULE:.*\\/(.)/\\$$1/U,RULE:.*/admin/"]
        .map(Vec::from)
        .into()
}

/// A JAAS line, and a JAAS file.
pub fn jaas_config(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let _ = (jaas::line(&text), jaas::sections(&text));
}

/// One of each.
#[must_use]
pub fn jaas_texts() -> Vec<Vec<u8>> {
    let line = r#"a.B required user_a="x\"\101\n" b=c /* d */ e='f'; // g"#;
    vec![line.into(), format!("KafkaServer {{ {line}\n}};\nother {{ }};").into()]
}

/// A listener's mechanisms, whose secrets no seed has.
static OFFERS: LazyLock<Vec<Offer>> = LazyLock::new(|| {
    let values = values(&[
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,OAUTHBEARER"),
        (
            "listener.name.a.plain.sasl.jaas.config",
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="in no seed, 7f3a";"#,
        ),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:///never/read"),
    ]);
    let listener =
        ListenerSecurity::read(Keys::of_listener(&values, "A"), Protocol::SaslPlaintext, false, None, &mut Vec::new());
    let offers = listener.expect("valid settings").offers;
    for offer in &offers {
        if let Check::Bearer(validator) = &offer.check {
            let keys = br#"{"keys":[{"kty":"OKP","kid":"one","x":"u0Zc3Yq1m8Qe7VxT2LkNf5RjHb9Wd4GsAp6CyEoIiUA"}]}"#;
            validator.take_keys(keys).expect("a key");
        }
    }
    offers
});

static ALICE: LazyLock<Credential> =
    LazyLock::new(|| Salted::new(Hash::Sha256, b"in no seed", b"salt".to_vec(), 4096).credential());

struct Alice;

impl Users for Alice {
    fn find(&mut self, name: &str, _: Hash, by_token: bool) -> (Credential, Option<Proven>) {
        (ALICE.clone(), (name == "alice").then(|| Proven { name: name.to_owned(), expires_ms: None, by_token }))
    }

    fn nonce(&mut self) -> String {
        "server".to_owned()
    }
}

/// A client's SASL messages, one per line, sent to every mechanism. Authentication must fail without the secret.
pub fn sasl(data: &[u8]) {
    for offer in unmeasured(|| &*OFFERS) {
        let mut exchange = Exchange::default();
        for message in data.split(|byte| *byte == b'\n') {
            match exchange.step(offer, message, 1_000, &mut Alice) {
                Step::Challenge(_, next) => exchange = next,
                Step::Proven(_, who) => panic!("{who:?} was authenticated"),
                Step::Refused(_) | Step::Unready => break,
            }
        }
    }
}

/// SASL exchanges that are valid except for the secret.
#[must_use]
pub fn sasl_exchanges() -> Vec<Vec<u8>> {
    LazyLock::force(&ALICE);
    let token = format!("eyJhbGciOiJFZERTQSIsImtpZCI6Im9uZSJ9.eyJzdWIiOiJhbGljZSIsImV4cCI6OTl9.{}", "A".repeat(86));
    vec![
        b"alice\0alice\0wrong".to_vec(),
        format!("n,,n=alice,r=client,tokenauth=true\nc=biws,r=clientserver,p={}=", "A".repeat(43)).into(),
        b"n,a=a=2Cb,n=a=2Cb,r=x".to_vec(),
        format!("n,a=alice,\x01auth=Bearer {token}\x01a=b\x01\x01\n\x01").into(),
    ]
}

/// A listener that requires client certificates, and a client for each TLS version.
static SIDES: LazyLock<(Acceptor, [Connector; 2])> = LazyLock::new(|| {
    let authority = Authority::new("all").expect("a CA");
    let own = authority.issue("node", &["node".to_owned()]).expect("a certificate");
    let stores = [
        ("ssl.keystore.key", &*own),
        ("ssl.keystore.certificate.chain", &own),
        ("ssl.truststore.certificates", &authority.certificate),
    ];
    let client = |version| {
        Connector::read(Keys::new(&values(&[&stores[..], &[("ssl.enabled.protocols", version)]].concat())))
            .expect("a client")
    };
    let values = values(&stores);
    let keys = Keys::new(&values);
    let acceptor =
        Acceptor::read(keys, &Stores::of(keys).expect("valid stores"), Certificates::Required, &mut Vec::new());
    (acceptor.expect("a listener"), ["TLSv1.2", "TLSv1.3"].map(client))
});

/// The size of each receive, then the bytes that a TLS listener receives. None of them may be taken for a request.
pub fn records(data: &[u8]) {
    let Some((piece, bytes)) = data.split_first() else { return };
    let mut session = unmeasured(|| &*SIDES).0.begin();
    for piece in bytes.to_vec().chunks_mut((1 + usize::from(*piece) * 8).max(bytes.len() / 256)) {
        if session.receive(piece, |plain| panic!("{plain:?} came without a handshake")).is_err()
            || session.seal(&[b""]).is_err()
        {
            session.take_alert();
            return;
        }
    }
}

/// Each client's handshake messages, recorded in a different session from the one that receives them.
#[must_use]
pub fn handshakes() -> Vec<Vec<u8>> {
    let transcript = |(connector, piece): (&Connector, u8)| {
        let (mut client, mut server, mut all) =
            (connector.begin("node").expect("a name"), SIDES.0.begin(), vec![piece]);
        while server.is_handshaking() {
            let mut flight = client.seal(&[b""]).expect("a flight");
            all.extend_from_slice(&flight);
            server.receive(&mut flight, |_| {}).expect("the flight is accepted");
            client
                .receive(&mut server.seal(&[b""]).expect("the server's flight"), |_| {})
                .expect("the flight is accepted");
        }
        all
    };
    SIDES.1.iter().flat_map(|connector| [(connector, 1), (connector, 255)]).map(transcript).collect()
}
