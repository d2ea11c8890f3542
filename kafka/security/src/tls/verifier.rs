//! The one certificate verifier, for every listener and every outgoing connection. It adapts [`pkix`] to rustls.

use super::certificate::{self, parse};
use super::pkix::{self, Rejected, Role, Validator};
use super::{Identity, TlsError, Trusted, provider};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

/// The subject of every certificate from [`self_signed`](super::self_signed). Two certificates that share it may be
/// unrelated.
const GENERATED_SUBJECT: &str = "CN=rcgen self signed cert";

/// Verifies the peer's certificate, on a server or on a client.
#[derive(Debug)]
pub struct Verifier {
    validator: Validator,
    exempt: Exempt,
    /// The subjects of all truststore entries, which Java also sends. A client offers a self-signed certificate only if
    /// its subject is listed.
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Whether hostname verification is enabled (`ssl.endpoint.identification.algorithm`).
    pub checks_names: bool,
    /// Whether a client must present a certificate (`ssl.client.auth=required`).
    pub is_mandatory: bool,
    /// Whether the `CertificateRequest` lists the truststore's subjects, so that a client can choose among its
    /// certificates.
    pub names_authorities: bool,
}

/// The truststore entries that are exempt from hostname verification. Java exempts none.
#[derive(Debug)]
enum Exempt {
    None,
    /// This certificate, and those with its subject.
    Shared(CertificateDer<'static>),
    /// All entries except client-only certificates.
    Nodes,
}

impl Exempt {
    fn covers(&self, certificate: &CertificateDer<'_>) -> bool {
        match self {
            Exempt::None => false,
            Exempt::Shared(own) if own == certificate => true,
            Exempt::Shared(own) => certificate::subject(own)
                .filter(|subject| !subject.is_empty() && subject != GENERATED_SUBJECT)
                .is_some_and(|subject| certificate::subject(certificate) == Some(subject)),
            // Earlier releases ignored the usages of an entry with `CA:TRUE`, so a node may have any.
            Exempt::Nodes => parse(certificate).is_some_and(|it| {
                it.is_ca()
                    || it
                        .extended_key_usage()
                        .is_ok_and(|usage| usage.is_none_or(|it| it.value.server_auth || it.value.any))
            }),
        }
    }
}

impl Verifier {
    /// Creates a verifier that requires a client certificate and verifies hostnames.
    pub fn new(trusted: &Trusted) -> Result<Verifier, TlsError> {
        let algorithms = provider().signature_verification_algorithms;
        Ok(Verifier {
            validator: Validator::new(trusted, algorithms.all),
            exempt: Exempt::None,
            subjects: trusted.roots().subjects(),
            algorithms,
            checks_names: true,
            is_mandatory: true,
            names_authorities: false,
        })
    }

    /// Skips hostname verification for truststore entries with the subject of `own`: one certificate that all nodes
    /// share, and its successor during a rotation.
    #[must_use]
    pub(super) fn sharing(self, own: &Identity) -> Verifier {
        Verifier { exempt: Exempt::Shared(own.certificate().clone()), ..self }
    }

    /// Skips hostname verification for every server certificate that is itself in the truststore. Use it when the
    /// truststore lists the nodes of a cluster.
    #[must_use]
    pub fn for_node_links(self) -> Verifier {
        Verifier { exempt: Exempt::Nodes, ..self }
    }

    /// Validates a server's certificate with the rest of its `chain`, and verifies the hostname.
    pub fn check_server(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Rejected> {
        let by_dns_name = self.checks_names && matches!(host, ServerName::DnsName(_));
        self.validator.validate(certificate, chain, Role::Server { by_dns_name }, now)?;
        self.check_host(certificate, host)
    }

    /// Validates a client's certificate with the rest of its `chain`.
    pub fn check_client(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Rejected> {
        self.validator.validate(certificate, chain, Role::Client, now)
    }

    /// Verifies only the hostname, not the chain.
    pub fn check_name(&self, certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
        self.check_host(certificate, host).map_err(|why| Error::General(why.to_string()))
    }

    fn check_host(&self, certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Rejected> {
        if !self.checks_names || (self.validator.is_pinned(certificate) && self.exempt.covers(certificate)) {
            return Ok(());
        }

        // rustls accepts a host name with an underscore, but Java's `HostnameChecker` does not.
        if host.to_str().contains('_') {
            return Err(Rejected::Invalid(format!(
                "the host name {} has an underscore; rename the host, or set ssl.endpoint.identification.algorithm to an empty value",
                host.to_str()
            )));
        }

        let parsed = parse(certificate);
        if parsed.as_ref().is_some_and(|it| pkix::is_for_host(it, host)) {
            return Ok(());
        }
        if let Some(name) = parsed.as_ref().and_then(pkix::malformed_name) {
            let name = crate::printable(&name.to_string());
            return Err(Rejected::Invalid(format!(
                "its alternative name {name} is malformed; reissue it without that name"
            )));
        }
        let names = Vec::from_iter(parsed.iter().flat_map(certificate::hosts));
        Err(Rejected::Hostname { host: host.to_str().into_owned(), names: crate::printable(&names.join(", ")) })
    }
}

/// Formats the reason with the certificate's subject and issuer, for the log.
pub(super) fn explain(why: &Rejected, certificate: &CertificateDer<'_>) -> String {
    let Some(parsed) = parse(certificate) else { return why.to_string() };
    let [subject, issuer] = [parsed.subject(), parsed.issuer()].map(|it| crate::printable(&certificate::name(it)));
    format!("{why} (subject {subject}, signed by {issuer})")
}

/// Describes a validity period error, such as "expired 3 days ago". Returns `None` for any other error.
pub fn untimely(error: &CertificateError) -> Option<String> {
    let span = |one: &UnixTime, other: &UnixTime| match one.as_secs().abs_diff(other.as_secs()) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    };
    match error {
        CertificateError::ExpiredContext { time, not_after } => Some(format!("expired {} ago", span(time, not_after))),
        CertificateError::Expired => Some("expires before its validity period starts".to_owned()),
        CertificateError::NotValidYetContext { time, not_before } => {
            Some(format!("is valid only in {}", span(time, not_before)))
        }
        _ => None,
    }
}

/// The handshake signature checks of both of rustls' traits. rustls' helpers would parse the certificate again, by
/// webpki's rules.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let signer = parse(certificate).ok_or(CertificateError::BadEncoding)?;

            // In TLS 1.2 a scheme leaves the curve open, so it maps to several algorithms.
            let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
            let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
            let is_valid = algorithms.any(|it| pkix::has_signed(&signer, *it, message, signature.signature()));
            is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let signer = parse(certificate).ok_or(CertificateError::BadEncoding)?;
            verify_tls13_signature_with_raw_key(message, &signer.public_key().raw.into(), signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_server(certificate, chain, host, now).map_err(|why| Error::General(explain(&why, certificate)))?;
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        if self.names_authorities { &self.subjects } else { &[] }
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_client(certificate, chain, now).map_err(|why| Error::General(explain(&why, certificate)))?;
        Ok(ClientCertVerified::assertion())
    }

    signatures!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::authority::Authority;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
    use std::sync::Arc;

    fn issue(ca: &Authority, name: &str) -> Identity {
        let pem = ca.issue(name, &[]).unwrap();
        Identity::from_pem(pem.as_bytes(), pem.as_bytes()).unwrap()
    }

    #[test]
    fn only_pinned_node_certificates_skip_hostname_verification() {
        let ca = Authority::new("ca").unwrap();
        let peers = ["nodes", "nodes", "client", "nodes"].map(|name| issue(&ca, name));
        let root = Trusted::from_pem(ca.certificate.as_bytes()).unwrap();
        let trusted = peers[..3].iter().fold(root, |all, pinned| Trusted::with_own(Some(&all), pinned));
        let host = "elsewhere".try_into().unwrap();
        let accepted = |verifier: Verifier| {
            peers.each_ref().map(|it| verifier.check_server(it.certificate(), &[], &host, UnixTime::now()).is_ok())
        };

        let new = || Verifier::new(&trusted).unwrap();
        assert_eq!(accepted(new()), [false; 4]);
        assert_eq!(accepted(new().sharing(&peers[0])), [true, true, false, false]);
        assert_eq!(accepted(new().for_node_links()), [true, true, true, false]);
    }

    #[test]
    fn generated_certificates_do_not_stand_in_for_each_other() {
        let [own, other] = ["own", "other"].map(|host| {
            let pem = crate::tls::self_signed(&[host.to_owned()]).unwrap();
            Identity::from_pem(pem.as_bytes(), pem.as_bytes()).unwrap()
        });
        let trusted = Trusted::with_own(Some(&Trusted::with_own(None, &own)), &other);
        let (verifier, host) = (Verifier::new(&trusted).unwrap().sharing(&own), "elsewhere".try_into().unwrap());
        assert_eq!([own, other].map(|it| verifier.check_name(it.certificate(), &host).is_ok()), [true, false]);
    }

    #[test]
    fn a_pinned_client_certificate_is_not_a_node() {
        use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let key = rcgen::KeyPair::generate().unwrap();
        for (usages, is_node) in [(vec![], true), (vec![ClientAuth, ServerAuth], true), (vec![ClientAuth], false)] {
            let mut params = rcgen::CertificateParams::default();
            params.extended_key_usages = usages;
            let pinned = params.self_signed(&key).unwrap();
            let verifier =
                Verifier::new(&Trusted::from_pem(pinned.pem().as_bytes()).unwrap()).unwrap().for_node_links();
            assert_eq!(verifier.check_name(pinned.der(), &"node".try_into().unwrap()).is_ok(), is_node);
        }
    }

    #[test]
    fn a_certificate_is_useless_without_its_key() {
        let ca = Authority::new("ca").unwrap();
        let [owner, other] = ["host"; 2].map(|name| issue(&ca, name));
        let verifier = Arc::new(Verifier::new(&Trusted::with_own(None, &owner)).unwrap());
        for (version, signer) in rustls::ALL_VERSIONS.iter().flat_map(|it| [(*it, &owner), (*it, &other)]) {
            let key = provider().key_provider.load_private_key(signer.clone().into_parts().1).unwrap();
            let presented = SingleCertAndKey::from(CertifiedKey::new(vec![owner.certificate().clone()], key));
            let server = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[version]).unwrap();
            let mut server =
                ServerConnection::new(server.with_no_client_auth().with_cert_resolver(Arc::new(presented)).into())
                    .unwrap();
            let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[version]).unwrap();
            let client = client.dangerous().with_custom_certificate_verifier(verifier.clone()).with_no_client_auth();
            let mut client = ClientConnection::new(client.into(), "host".try_into().unwrap()).unwrap();

            let (mut hello, mut flight) = (Vec::new(), Vec::new());
            client.write_tls(&mut hello).unwrap();
            server.read_tls(&mut &hello[..]).unwrap();
            server.process_new_packets().unwrap();
            server.write_tls(&mut flight).unwrap();
            client.read_tls(&mut &flight[..]).unwrap();
            assert_eq!(client.process_new_packets().is_ok(), *signer == owner, "{version:?}");
        }
    }
}
