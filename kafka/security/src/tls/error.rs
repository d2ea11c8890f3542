//! Why a store cannot be used, in words that say what to do.

use rustls::pki_types::pem;

/// See the module.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Its file.
    #[error("it cannot be read: {0}")]
    File(#[from] std::io::Error),
    /// Java's other store.
    #[error(
        "it is JCEKS; convert it with `keytool -importkeystore -srcstoretype JCEKS -srckeystore FILE -destkeystore FILE.p12`"
    )]
    Jceks,
    /// A store that its password does not open.
    #[error("{0} does not open it: the password is wrong or not set, or the file damaged")]
    Password(&'static str),
    /// What OpenSSL makes where it is given no extension.
    #[error(
        "its certificate is not valid X.509 v3; `openssl x509 -req` creates one if -extfile names a file with subjectAltName=DNS:HOST"
    )]
    NotVersion3,
    /// Another key says the same.
    #[error("{0} is set too; keep one of them")]
    Twice(&'static str),
    /// Another key must come with it.
    #[error("it also requires {0}")]
    Without(&'static str),
    /// The key is that of another certificate.
    #[error("the private key does not match the first certificate; the leaf certificate comes first, then its issuers")]
    Mismatch,
    /// There is no certificate in it.
    #[error(
        "there is no certificate in it; expected JKS, PKCS12, or lines from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----"
    )]
    NoCertificate,
    /// There is no key in it.
    #[error(
        "there is no private key in it; expected a keystore, or lines from -----BEGIN PRIVATE KEY----- to -----END PRIVATE KEY-----"
    )]
    NoKey,
    /// The key is encrypted in a way of OpenSSL's past.
    #[error(
        "its private key uses an unsupported encryption scheme; convert it with `openssl pkcs8 -topk8 -v2 aes256 -in KEY -out NEW`"
    )]
    OldEncryption,
    /// What stands between the lines is damaged.
    #[error("it is damaged: {}", match .0 {
        pem::Error::MissingSectionEnd { .. } => "its -----END line is missing; in a properties file, each line before that ends in \\",
        _ => "the text between -----BEGIN and -----END is not base64",
    })]
    Pem(pem::Error),
    /// A binary store is.
    #[error("it is damaged, or in an unsupported format: {0}")]
    Damaged(String),
    /// The machine believes nobody.
    #[error("this system has no CA bundle; install ca-certificates, or set ssl.truststore.location")]
    NoAuthorities,
    /// The certificate or the key is refused.
    #[error("it cannot be used: {0}")]
    Rejected(#[from] rustls::Error),
    /// The certificates that clients' are to come from cannot be used.
    #[error("it cannot verify client certificates: {0}")]
    Roots(#[from] rustls::server::VerifierBuilderError),
    /// No certificate could be made.
    #[error("cannot generate a certificate: {0}")]
    Made(#[from] rcgen::Error),
}
