//! Reads a certificate's subject, subject alternative names and validity period, and computes its fingerprint.

use aws_lc_rs::digest;
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;
use std::time::Duration;
use x509_parser::der_parser::asn1_rs::{Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, GeneralName, X509Certificate, X509Name, X509Version};

/// The attribute types that have a keyword in RFC 2253, by OID.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

pub(super) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed)
}

pub(super) fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_some_and(|parsed| parsed.version() == X509Version::V1)
}

/// The SHA-256 digest of a certificate's DER encoding, which is its fingerprint.
pub fn sha256(certificate: &CertificateDer<'_>) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest::digest(&digest::SHA256, certificate).as_ref());
    bytes
}

/// The subject's distinguished name, formatted exactly as by Java's `X500Principal.getName()`, because ACLs compare the
/// principal as a string.
pub fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    parse(certificate).map(|parsed| name(parsed.subject()))
}

pub(super) fn name(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> = name.iter().map(|set| set.iter().map(part).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

/// RFC 2253's keyword for an attribute type.
pub(super) fn keyword(oid: &str) -> Option<&'static str> {
    KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword)
}

/// An attribute's value, if it is a string.
pub(super) fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString => {
            Some(String::from_utf8_lossy(value.data).into_owned())
        }
        Tag::T61String => Some(value.data.iter().map(|byte| char::from(*byte)).collect()),
        Tag::BmpString => {
            let units: Vec<u16> = value.data.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
            Some(String::from_utf16_lossy(&units))
        }
        _ => None,
    }
}

fn part(part: &AttributeTypeAndValue<'_>) -> String {
    let (oid, value) = (part.attr_type().to_id_string(), part.attr_value());
    let (keyword, text) = (keyword(&oid), text(part));
    let mut out = format!("{}=", keyword.unwrap_or(&oid));
    let Some(text) = text.filter(|_| keyword.is_some()) else {
        out.push('#');
        value.to_der_vec().unwrap_or_default().iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
        return out;
    };
    let blanks = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => out.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => out.extend(['\\', character]),
            _ => out.push(character),
        }
    }
    out
}

/// The DNS names and IP addresses among the certificate's subject alternative names.
pub(super) fn hosts(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|ip| ip.to_string())
        }
        _ => None,
    };
    let names = certificate.subject_alternative_name().ok().flatten();
    names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect()
}

pub(super) fn check_validity(certificate: &X509Certificate<'_>, time: UnixTime) -> Result<(), CertificateError> {
    let valid = certificate.validity();
    let [not_before, not_after] = [valid.not_before, valid.not_after]
        .map(|at| UnixTime::since_unix_epoch(Duration::from_secs(at.timestamp().max(0).cast_unsigned())));
    match time {
        _ if not_after < not_before => Err(CertificateError::Expired),
        _ if time < not_before => Err(CertificateError::NotValidYetContext { time, not_before }),
        _ if time > not_after => Err(CertificateError::ExpiredContext { time, not_after }),
        _ => Ok(()),
    }
}
