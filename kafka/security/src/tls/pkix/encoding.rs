//! The checks that Java's certificate parser makes and x509-parser leaves to its caller.
//!
//! x509-parser ignores whatever follows the fields that it could read, so `CN=admin`, a malformed RDN, `O=guests` would
//! be the principal `CN=admin`. It also accepts any bytes as an OID.

use x509_parser::der_parser::asn1_rs::{Any, Class, Tag};
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate, X509Name, X509Version};

/// The longest accepted OID, as in Java.
const OID_BYTES_MAX: usize = 4_096;

/// `None` unless `der` is one well-formed certificate.
pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, parsed) = X509Certificate::from_der(der).ok()?;
    let has_critical_names = matches!(parsed.subject_alternative_name(), Ok(Some(names)) if names.critical);
    let is_well_formed = rest.is_empty()
        && elements(content(der)?)?.len() == 3
        && parsed.signature == parsed.signature_algorithm
        && is_oid(parsed.signature.algorithm.as_bytes())
        && parsed.signature_value.unused_bits == 0
        && (parsed.version() == X509Version::V3
            || (parsed.version() == X509Version::V1 && parsed.extensions().is_empty()))
        && parsed.extensions_map().is_ok()
        && parsed.extensions().iter().all(|it| is_oid(it.oid.as_bytes()))
        && parsed.extensions().iter().all(|it| !it.critical || is_readable(it.parsed_extension()))
        && is_distinguished_name(parsed.issuer())
        && is_distinguished_name(parsed.subject())
        && parsed.issuer().iter().next().is_some()
        && (parsed.subject().iter().next().is_some() || has_critical_names);
    is_well_formed.then_some(parsed)
}

/// Java rejects a critical extension that it cannot read, and ignores any other.
fn is_readable(extension: &ParsedExtension<'_>) -> bool {
    match extension {
        ParsedExtension::ParseError { .. } => false,
        ParsedExtension::SubjectAlternativeName(it) => it.general_names.iter().all(is_general_name),
        ParsedExtension::NameConstraints(it) => {
            it.permitted_subtrees.iter().chain(&it.excluded_subtrees).flatten().all(|subtree| match &subtree.base {
                GeneralName::URI(host) => is_hostname(host.strip_prefix('.').unwrap_or(host)),
                base => is_general_name(base),
            })
        }
        _ => true,
    }
}

/// Returns the first subject alternative name that Java cannot parse. With such a name, Java 17 verifies the hostname
/// against the common name only, and Java 25 fails the verification.
pub(in crate::tls) fn malformed_name<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a GeneralName<'a>> {
    certificate.subject_alternative_name().ok()??.value.general_names.iter().find(|it| !is_general_name(it))
}

/// Whether Java can parse `name`. One name that it cannot parse makes it drop the whole extension.
pub(super) fn is_general_name(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::Invalid(..) => false,
        GeneralName::DirectoryName(name) => is_distinguished_name(name),
        GeneralName::IPAddress(octets) => matches!(octets.len(), 4 | 8 | 16 | 32),
        GeneralName::RFC822Name(address) => !matches!(address.split_once('@').map_or(*address, |it| it.1), "" | "."),
        GeneralName::URI(uri) => is_uri(uri),
        _ => true,
    }
}

/// Whether `text` consists of labels of letters, digits and hyphens, none of which starts with a hyphen.
pub(super) fn is_hostname(text: &str) -> bool {
    text.split('.').all(|label| {
        label.starts_with(|it: char| it.is_ascii_alphanumeric())
            && label.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
    })
}

/// Checks the scheme and the characters of RFC 3986, not the rest of its grammar.
fn is_uri(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once(':') else { return false };
    let is_escape = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    scheme.starts_with(|it: char| it.is_ascii_alphabetic())
        && scheme.bytes().all(|it| it.is_ascii_alphanumeric() || b"+-.".contains(&it))
        && !rest.is_empty()
        && rest.bytes().all(|it| it.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&it))
        && rest.split('%').skip(1).all(is_escape)
}

/// Whether all of `name` was read. Otherwise its raw bytes are shorter than their header says, or an RDN has more
/// elements.
fn is_distinguished_name(name: &X509Name<'_>) -> bool {
    let is_attribute = |attribute: &Any<'_>| {
        matches!(elements(attribute.data).as_deref(), Some([oid, value])
            if oid.tag() == Tag::Oid && is_oid(oid.data) && value.class() == Class::Universal)
    };
    let Some(rdns) = content(name.as_raw()).and_then(elements) else {
        return false;
    };
    rdns.iter().zip(name.iter()).all(|(raw, read)| {
        elements(raw.data).is_some_and(|all| all.len() == read.iter().count() && all.iter().all(is_attribute))
    })
}

/// Whether `bytes` are a valid DER encoding of an OID: no arc is padded or truncated.
fn is_oid(bytes: &[u8]) -> bool {
    bytes.len() <= OID_BYTES_MAX
        && bytes.last().is_some_and(|it| *it < 0x80)
        && bytes.split_inclusive(|it| *it < 0x80).all(|arc| arc[0] != 0x80)
}

/// The first DER value without its tag and length.
pub(super) fn content(der: &[u8]) -> Option<&[u8]> {
    Any::from_der(der).ok().map(|(_, value)| value.data)
}

/// The DER values that `der` consists of.
pub(super) fn elements(mut der: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut all = Vec::new();
    while !der.is_empty() {
        let (rest, element) = Any::from_der(der).ok()?;
        all.push(element);
        der = rest;
    }
    Some(all)
}
