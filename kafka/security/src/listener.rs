//! A listener's authentication requirements. Its own certificates are configured in
//! [`tls::config`](crate::tls::config).

use crate::sasl::server::Offer;
use crate::settings::{Keys, SettingError};
use crate::tls::MappingRules;

const CLIENT_AUTH: &str = "ssl.client.auth";
const RULES: &str = "ssl.principal.mapping.rules";

/// Kafka's security protocols, with their numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are named as in Kafka's settings")]
pub enum Protocol {
    #[default]
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl Protocol {
    /// The protocol names, indexed by id.
    pub const NAMES: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

    /// Looks up a protocol by name, ignoring case.
    pub fn named(name: &str) -> Option<Protocol> {
        let all = [Protocol::Plaintext, Protocol::Ssl, Protocol::SaslPlaintext, Protocol::SaslSsl];
        all.into_iter().find(|it| it.name().eq_ignore_ascii_case(name.trim()))
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        Protocol::NAMES[self as usize]
    }

    /// Whether the protocol uses TLS.
    pub fn has_tls(self) -> bool {
        matches!(self, Protocol::Ssl | Protocol::SaslSsl)
    }

    /// Whether the protocol uses SASL.
    pub fn has_sasl(self) -> bool {
        matches!(self, Protocol::SaslPlaintext | Protocol::SaslSsl)
    }
}

/// Whether clients present a certificate (mTLS).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Certificates {
    /// No certificate is requested.
    #[default]
    None,
    /// A certificate is optional.
    Requested,
    /// A certificate is required.
    Required,
}

impl Certificates {
    /// Reads `ssl.client.auth`. As in Kafka, a SASL listener honours only the listener-prefixed key.
    pub fn read(keys: Keys<'_>, protocol: Protocol) -> Result<Certificates, SettingError> {
        let is_heeded = !protocol.has_sasl() || keys.name(CLIENT_AUTH) != CLIENT_AUTH;
        match keys.get(CLIENT_AUTH).filter(|_| is_heeded).unwrap_or("none").to_ascii_lowercase().as_str() {
            "none" => Ok(Certificates::None),
            "requested" => Ok(Certificates::Requested),
            "required" => Ok(Certificates::Required),
            _ => Err(keys.error(CLIENT_AUTH, "expected required, requested or none")),
        }
    }
}

/// The security settings of one listener.
#[derive(Clone, Debug, Default)]
pub struct ListenerSecurity {
    /// The security protocol.
    pub protocol: Protocol,
    /// Whether clients present a certificate.
    pub certificates: Certificates,
    /// Maps a certificate's subject to a principal.
    pub rules: MappingRules,
    /// The enabled SASL mechanisms, except GSSAPI. With SASL, it is empty only if GSSAPI is enabled.
    pub offers: Vec<Offer>,
}

impl ListenerSecurity {
    /// Reads a listener's settings; blocks. `has_tls` is true if its protocol or its transport uses TLS. `jaas_file` is
    /// the content of the JAAS file that Kafka's JVM would be given. Partly supported settings are reported in
    /// `warnings`.
    pub fn read(
        keys: Keys<'_>,
        protocol: Protocol,
        has_tls: bool,
        jaas_file: Option<&str>,
        warnings: &mut Vec<SettingError>,
    ) -> Result<ListenerSecurity, SettingError> {
        let mut listener = ListenerSecurity { protocol, ..ListenerSecurity::default() };
        if has_tls {
            listener.certificates = Certificates::read(keys, protocol)?;
            listener.rules = keys.get(RULES).unwrap_or("DEFAULT").parse().map_err(|why| keys.error(RULES, why))?;
        }
        if has_tls && protocol.has_sasl() && listener.certificates != Certificates::read(keys, Protocol::Ssl)? {
            let why = format!("as in Kafka, a listener with SASL ignores it; set {}", keys.own(CLIENT_AUTH));
            warnings.push(keys.error(CLIENT_AUTH, why));
        }
        if protocol.has_sasl() {
            listener.offers = Offer::read_all(keys, jaas_file, warnings)?;
        }
        Ok(listener)
    }

    /// Whether every client must authenticate.
    pub fn has_login(&self) -> bool {
        self.protocol.has_sasl() || self.certificates == Certificates::Required
    }
}
