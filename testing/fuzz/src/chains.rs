//! A peer's certificate chain. The target signs the mutated certificates itself, so that they get past the signature
//! check to the extensions and name constraints. All have the key of one test keystore.

use crate::meter::unmeasured;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DnType, GeneralSubtree, IsCa, Issuer, KeyPair, NameConstraints,
    SanType, SigningKey,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use security::tls::{Identity, Trusted, Verifier};
use std::sync::LazyLock;
use std::time::Duration;

const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
const ECDSA_WITH_SHA256: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";

/// The key, and a verifier that trusts `CN=root` with it.
static ROOT: LazyLock<(KeyPair, Verifier)> = LazyLock::new(|| {
    let own =
        Identity::from_store(include_bytes!("../stores/legacy.p12"), Some("secret"), None).expect("a valid store");
    let key = KeyPair::try_from(&own.into_parts().1).expect("a P-256 key");
    let root = params("root").self_signed(&key).expect("a certificate").pem();
    (key, Trusted::from_pem(root.as_bytes()).and_then(|it| Verifier::new(&it)).expect("a truststore"))
});

/// Up to four `TBSCertificate`s, the peer's first.
pub fn chain(data: &[u8]) {
    let (key, verifier) = unmeasured(|| &*ROOT);
    if let [peer, others @ ..] = &signed(data, key)[..] {
        let _ = verifier.check_client(peer, others, NOW);
        let _ = verifier.check_name(peer, &"a.example.com".try_into().expect("a host"));
    }
}

/// A valid chain with name constraints of several types, and the same out of order.
#[must_use]
pub fn chains() -> Vec<Vec<u8>> {
    let (key, verifier) = &*ROOT;
    let [mut peer, mut ca, root] = ["peer", "ca", "root"].map(params);
    peer.subject_alt_names.push(SanType::Rfc822Name("a@example.com".try_into().expect("ASCII")));
    ca.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![
            GeneralSubtree::DnsName("example.com".into()),
            GeneralSubtree::Rfc822Name("example.com".into()),
        ],
        excluded_subtrees: vec![GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([11, 0, 0, 0], 8))],
    });
    let [peer, ca, root] = [(&peer, &ca), (&ca, &root), (&root, &root)].map(|(subject, issuer)| {
        let certificate = subject.signed_by(key, &Issuer::from_params(issuer, key)).expect("a certificate");
        take_sequence(&mut &certificate.der()[4..]).expect("more than 255 bytes").to_vec()
    });

    let seeds = vec![[&peer[..], &ca].concat(), [peer, root, ca].concat()];
    for chain in seeds.iter().map(|seed| signed(seed, key)) {
        assert_eq!(verifier.check_client(&chain[0], &chain[1..], NOW), Ok(()));
    }
    seeds
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["*.example.com", "10.0.0.1"].map(String::from)).expect("hosts");
    params.distinguished_name.push(DnType::CommonName, name);
    (params.is_ca, params.use_authority_key_identifier_extension) = (IsCa::Ca(BasicConstraints::Constrained(1)), true);
    params
}

fn signed(mut data: &[u8], key: &KeyPair) -> Vec<CertificateDer<'static>> {
    let sign = |part: &[u8]| {
        let signature = key.sign(part).expect("a signature");
        let fields = [part, ECDSA_WITH_SHA256, &[3, signature.len() as u8 + 1, 0], &signature].concat();
        [&[0x30, 0x82][..], &(fields.len() as u16).to_be_bytes(), &fields].concat().into()
    };
    std::iter::from_fn(|| take_sequence(&mut data)).take(4).map(sign).collect()
}

fn take_sequence<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let [0x30, 0x82, high, low, ..] = **data else { return None };
    data.split_off(..4 + usize::from(u16::from_be_bytes([high, low])))
}
