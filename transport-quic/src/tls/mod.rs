//! TLS 1.3 configuration for QUIC. Certificates and their stores are in the `security` crate.

mod nodes;
mod policy;
mod renewed;
mod server_hello;

pub use nodes::NodeTls;
pub(crate) use nodes::is_node_without_certificate;
pub use policy::Policy;
pub use renewed::Renewed;
pub use security::tls::{
    Identity, Rejected, StoreError, Stores, TlsError, Trusted, Verifier, provider, read_store, self_signed, sha256,
    untimely,
};

use crate::{ALPN_CLIENT, Handshake};
use quinn_proto::crypto::rustls::QuicServerConfig;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;

/// Whether clients present a certificate (`ssl.client.auth`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    None,
    /// A certificate is optional.
    Requested(Trusted),
    /// A certificate is required.
    Required(Trusted),
}

/// The TLS configuration of a client listener. 0-RTT is off, because a replayed Produce would append twice.
pub fn server_config(identity: Identity, clients: ClientAuth) -> Result<Handshake, TlsError> {
    server_config_with(identity, clients, &Policy::default())
}

/// As [`server_config`], with the restrictions of `policy`.
pub fn server_config_with(identity: Identity, clients: ClientAuth, policy: &Policy) -> Result<Handshake, TlsError> {
    let config = QuicServerConfig::try_from(tls_config(identity, clients, policy)?);
    Ok(Arc::new(config.unwrap_or_else(|_| unreachable!("the provider has the cipher that QUIC begins with"))))
}

fn tls_config(identity: Identity, clients: ClientAuth, policy: &Policy) -> Result<Arc<ServerConfig>, TlsError> {
    identity.check_version()?;
    let config =
        ServerConfig::builder_with_provider(policy.provider()).with_protocol_versions(&[&rustls::version::TLS13])?;
    let config = match &clients {
        ClientAuth::None => config.with_no_client_auth(),
        ClientAuth::Requested(trusted) | ClientAuth::Required(trusted) => {
            let mut verifier = Verifier::new(trusted)?;
            verifier.is_mandatory = matches!(clients, ClientAuth::Required(_));
            config.with_client_cert_verifier(Arc::new(verifier))
        }
    };
    let (chain, key) = identity.into_parts();
    let mut config = config.with_single_cert(chain, key)?;
    config.alpn_protocols = vec![ALPN_CLIENT.to_vec()];
    config.max_early_data_size = 0;
    policy.restrict_server(&mut config);
    Ok(Arc::new(config))
}

/// The subject of the peer's certificate.
pub(crate) fn subject(session: &dyn quinn_proto::crypto::Session) -> Option<String> {
    security::tls::subject(session.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?.first()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_self_signed_certificate_is_usable() {
        let text = self_signed(&["localhost".to_owned()]).expect("a name that is one");
        let identity = Identity::from_pem(text.as_bytes(), text.as_bytes()).expect("both are in it");
        let config = tls_config(identity, ClientAuth::None, &Policy::default()).expect("all is there");
        assert_eq!((config.alpn_protocols.concat(), config.max_early_data_size), (ALPN_CLIENT.to_vec(), 0));
    }

    #[test]
    fn a_listener_allows_the_named_tls13_suites() {
        let text = self_signed(&["localhost".to_owned()]).expect("a valid name");
        let identity = Identity::from_pem(text.as_bytes(), text.as_bytes()).expect("both are in it");
        for (list, count) in [("TLS_AES_128_GCM_SHA256", 1), ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", 3), ("", 3)] {
            let policy = Policy::read(security::Keys::new(&[("ssl.cipher.suites".to_owned(), list.to_owned())].into()));
            let config = tls_config(identity.clone(), ClientAuth::None, &policy).expect(list);
            assert_eq!(config.crypto_provider().cipher_suites.iter().filter_map(|it| it.tls13()).count(), count);
            assert!(server_config_with(identity.clone(), ClientAuth::None, &policy).is_ok());
        }
    }
}
