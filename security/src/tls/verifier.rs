//! Whether the other side's certificate is believed. That is webpki's to say, but for some things that Java accepts and Kafka's guides
//! make: a certificate that is itself in the trust store, one of version 1 or that calls itself an authority, and a host that is only in the common name.

use super::anchors::{Anchors, is_ca};
use super::certificate::{self, check_times, has_common_name, is_version_1, parse};
use super::{TlsError, Trusted, provider};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;
use x509_parser::extensions::ParsedExtension::{BasicConstraints, KeyUsage};
use x509_parser::prelude::X509Certificate;

const UNKNOWN: &str =
    "its certificate is not trusted: ssl.truststore.location is not set, or has neither it nor its signer";
const NOT_A_CA: &str = "its certificate is not trusted: the trust store's entry for its issuer is not a CA; add the certificate itself \
                        to the trust store, or issue it from a CA with basicConstraints CA:TRUE and keyUsage keyCertSign";

/// Looks at the other side's certificate, as a server or as a client.
#[derive(Debug)]
pub struct Verifier {
    trusted: Trusted,
    anchors: Anchors,
    /// Of all entries, as Java sends them: a client offers a self-signed certificate only if its subject is listed.
    subjects: Vec<DistinguishedName>,
    provider: Arc<CryptoProvider>,
    algorithms: WebPkiSupportedAlgorithms,
    /// A server's certificate must name the host that was called (`ssl.endpoint.identification.algorithm`).
    pub checks_names: bool,
    /// A client must show one.
    pub is_mandatory: bool,
    /// Clients are told whom the server believes, so that they can choose among their certificates.
    pub names_authorities: bool,
}

impl Verifier {
    /// One that insists on all.
    pub fn new(trusted: &Trusted) -> Result<Verifier, TlsError> {
        let provider = provider();
        Ok(Verifier {
            trusted: trusted.clone(),
            anchors: Anchors::new(trusted),
            subjects: trusted.roots().subjects(),
            algorithms: provider.signature_verification_algorithms,
            provider,
            checks_names: true,
            is_mandatory: true,
            names_authorities: false,
        })
    }

    /// Fails unless a server's certificate may be that of `host`. One that is trusted itself may be that of all nodes.
    pub fn check_name(&self, certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
        let is_named = !self.checks_names
            || self.trusted.contains(certificate)
            || ParsedCertificate::try_from(certificate).is_ok_and(|it| verify_server_name(&it, host).is_ok())
            || matches!(host, ServerName::DnsName(name) if parse(certificate).is_some_and(|it| has_common_name(&it, name.as_ref())));
        if is_named {
            return Ok(());
        }
        let hosts = parse(certificate).map(|it| Vec::from_iter(certificate::hosts(&it))).unwrap_or_default();
        Err(Error::General(format!(
            "its certificate is not valid for {}, but for [{}]; name that host in it, or set ssl.endpoint.identification.algorithm to nothing",
            host.to_str(),
            crate::printable(&hosts.join(", "))
        )))
    }

    /// What becomes of webpki's `verdict`.
    fn judge(&self, certificate: &CertificateDer<'_>, verdict: Result<(), Error>, now: UnixTime) -> Result<(), Error> {
        let Err(Error::InvalidCertificate(error)) = verdict else { return verdict };
        let parsed = parse(certificate).ok_or(CertificateError::BadEncoding)?;
        let error = check_times(&parsed, now).err().unwrap_or(error);
        // webpki has stopped before it looked at purposes and critical extensions.
        let is_unrestricted = matches!(parsed.extended_key_usage(), Ok(None))
            && parsed
                .extensions()
                .iter()
                .all(|it| !it.critical || matches!(it.parsed_extension(), BasicConstraints(_) | KeyUsage(_)));
        let is_simple = is_version_1(certificate) || (parsed.is_ca() && is_unrestricted);
        let why = match (untimely(&error), &error) {
            (Some(when), _) => format!("its certificate {when}; renew it, or look at the clocks"),
            (_, CertificateError::InvalidPurposeContext { .. }) => {
                format!("{error}; a client's must be for clients, a node's for servers and for clients")
            }
            // It needs no signer, and may call itself an authority, as those of `openssl req -x509` do.
            _ if self.trusted.contains(certificate) => return Ok(()),
            _ if is_simple && self.has_signed(&parsed) => return Ok(()),
            _ if self.has_non_ca_issuer(&parsed) => NOT_A_CA.to_owned(),
            _ if is_simple => {
                format!("{UNKNOWN}; one of version 1, or with CA:TRUE, is not followed through other certificates")
            }
            // The latter where a trusted authority has the signer's name and another key.
            (_, CertificateError::UnknownIssuer | CertificateError::BadSignature) => UNKNOWN.to_owned(),
            _ => format!("its certificate is refused: {error}"),
        };
        let [subject, issuer] = [parsed.subject(), parsed.issuer()].map(|it| crate::printable(&certificate::name(it)));
        Err(Error::General(format!("{why} (subject {subject}, signed by {issuer})")))
    }

    /// Whether a trusted authority has signed it itself. One that may sign only some names has not: they are not checked here.
    fn has_signed(&self, certificate: &X509Certificate<'_>) -> bool {
        let (signed, signature) = (certificate.tbs_certificate.as_ref(), &certificate.signature_value.data);
        let authorities = self.trusted.certificates().iter().filter_map(parse).filter(is_ca);
        let mut named = authorities.filter(|it| it.subject().as_raw() == certificate.issuer().as_raw());
        named.any(|authority| {
            let key = &authority.public_key().subject_public_key.data;
            matches!(authority.name_constraints(), Ok(None))
                && self.algorithms.all.iter().any(|it| it.verify_signature(key, signed, signature).is_ok())
        })
    }

    /// Whether it names another certificate as its issuer that is trusted, but may not issue any.
    fn has_non_ca_issuer(&self, certificate: &X509Certificate<'_>) -> bool {
        let issuer = certificate.issuer().as_raw();
        let mut entries = self.trusted.certificates().iter().filter_map(parse);
        issuer != certificate.subject().as_raw() && entries.any(|it| it.subject().as_raw() == issuer && !is_ca(&it))
    }

    /// Checks the handshake's signature by the key of a certificate of version 1; `None` for others.
    fn verify_old(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Option<Result<HandshakeSignatureValid, Error>> {
        let parsed = parse(certificate).filter(|_| is_version_1(certificate))?;
        let key = &parsed.public_key().subject_public_key.data;
        let fitting = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
        let is_valid = fitting
            .flat_map(|(_, all)| *all)
            .any(|it| it.verify_signature(key, message, signature.signature()).is_ok());
        Some(is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature.into()))
    }
}

/// "expired 3 days ago" or "is valid only in 5 minutes", if that is what is wrong with a certificate.
pub fn untimely(error: &CertificateError) -> Option<String> {
    let span = |one: &UnixTime, other: &UnixTime| match one.as_secs().abs_diff(other.as_secs()) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    };
    match error {
        CertificateError::ExpiredContext { time, not_after } => Some(format!("expired {} ago", span(time, not_after))),
        CertificateError::Expired => Some("expired before it began".to_owned()),
        CertificateError::NotValidYetContext { time, not_before } => {
            Some(format!("is valid only in {}", span(time, not_before)))
        }
        _ => None,
    }
}

/// What both of rustls' traits ask alike.
macro_rules! signatures {
    ($($function:ident),*) => {
        $(fn $function(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            crypto::$function(message, certificate, signature, &self.algorithms)
                .or_else(|error| self.verify_old(message, certificate, signature).unwrap_or(Err(error)))
        })*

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
        let verdict = ParsedCertificate::try_from(certificate).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.anchors.for_peer(certificate),
                chain,
                now,
                self.algorithms.all,
            )
        });
        self.judge(certificate, verdict, now)?;
        self.check_name(certificate, host).map(|()| ServerCertVerified::assertion())
    }

    signatures!(verify_tls12_signature, verify_tls13_signature);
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
        let roots = self.anchors.for_peer(certificate);
        let verdict = match WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&self.provider)).build() {
            Ok(webpki) => webpki.verify_client_cert(certificate, chain, now).map(drop),
            // Without revocation lists, the builder fails only if there is no anchor.
            Err(_) => Err(CertificateError::UnknownIssuer.into()),
        };
        self.judge(certificate, verdict, now).map(|()| ClientCertVerified::assertion())
    }

    signatures!(verify_tls12_signature, verify_tls13_signature);
}
