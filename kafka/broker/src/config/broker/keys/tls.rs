//! Keys about TLS.

use super::{BrokerKey, boolean, class, list, password, string};
use crate::config::broker::Scope::{Broker, Fixed};
use crate::config::broker::why::JAVA_TLS;
use crate::config::value::Rule::{Any, OneOf};

pub(super) const KEYS: &[BrokerKey] = &[
    string(
        "security.inter.broker.protocol",
        Some("PLAINTEXT"),
        OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        Fixed,
    )
    .used("Security protocol for inter-broker connections."),
    string("security.providers", None, Any, Fixed).built_in(&[], "Security provider classes."),
    boolean("ssl.allow.dn.changes", Some("false"), Any, Fixed)
        .used("Whether a new certificate may change the distinguished name."),
    boolean("ssl.allow.san.changes", Some("false"), Any, Fixed)
        .used("Whether a new certificate may change the subject alternative names."),
    list("ssl.cipher.suites", Some(""), Any, Broker).used("Enabled TLS cipher suites."),
    string("ssl.client.auth", Some("none"), OneOf(&["required", "requested", "none"]), Broker)
        .used("Whether clients must present a certificate (mTLS): required, requested or none."),
    list("ssl.enabled.protocols", Some("TLSv1.2,TLSv1.3"), Any, Broker).used("Enabled TLS versions."),
    string("ssl.endpoint.identification.algorithm", Some("https"), Any, Broker)
        .used("Hostname verification of other nodes' certificates; empty disables it."),
    class("ssl.engine.factory.class", None, Any, Broker)
        .built_in(&["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"], "SSL engine factory class."),
    password("ssl.key.password", None, Any, Broker).used("Password for the private key."),
    string("ssl.keymanager.algorithm", Some("SunX509"), Any, Broker).unused(JAVA_TLS, "Key manager algorithm."),
    password("ssl.keystore.certificate.chain", None, Any, Broker).used("The broker's certificate chain, in PEM."),
    password("ssl.keystore.key", None, Any, Broker).used("The broker's private key, in PEM."),
    string("ssl.keystore.location", None, Any, Broker).used("Keystore file with the broker's key and certificates."),
    password("ssl.keystore.password", None, Any, Broker).used("Password for ssl.keystore.location."),
    string("ssl.keystore.type", Some("JKS"), Any, Broker).used("Keystore format: JKS, PKCS12 or PEM."),
    string("ssl.principal.mapping.rules", Some("DEFAULT"), Any, Fixed)
        .used("Rules that map a certificate's distinguished name to a principal."),
    string("ssl.protocol", Some("TLSv1.3"), Any, Broker).unused(JAVA_TLS, "Preferred TLS version."),
    string("ssl.provider", None, Any, Broker).unused(JAVA_TLS, "Java security provider for TLS."),
    string("ssl.secure.random.implementation", None, Any, Broker).unused(JAVA_TLS, "Source of random numbers for TLS."),
    string("ssl.trustmanager.algorithm", Some("PKIX"), Any, Broker).unused(JAVA_TLS, "Trust manager algorithm."),
    password("ssl.truststore.certificates", None, Any, Broker).used("Trusted CA certificates, in PEM."),
    string("ssl.truststore.location", None, Any, Broker).used("Truststore file with the trusted CA certificates."),
    password("ssl.truststore.password", None, Any, Broker).used("Password for ssl.truststore.location."),
    string("ssl.truststore.type", Some("JKS"), Any, Broker).used("Truststore format: JKS, PKCS12 or PEM."),
];
