//! Validates one certification path (RFC 5280 section 6), with the checks of Java's `PKIXCertPathValidator` and
//! `EndEntityChecker`. The parent module finds the path and verifies its signatures.

use super::constraints::{self, Constraints};
use super::{Certificate, Rejected, Role};
use crate::tls::certificate::check_validity;
use rustls::pki_types::UnixTime;
use x509_parser::der_parser::{Oid, oid};
use x509_parser::extensions::ParsedExtension as Extension;
use x509_parser::prelude::{X509Certificate, X509Version};

const ANY_POLICY: Oid<'static> = oid!(2.5.29.32.0);
/// Java accepts Netscape's and Microsoft's Server Gated Cryptography as `serverAuth`.
const SERVER_GATED: [Oid<'static>; 2] = [oid!(2.16.840.1.113730.4.1), oid!(1.3.6.1.4.1.311.10.3.3)];
const NS_CERT_TYPE: Oid<'static> = oid!(2.16.840.1.113730.1.1);
/// The extensions that may be critical.
const ENFORCED: [Oid<'static>; 9] = [
    oid!(2.5.29.15), // keyUsage
    oid!(2.5.29.17), // subjectAltName
    oid!(2.5.29.19), // basicConstraints
    oid!(2.5.29.30), // nameConstraints
    oid!(2.5.29.32), // certificatePolicies
    oid!(2.5.29.33), // policyMappings
    oid!(2.5.29.36), // policyConstraints
    oid!(2.5.29.37), // extendedKeyUsage
    oid!(2.5.29.54), // inhibitAnyPolicy
];

/// Checks a `path` that starts with the peer's certificate and ends with the one that `anchor` signed.
pub(super) fn validate(
    path: &[&Certificate<'_>],
    anchor: &Certificate<'_>,
    role: Role,
    now: UnixTime,
) -> Result<(), Rejected> {
    assert!(!path.is_empty(), "a path starts with the peer's certificate");
    if !may_anchor(anchor) {
        return Err(Rejected::IssuerNotCa);
    }

    for (index, certificate) in path.iter().enumerate() {
        check_extensions(certificate).map_err(|why| certificate.invalid(&why))?;
        if index > 0 {
            check_intermediate(certificate, &path[..index], now).map_err(|why| certificate.invalid(&why))?;
        }
    }

    // Java ignores a trust anchor's name constraints, but we enforce them. The common name is checked only where it
    // serves as a hostname. Otherwise a root that is constrained to `example.com` could not issue `CN=alice`, which
    // Java accepts.
    if let Some(constraints) = Constraints::of(anchor).map_err(|why| anchor.invalid(&why))? {
        for certificate in constrained(path) {
            constraints.check(&constraints::names(certificate)).map_err(|why| anchor.invalid(&why))?;
        }
        if matches!(role, Role::Server { by_dns_name: true }) {
            constraints.check_common_name(path[0]).map_err(|why| anchor.invalid(&why))?;
        }
    }

    check_explicit_policy(path)
}

/// Checks that the peer's own certificate may be used in `role`. As in Java, its issuers' extended key usages do not
/// matter.
pub(super) fn check_usage(peer: &Certificate<'_>, role: Role) -> Result<(), Rejected> {
    for extension in peer.extensions() {
        let missing = match (extension.parsed_extension(), role) {
            (Extension::KeyUsage(usage), _) if !usage.digital_signature() => {
                return Err(peer.invalid("lacks digitalSignature in its keyUsage"));
            }
            (Extension::ExtendedKeyUsage(usage), Role::Client) if !usage.any && !usage.client_auth => {
                "clientAuth in its extendedKeyUsage"
            }
            (Extension::ExtendedKeyUsage(usage), Role::Server { .. })
                if !usage.any && !usage.server_auth && !usage.other.iter().any(|it| SERVER_GATED.contains(it)) =>
            {
                "serverAuth in its extendedKeyUsage"
            }
            (Extension::NSCertType(kind), Role::Client) if !kind.ssl_client() => "client in its nsCertType",
            (Extension::NSCertType(kind), Role::Server { .. }) if !kind.ssl_server() => "server in its nsCertType",
            _ => continue,
        };
        return Err(Rejected::Usage(missing));
    }
    Ok(())
}

/// Whether a truststore entry may issue certificates.
fn may_anchor(entry: &Certificate<'_>) -> bool {
    // Version 1 has no extensions. Java treats every version 1 entry as a CA. We accept only self-issued ones, because
    // `openssl x509 -req` issues client certificates of this version.
    if entry.version() == X509Version::V1 { entry.is_self_issued() } else { is_ca(entry) }
}

fn is_ca(certificate: &X509Certificate<'_>) -> bool {
    certificate.is_ca() && certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()))
}

fn check_extensions(certificate: &Certificate<'_>) -> Result<(), String> {
    for extension in certificate.extensions() {
        let (oid, is_enforced) = (&extension.oid, ENFORCED.contains(&extension.oid));
        if extension.critical && !is_enforced {
            return Err(format!("has the unsupported critical extension {oid}"));
        }

        match extension.parsed_extension() {
            // Ignoring a malformed extension could bypass a restriction.
            Extension::ParseError { .. } if is_enforced || *oid == NS_CERT_TYPE => {
                return Err(format!("has the malformed extension {oid}"));
            }
            Extension::CertificatePolicies(all)
                if extension.critical && all.iter().any(|it| it.policy_qualifiers.is_some()) =>
            {
                return Err("has critical policy qualifiers".to_owned());
            }
            Extension::PolicyMappings(all)
                if all
                    .mappings
                    .iter()
                    .any(|it| [&it.issuer_domain_policy, &it.subject_domain_policy].contains(&&ANY_POLICY)) =>
            {
                return Err("maps anyPolicy".to_owned());
            }
            _ => {}
        }
    }
    Ok(())
}

/// `below` is the path from the peer's certificate to the one that `issuer` signed.
fn check_intermediate(issuer: &Certificate<'_>, below: &[&Certificate<'_>], now: UnixTime) -> Result<(), String> {
    check_validity(issuer, now).map_err(|error| crate::tls::untimely(&error).unwrap_or_default())?;
    if !is_ca(issuer) {
        return Err("is not a CA, which needs basicConstraints CA:TRUE and keyUsage keyCertSign".to_owned());
    }

    let length_max = issuer.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint);
    if length_max.is_some_and(|max| constrained(below).skip(1).count() > max as usize) {
        return Err("has more CAs below it than its pathlen allows".to_owned());
    }

    let Some(constraints) = Constraints::of(issuer)? else { return Ok(()) };
    constrained(below).try_for_each(|certificate| {
        constraints.check(&constraints::names(certificate))?;
        constraints.check_common_name(certificate)
    })
}

/// The certificates that constraints apply to: all except self-issued intermediates, which a CA uses for key rollover.
fn constrained<'a, 'b>(path: &[&'a Certificate<'b>]) -> impl Iterator<Item = &'a Certificate<'b>> {
    path.iter().enumerate().filter(|(index, it)| *index == 0 || !it.is_self_issued()).map(|(_, it)| *it)
}

/// Where any certificate requires an explicit policy, all must share one. That implies a valid policy tree without
/// building it.
fn check_explicit_policy(path: &[&Certificate<'_>]) -> Result<(), Rejected> {
    let (mut requiring, mut has_mappings, mut allows_any, mut policies) = (None, false, true, Vec::new());
    for certificate in path {
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                Extension::PolicyConstraints(it) if it.require_explicit_policy.is_some() => {
                    requiring = Some(certificate)
                }
                Extension::PolicyMappings(_) => has_mappings = true,
                Extension::InhibitAnyPolicy(_) => allows_any = false,
                Extension::CertificatePolicies(listed) => policies.push(listed),
                _ => {}
            }
        }
    }
    let Some(requiring) = requiring else { return Ok(()) };

    let is_shared = |policy: &Oid<'_>| {
        let covers = |listed: &Oid<'_>| if *listed == ANY_POLICY { allows_any } else { listed == policy };
        policies.iter().all(|listed| listed.iter().any(|it| covers(&it.policy_id)))
    };
    if !has_mappings && policies.len() == path.len() && policies[0].iter().any(|it| is_shared(&it.policy_id)) {
        return Ok(());
    }
    Err(requiring.invalid("requires a policy that the whole chain lists, without policy mappings"))
}
