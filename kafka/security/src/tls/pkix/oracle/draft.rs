//! Writes certificates for the table, including those that rcgen cannot: version 1, and malformed ones.

use rcgen::{KeyPair, PublicKeyData, SigningKey};
use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::LazyLock;
use x509_parser::der_parser::Oid;

pub(super) const SAN: &str = "2.5.29.17";
pub(super) const BASIC: &str = "2.5.29.19";
pub(super) const TRUE: &[u8] = &[1, 1, 0xff];
/// Indexes into `KEYS`. The keys at lower indexes are P-256.
pub(super) const P384: usize = 10;
pub(super) const ED25519: usize = 11;
pub(super) const RSA: usize = 12;

/// The key pairs, each with the identifier of its signature algorithm.
static KEYS: LazyLock<Vec<(KeyPair, Vec<u8>)>> = LazyLock::new(|| {
    let mut kinds = vec![(&rcgen::PKCS_ECDSA_P256_SHA256, oid("1.2.840.10045.4.3.2")); P384];
    kinds.push((&rcgen::PKCS_ECDSA_P384_SHA384, oid("1.2.840.10045.4.3.3")));
    kinds.push((&rcgen::PKCS_ED25519, oid("1.3.101.112")));
    kinds.push((&rcgen::PKCS_RSA_SHA256, [oid("1.2.840.113549.1.1.11"), vec![5, 0]].concat()));
    kinds.into_iter().map(|(kind, id)| (KeyPair::generate_for(kind).unwrap(), sequence(&[&id]))).collect()
});

type Issued = (usize, Vec<u8>, Vec<u8>);

thread_local! {
    /// The certificates issued so far, by issuer key and `TBSCertificate`. Equal drafts give identical bytes, so they
    /// match as truststore entries and the JDK can cache its work.
    static ISSUED: RefCell<Vec<Issued>> = RefCell::default();
}

/// A certificate before it is signed.
#[derive(Clone)]
pub(super) struct Draft {
    /// The subject's RDNs in encoding order, as in `O=corp/CN=alice`. `#` starts an attribute's DER in hexadecimal.
    pub(super) subject: String,
    pub(super) key: usize,
    pub(super) version: u8,
    pub(super) years: [u32; 2],
    pub(super) extensions: Vec<(&'static str, bool, Vec<u8>)>,
}

impl Draft {
    pub(super) fn new(subject: &str, key: usize) -> Draft {
        Draft { subject: subject.to_owned(), key, version: 3, years: [2000, 2200], extensions: Vec::new() }
    }

    pub(super) fn ca(subject: &str, key: usize) -> Draft {
        Draft::new(subject, key).critical(BASIC, &sequence(&[TRUE]))
    }

    /// Adds or replaces an extension.
    pub(super) fn with(&self, id: &'static str, value: &[u8]) -> Draft {
        let mut draft = self.clone();
        draft.extensions.retain(|it| it.0 != id);
        draft.extensions.push((id, false, value.to_vec()));
        draft
    }

    pub(super) fn critical(&self, id: &'static str, value: &[u8]) -> Draft {
        let mut draft = self.with(id, value);
        draft.extensions.last_mut().unwrap().1 = true;
        draft
    }

    pub(super) fn signed_by(&self, issuer: &Draft) -> Vec<u8> {
        let (key, algorithm) = &KEYS[issuer.key];
        let [from, until] = self.years.map(|year| der(0x18, format!("{year}0101000000Z").as_bytes()));
        let mut extensions = Vec::new();
        for (id, is_critical, value) in &self.extensions {
            extensions.extend(sequence(&[&oid(id), if *is_critical { TRUE } else { &[] }, &der(4, value)]));
        }
        let signed = sequence(&[
            &if self.version == 1 { Vec::new() } else { der(0xa0, &[2, 1, self.version - 1]) },
            &[2, 1, 1],
            algorithm,
            &name(&issuer.subject),
            &sequence(&[&from, &until]),
            &name(&self.subject),
            &KEYS[self.key].0.subject_public_key_info(),
            &if extensions.is_empty() { Vec::new() } else { der(0xa3, &sequence(&[&extensions])) },
        ]);

        ISSUED.with_borrow_mut(|issued| {
            if let Some((.., known)) = issued.iter().find(|it| it.0 == issuer.key && it.1 == signed) {
                return known.clone();
            }
            let certificate = sequence(&[&signed, algorithm, &der(3, &[vec![0], key.sign(&signed).unwrap()].concat())]);
            issued.push((issuer.key, signed, certificate.clone()));
            certificate
        })
    }
}

pub(super) fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&header, content].concat()
}

pub(super) fn sequence(fields: &[&[u8]]) -> Vec<u8> {
    der(0x30, &fields.concat())
}

pub(super) fn oid(dotted: &str) -> Vec<u8> {
    der(6, dotted.parse::<Oid<'_>>().unwrap().as_bytes())
}

/// Encodes a `GeneralName` from OpenSSL's notation, such as `DNS:example.com` or `IP:10.0.0.0/255.0.0.0`.
pub(super) fn general_name(text: &str) -> Vec<u8> {
    let octets = |ip: &str| match ip.parse().unwrap() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    match text.split_once(':').unwrap() {
        ("email", value) => der(0x81, value.as_bytes()),
        ("DNS", value) => der(0x82, value.as_bytes()),
        ("dirName", value) => der(0xa4, &name(value)),
        ("URI", value) => der(0x86, value.as_bytes()),
        ("octets", value) => der(0x87, value.as_bytes()),
        ("IP", value) => der(0x87, &Vec::from_iter(value.split('/').flat_map(octets))),
        _ => panic!("{text}"),
    }
}

fn name(text: &str) -> Vec<u8> {
    let attribute = |text: &str| {
        if let Some(hex) = text.strip_prefix('#') {
            return Vec::from_iter(
                (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()),
            );
        }
        let (key, value) = text.split_once('=').unwrap();
        let (id, tag) = match key {
            "CN" => ("2.5.4.3", 0x0c),
            "O" => ("2.5.4.10", 0x0c),
            "O(printable)" => ("2.5.4.10", 0x13),
            "O(teletex)" => ("2.5.4.10", 0x14),
            "E" => ("1.2.840.113549.1.9.1", 0x16),
            _ => panic!("{key}"),
        };
        sequence(&[&oid(id), &der(tag, value.as_bytes())])
    };
    let rdn = |text: &str| der(0x31, &Vec::from_iter(text.split('+').flat_map(attribute)));
    der(0x30, &Vec::from_iter(text.split_terminator('/').flat_map(rdn)))
}
