//! Compares names: distinguished names as Java's `X500Principal` does, and hosts as its `HostnameChecker` does.

use super::encoding::malformed_name;
use crate::tls::certificate::{keyword, text};
use rustls::pki_types::{IpAddr, ServerName};
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::oid_registry::OID_X509_COMMON_NAME;
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate, X509Name};

/// A distinguished name without differences in ASCII case, spacing and string type: the sorted attributes of each RDN,
/// as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CanonicalName(Vec<Vec<String>>);

impl CanonicalName {
    pub(super) fn of(name: &X509Name<'_>) -> CanonicalName {
        let mut rdns: Vec<Vec<String>> = name.iter().map(|rdn| rdn.iter().map(canonical).collect()).collect();
        rdns.iter_mut().for_each(|rdn| rdn.sort());
        CanonicalName(rdns)
    }

    /// Whether this name starts with the RDNs of `base`. `None` if the result depends on Unicode normalization, which
    /// Java applies and we do not.
    pub(super) fn starts_with(&self, base: &CanonicalName) -> Option<bool> {
        if self.0.starts_with(&base.0) {
            return Some(true);
        }

        let is_ascii = |rdn: &[String]| rdn.iter().all(|it| it.is_ascii());
        let differs = self.0.iter().zip(&base.0).any(|(own, other)| own != other && is_ascii(own) && is_ascii(other));
        (differs || self.0.len() < base.0.len()).then_some(false)
    }
}

fn canonical(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (oid, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let is_text = matches!(value.tag(), Tag::PrintableString | Tag::Utf8String) && keyword(&oid).is_some();
    match str::from_utf8(value.data) {
        Ok(text) if is_text => {
            let words: Vec<&str> = text.trim_matches(|it| it <= ' ').split(' ').filter(|it| !it.is_empty()).collect();
            format!("{oid}={}", words.join(" ").to_ascii_lowercase())
        }
        _ => format!("{oid}#{}:{}", value.tag().0, value.data.escape_ascii()),
    }
}

/// The common name that hostname verification uses: the first CN attribute of the last RDN that has one.
pub(super) fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    let of_each_rdn =
        certificate.subject().iter().filter_map(|rdn| rdn.iter().find(|it| *it.attr_type() == OID_X509_COMMON_NAME));
    text(of_each_rdn.last()?)
}

/// Verifies the hostname. The common name is used only if there are no DNS alternative names, and never for an IP
/// address.
pub(in crate::tls) fn is_for_host(certificate: &X509Certificate<'_>, host: &ServerName<'_>) -> bool {
    if malformed_name(certificate).is_some() {
        return false;
    }

    let Ok(alternative) = certificate.subject_alternative_name() else { return false };
    let names = alternative.map_or(&[][..], |it| &it.value.general_names);
    let host = match host {
        ServerName::DnsName(host) => host.as_ref().trim_end_matches('.'),
        ServerName::IpAddress(IpAddr::V4(ip)) => return names.contains(&GeneralName::IPAddress(ip.as_ref())),
        ServerName::IpAddress(IpAddr::V6(ip)) => return names.contains(&GeneralName::IPAddress(ip.as_ref())),
        _ => return false,
    };

    if names.iter().any(|it| matches!(it, GeneralName::DNSName(_))) {
        names.iter().any(|it| matches!(it, GeneralName::DNSName(pattern) if matches_host(pattern, host)))
    } else {
        common_name(certificate).is_some_and(|pattern| matches_host(&pattern, host))
    }
}

/// The leftmost label of `pattern` may have one wildcard, as in `kafka-*.example.com`.
fn matches_host(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.to_ascii_lowercase());
    let Some((prefix, suffix)) = pattern.split_once('*') else { return pattern == host };

    // A partial wildcard must not match Punycode, because a part of the encoded label is not a part of the Unicode
    // label.
    let splits_punycode = host.starts_with("xn--") && !pattern.starts_with("*.");

    // Java forbids `*.com` below public CAs. We cannot tell those from private ones, so no CA may issue it.
    let has_domain = suffix.matches('.').count() >= 2;
    let matched = host.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    !prefix.contains('.') && has_domain && !splits_punycode && matched.is_some_and(|it| !it.contains('.'))
}
