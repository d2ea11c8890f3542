//! Certificate chain validation with the rules of Java's `PKIXValidator`, so that a PKI that works with Kafka works
//! here.
//!
//! webpki implements the Web PKI's rules, which differ in both directions: it ignores key usage and treats every
//! truststore entry as a CA, and it rejects X.509 v1 certificates, `CA:TRUE` peers and most types of name constraints.
//! This module finds a path and verifies its signatures with rustls' algorithms; `path` validates it. The test in
//! `oracle` compares the verdicts with the JDK's.

mod constraints;
mod encoding;
mod names;
#[cfg(test)]
mod oracle;
mod path;

pub(super) use encoding::malformed_name;
pub(super) use names::is_for_host;

use super::certificate::{check_validity, name, parse};
use super::{Trusted, untimely};
use encoding::content;
use names::CanonicalName;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Version};

/// The most certificates that a peer may send: Java's `jdk.tls.maxCertificateChainLength`.
const CHAIN_LENGTH_MAX: usize = 10;
/// The most intermediates in a path that is built from an unordered chain, as in Java.
const INTERMEDIATES_MAX: usize = 5;
/// The most candidate paths and signature checks for one chain. Ten certificates with the same subject would otherwise
/// cause thousands.
const STEPS_MAX: u32 = 64;

/// Why a peer's certificate is rejected. Each message continues a sentence about the peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Rejected {
    /// No path leads to the truststore.
    #[error("its certificate is not trusted: ssl.truststore.location is not set, or has neither it nor its CA")]
    Untrusted,
    /// The path ends at a truststore entry that is not a CA, and so cannot issue certificates.
    #[error(
        "its certificate is not trusted: the truststore's entry for its issuer is not a CA; add the certificate itself \
         to the truststore, or issue it from a CA with basicConstraints CA:TRUE and keyUsage keyCertSign"
    )]
    IssuerNotCa,
    /// It has expired or is not valid yet.
    #[error("its certificate {0}; renew it, or check the clocks")]
    Validity(String),
    /// Its extended key usage or Netscape certificate type does not allow the peer's role, client or server.
    #[error("its certificate lacks {0}; a client's must be for clients, a node's for servers and for clients")]
    Usage(&'static str),
    /// It does not name the host that was dialed.
    #[error(
        "its certificate is not valid for {host}, but for [{names}]; name that host in it, or set \
         ssl.endpoint.identification.algorithm to an empty value"
    )]
    Hostname {
        /// The host that was dialed.
        host: String,
        /// The hosts among the certificate's subject alternative names.
        names: String,
    },
    /// The chain breaks another rule.
    #[error("its certificate is refused: {0}")]
    Invalid(String),
}

/// Whether the peer is the TLS client or the TLS server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Server {
        /// Hostname verification will check a DNS name, which the common name may match.
        by_dns_name: bool,
    },
}

/// Validates chains against one truststore.
#[derive(Debug)]
pub(super) struct Validator {
    /// The truststore's certificates, each with its subject, so that a handshake parses only the entries that it needs.
    entries: Vec<(CanonicalName, CertificateDer<'static>)>,
    algorithms: &'static [&'static dyn SignatureVerificationAlgorithm],
}

impl Validator {
    pub(super) fn new(
        trusted: &Trusted,
        algorithms: &'static [&'static dyn SignatureVerificationAlgorithm],
    ) -> Validator {
        let entry = |der: &CertificateDer<'static>| Some((CanonicalName::of(parse(der)?.subject()), der.clone()));
        Validator { entries: trusted.certificates().iter().filter_map(entry).collect(), algorithms }
    }

    /// Whether exactly this certificate is in the truststore.
    pub(super) fn is_pinned(&self, certificate: &CertificateDer<'_>) -> bool {
        self.entries.iter().any(|(_, entry)| entry == certificate)
    }

    /// Validates a peer's certificate with the `others` that it sent.
    pub(super) fn validate(
        &self,
        peer: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Rejected> {
        if others.len() >= CHAIN_LENGTH_MAX {
            return Err(Rejected::Invalid(format!("its chain has more than {CHAIN_LENGTH_MAX} certificates")));
        }
        let chain: Option<Vec<_>> = [peer].into_iter().chain(others).map(|der| Certificate::parse(der)).collect();
        let chain = chain.ok_or_else(|| Rejected::Invalid("its chain has a malformed certificate".to_owned()))?;

        // Java checks neither the dates nor the usage of a truststore entry.
        if self.is_pinned(peer) {
            return Ok(());
        }
        let peer = &chain[0];
        check_validity(peer, now).map_err(|error| Rejected::Validity(untimely(&error).unwrap_or_default()))?;

        let mut search = Search { validator: self, role, now, steps: 0, rejected: Rejected::Untrusted };
        let is_valid = match self.ordered_path(&chain) {
            Some(path) => search.is_anchored(&Vec::from_iter(path), &|anchor| path[path.len() - 1].identifies(anchor)),
            None => search.extend(&mut vec![peer], &chain[1..]),
        };
        if is_valid { path::check_usage(peer, role) } else { Err(search.rejected) }
    }

    fn entries_named(&self, subject: &CanonicalName) -> impl Iterator<Item = Certificate<'_>> {
        self.entries.iter().filter(move |(name, _)| name == subject).filter_map(|(_, der)| Certificate::parse(der))
    }

    /// Returns the prefix of `chain` that leads to the truststore in the order sent, if there is one. Java then tries
    /// no other path.
    fn ordered_path<'a, 'b>(&self, chain: &'a [Certificate<'b>]) -> Option<&'a [Certificate<'b>]> {
        for (index, certificate) in chain.iter().enumerate().skip(1) {
            if certificate.subject != chain[index - 1].issuer {
                return None;
            }
            if self.entries_named(&certificate.subject).any(|it| it.public_key().raw == certificate.public_key().raw) {
                return Some(&chain[..index]);
            }
        }
        self.entries_named(&chain.last()?.issuer).next().map(|_| chain)
    }

    fn check_signature(&self, certificate: &Certificate<'_>, issuer: &Certificate<'_>) -> Result<(), Rejected> {
        let (signed, signature) = (certificate.tbs_certificate.as_ref(), &certificate.signature_value.data);
        let named = content(certificate.as_raw()).and_then(|fields| content(fields.get(signed.len()..)?));
        let mut algorithms = self.algorithms.iter().filter(|it| Some(&*it.signature_alg_id()) == named).peekable();
        if algorithms.peek().is_none() {
            let oid = &certificate.signature_algorithm.algorithm;
            return Err(certificate.invalid(&format!("is signed with the unsupported algorithm {oid}; use SHA-256")));
        }

        // A wrong signature usually comes from another CA of the same name.
        if algorithms.any(|it| has_signed(issuer, *it, signed, signature)) { Ok(()) } else { Err(Rejected::Untrusted) }
    }
}

/// Whether the public key of `signer` is of the type that `algorithm` needs, and verifies `signature`.
pub(super) fn has_signed(
    signer: &X509Certificate<'_>,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.public_key();
    content(key.raw).and_then(content) == Some(&*algorithm.public_key_alg_id())
        && algorithm.verify_signature(&key.subject_public_key.data, message, signature).is_ok()
}

/// The search for a valid path. Paths start with the peer's certificate.
struct Search<'a> {
    validator: &'a Validator,
    role: Role,
    now: UnixTime,
    steps: u32,
    /// The most specific failure so far.
    rejected: Rejected,
}

impl Search<'_> {
    /// Whether `path` is valid as it is, or with more certificates from `pool`.
    fn extend<'a, 'b>(&mut self, path: &mut Vec<&'a Certificate<'b>>, pool: &'a [Certificate<'b>]) -> bool {
        // Java's path builder ignores key identifiers, but checks the dates of an anchor above an intermediate.
        let (last, now) = (path[path.len() - 1], self.now);
        let selects = |anchor: &Certificate<'_>| {
            last.is_within(anchor) && (path.len() == 1 || check_validity(anchor, now).is_ok())
        };
        if self.is_anchored(path, &selects) {
            return true;
        }

        for issuer in pool.iter().filter(|it| it.subject == last.issuer) {
            let is_loop = path.iter().any(|it| it.as_raw() == issuer.as_raw());
            if is_loop || path.len() > INTERMEDIATES_MAX || self.step().is_err() {
                continue;
            }
            path.push(issuer);
            if self.extend(path, pool) {
                return true;
            }
            path.pop();
        }
        false
    }

    /// Whether a truststore entry that the caller `selects` issued the last certificate, and the path is valid with it.
    fn is_anchored(&mut self, path: &[&Certificate<'_>], selects: &dyn Fn(&Certificate<'_>) -> bool) -> bool {
        let last = path[path.len() - 1];
        for anchor in self.validator.entries_named(&last.issuer).filter(selects) {
            match self.check_signatures(path, &anchor).and_then(|()| path::validate(path, &anchor, self.role, self.now))
            {
                Ok(()) => return true,
                Err(Rejected::Untrusted) => {}
                Err(why) => self.rejected = why,
            }
        }
        false
    }

    /// Verifies the signatures from the trust anchor down, so that no time is spent on keys and constraints that a peer
    /// has forged.
    fn check_signatures(&mut self, path: &[&Certificate<'_>], anchor: &Certificate<'_>) -> Result<(), Rejected> {
        let mut issuer = anchor;
        for certificate in path.iter().rev() {
            self.step()?;
            self.validator.check_signature(certificate, issuer)?;
            issuer = certificate;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Rejected> {
        self.steps += 1;
        if self.steps <= STEPS_MAX { Ok(()) } else { Err(Rejected::Untrusted) }
    }
}

/// A well-formed certificate, not yet trusted.
struct Certificate<'a> {
    parsed: X509Certificate<'a>,
    subject: CanonicalName,
    issuer: CanonicalName,
}

impl<'a> std::ops::Deref for Certificate<'a> {
    type Target = X509Certificate<'a>;

    fn deref(&self) -> &Self::Target {
        &self.parsed
    }
}

impl<'a> Certificate<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let parsed = encoding::parse(der)?;
        let (subject, issuer) = (CanonicalName::of(parsed.subject()), CanonicalName::of(parsed.issuer()));
        Some(Certificate { parsed, subject, issuer })
    }

    fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether its authority key identifier, if any, matches `issuer`.
    fn identifies(&self, issuer: &Certificate<'_>) -> bool {
        self.extensions().iter().all(|extension| {
            let ParsedExtension::AuthorityKeyIdentifier(wanted) = extension.parsed_extension() else { return true };
            let has_key = issuer.extensions().iter().all(|it| match (it.parsed_extension(), &wanted.key_identifier) {
                (ParsedExtension::SubjectKeyIdentifier(own), Some(wanted)) => own == wanted,
                _ => true,
            });
            let has_serial = wanted.authority_cert_serial.is_none_or(|it| it == issuer.raw_serial());
            has_key && (has_serial || issuer.version() == X509Version::V1)
        })
    }

    /// Whether its validity period lies within that of `issuer`. An X.509 v3 issuer is exempt from this check.
    fn is_within(&self, issuer: &Certificate<'_>) -> bool {
        let period = [self.validity().not_before, self.validity().not_after];
        issuer.version() == X509Version::V3 || period.into_iter().all(|time| issuer.validity().is_valid_at(time))
    }

    /// Rejects this certificate, with a message that consists of its subject followed by `why`.
    fn invalid(&self, why: &str) -> Rejected {
        Rejected::Invalid(format!("{} {}", crate::printable(&name(self.subject())), crate::printable(why)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Verifier;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
    use rustls::client::danger::ServerCertVerifier;
    use rustls::server::danger::ClientCertVerifier;

    const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);

    fn params(name: &str, is_ca: IsCa) -> CertificateParams {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        params
    }

    /// Whether `peer` is accepted as a client, and as the server `host`.
    fn accepts(entry: &rcgen::Certificate, peer: &rcgen::Certificate, host: &str) -> [bool; 2] {
        let verifier = Verifier::new(&Trusted::from_pem(entry.pem().as_bytes()).unwrap()).unwrap();
        let (chain, now) = ([entry.der().clone()], UnixTime::now());
        [
            verifier.verify_client_cert(peer.der(), &chain, now).is_ok(),
            verifier.verify_server_cert(peer.der(), &chain, &host.try_into().unwrap(), &[], now).is_ok(),
        ]
    }

    #[test]
    fn only_a_ca_issues_certificates() {
        for (is_ca, key_usages, issues) in [
            (IsCa::ExplicitNoCa, vec![], false),
            (IsCa::NoCa, vec![], false),
            (IsCa::NoCa, vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature], false),
            (CA, vec![KeyUsagePurpose::DigitalSignature], false),
            (CA, vec![KeyUsagePurpose::KeyCertSign], true),
            (CA, vec![], true),
        ] {
            let case = format!("{is_ca:?} {key_usages:?}");
            let (key, mut alice) = (KeyPair::generate().unwrap(), params("alice", is_ca));
            alice.key_usages = key_usages;
            let entry = alice.self_signed(&key).unwrap();
            assert_eq!(accepts(&entry, &entry, "alice"), [true; 2], "{case}");

            for admin in [params("admin", IsCa::NoCa), params("admin", CA)] {
                let admin = admin.signed_by(&key, &Issuer::from_params(&alice, &key)).unwrap();
                assert_eq!(accepts(&entry, &admin, "admin"), [issues; 2], "{case}");
            }
        }
    }

    #[test]
    fn a_wildcard_covers_no_top_level_domain_and_no_underscore() {
        let key = KeyPair::generate().unwrap();
        for (pattern, host, is_valid) in
            [("*.a.test", "b.a.test", true), ("*.a.test", "b_c.a.test", false), ("*.test", "a.test", false)]
        {
            let entry = params(pattern, IsCa::NoCa).self_signed(&key).unwrap();
            assert_eq!(accepts(&entry, &entry, host), [true, is_valid], "{pattern} for {host}");
        }
    }

    #[test]
    fn a_constrained_root_cannot_name_other_hosts_in_the_common_name() {
        let (key, mut root) = (KeyPair::generate().unwrap(), params("root", CA));
        let permitted_subtrees = vec![rcgen::GeneralSubtree::DnsName("ours.test".to_owned())];
        root.name_constraints = Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        let entry = root.self_signed(&key).unwrap();

        for (host, is_valid) in [("a.ours.test", true), ("a.theirs.test", false)] {
            let mut peer = params(host, IsCa::NoCa);
            peer.subject_alt_names.clear();
            let peer = peer.signed_by(&key, &Issuer::from_params(&root, &key)).unwrap();
            assert_eq!(accepts(&entry, &peer, host), [true, is_valid], "{host}");
        }
    }

    #[test]
    fn a_reissued_certificate_is_not_pinned() {
        let (key, mut alice) = (KeyPair::generate().unwrap(), params("alice", IsCa::NoCa));
        let entry = alice.self_signed(&key).unwrap();
        alice.serial_number = Some(2.into());
        assert_eq!(accepts(&entry, &alice.self_signed(&key).unwrap(), "alice"), [false; 2]);

        alice.subject_alt_names = params("broker", IsCa::NoCa).subject_alt_names;
        assert_eq!(accepts(&entry, &alice.self_signed(&key).unwrap(), "broker"), [false; 2]);
    }
}
