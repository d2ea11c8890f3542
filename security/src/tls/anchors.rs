//! Which entries of a trust store may anchor a peer's certificate chain.
//!
//! A trust store holds CAs, and often the certificates of single clients and brokers too. webpki treats every anchor as a CA, so it
//! must never be given the latter for another peer's chain: their owners could issue themselves any principal.

use super::Trusted;
use super::certificate::{hosts, parse};
use rustls::RootCertStore;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use std::collections::BTreeSet;
use std::sync::Arc;
use x509_parser::prelude::{X509Certificate, X509Version};

/// A trust store, split into CAs and certificates that authenticate only their owner.
#[derive(Debug)]
pub struct Anchors {
    cas: Arc<RootCertStore>,
    pinned: Vec<(Owner, CertificateDer<'static>)>,
}

/// What a renewal leaves unchanged. As in Java, a self-signed certificate can be renewed without updating trust stores.
#[derive(Debug, PartialEq, Eq)]
struct Owner {
    subject: Vec<u8>,
    public_key: Vec<u8>,
    hosts: BTreeSet<String>,
}

impl Anchors {
    /// Sorts the entries of a trust store.
    pub fn new(trusted: &Trusted) -> Anchors {
        let (mut cas, mut pinned) = (RootCertStore::empty(), Vec::new());
        for entry in trusted.certificates() {
            let Some(parsed) = parse(entry) else { continue };
            if is_ca(&parsed) {
                cas.add_parsable_certificates([entry.clone()]);
            } else {
                pinned.push((Owner::of(&parsed), entry.clone()));
            }
        }
        Anchors { cas: Arc::new(cas), pinned }
    }

    /// The anchors for the chain that starts with `peer`: the CAs, and the peer's own entry. May be empty.
    pub fn for_peer(&self, peer: &CertificateDer<'_>) -> Arc<RootCertStore> {
        let mut roots = Arc::clone(&self.cas);
        if !self.pinned.is_empty()
            && let Some(peer) = parse(peer).as_ref().map(Owner::of)
            && let Some((_, entry)) = self.pinned.iter().find(|(owner, _)| *owner == peer)
        {
            Arc::make_mut(&mut roots).add_parsable_certificates([entry.clone()]);
        }
        roots
    }
}

impl Owner {
    fn of(certificate: &X509Certificate<'_>) -> Owner {
        Owner {
            subject: certificate.subject().as_raw().to_vec(),
            public_key: certificate.public_key().raw.to_vec(),
            hosts: hosts(certificate),
        }
    }
}

/// For a client that chooses anchors before it connects: whether `entry` is a CA, or is itself valid for `host`.
pub(crate) fn may_anchor_host(entry: &CertificateDer<'_>, host: &str) -> bool {
    let names_host = |name| ParsedCertificate::try_from(entry).is_ok_and(|it| verify_server_name(&it, &name).is_ok());
    parse(entry).as_ref().is_some_and(is_ca) || ServerName::try_from(host).is_ok_and(names_host)
}

/// Whether a trusted certificate may issue others, as in Java's `PKIXValidator`.
pub(super) fn is_ca(certificate: &X509Certificate<'_>) -> bool {
    // Version 1 has no extensions. Java takes all of them for CAs; we take only roots, because `openssl x509 -req` issues client
    // certificates of this version.
    if certificate.version() == X509Version::V1 {
        return certificate.subject().as_raw() == certificate.issuer().as_raw();
    }
    certificate.is_ca() && certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Verifier;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::UnixTime;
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
            assert!(may_anchor_host(entry.der(), "alice"), "{case}");
            assert_eq!(may_anchor_host(entry.der(), "admin"), issues, "{case}");

            // A peer with CA:TRUE takes the verifier's own path instead of webpki's.
            for admin in [params("admin", IsCa::NoCa), params("admin", CA)] {
                let admin = admin.signed_by(&key, &Issuer::from_params(&alice, &key)).unwrap();
                assert_eq!(accepts(&entry, &admin, "admin"), [issues; 2], "{case}");
            }
        }
    }

    #[test]
    fn a_pinned_certificate_can_be_renewed_but_gains_no_hosts() {
        let (key, mut alice) = (KeyPair::generate().unwrap(), params("alice", IsCa::NoCa));
        let entry = alice.self_signed(&key).unwrap();
        alice.serial_number = Some(2.into());
        assert_eq!(accepts(&entry, &alice.self_signed(&key).unwrap(), "alice"), [true; 2]);

        alice.subject_alt_names = params("broker", IsCa::NoCa).subject_alt_names;
        assert_eq!(accepts(&entry, &alice.self_signed(&key).unwrap(), "broker"), [false; 2]);
    }
}
