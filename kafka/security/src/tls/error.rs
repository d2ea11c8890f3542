//! The errors of loading keys and certificates. Their messages tell the operator how to fix the problem.

use rustls::pki_types::pem;

/// Why a keystore, a truststore or a certificate cannot be loaded or created.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The store's file cannot be read.
    #[error("it cannot be read: {0}")]
    File(#[from] std::io::Error),
    /// The store is in Java's JCEKS format, which is not supported.
    #[error(
        "it is JCEKS; convert it with `keytool -importkeystore -srcstoretype JCEKS -srckeystore FILE -destkeystore FILE.p12`"
    )]
    Jceks,
    /// The password in this setting is wrong or missing.
    #[error("{0} does not open it: the password is wrong or not set, or the file damaged")]
    Password(&'static str),
    /// The certificate is not valid X.509 v3. `openssl x509 -req` may create version 1 if it is given no extensions.
    #[error(
        "its certificate is not valid X.509 v3; `openssl x509 -req` creates one if -extfile names a file with subjectAltName=DNS:HOST"
    )]
    NotVersion3,
    /// This conflicting setting is also set.
    #[error("{0} is set too; keep one of them")]
    Twice(&'static str),
    /// This setting is also required.
    #[error("it also requires {0}")]
    Without(&'static str),
    /// The private key does not match the leaf certificate.
    #[error("the private key does not match the first certificate; the leaf certificate comes first, then its issuers")]
    Mismatch,
    /// The store contains no certificate.
    #[error(
        "there is no certificate in it; expected JKS, PKCS12, or lines from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----"
    )]
    NoCertificate,
    /// The store contains no private key.
    #[error(
        "there is no private key in it; expected a keystore, or lines from -----BEGIN PRIVATE KEY----- to -----END PRIVATE KEY-----"
    )]
    NoKey,
    /// The private key uses an unsupported encryption scheme, such as OpenSSL's legacy PEM encryption.
    #[error(
        "its private key uses an unsupported encryption scheme; convert it with `openssl pkcs8 -topk8 -v2 aes256 -in KEY -out NEW`"
    )]
    OldEncryption,
    /// The PEM text is malformed.
    #[error("it is damaged: {}", match .0 {
        pem::Error::MissingSectionEnd { .. } => "its -----END line is missing; in a properties file, each line before that ends in \\",
        _ => "the text between -----BEGIN and -----END is not base64",
    })]
    Pem(pem::Error),
    /// A JKS or PKCS12 store is corrupt, or uses an unsupported format.
    #[error("it is damaged, or in an unsupported format: {0}")]
    Damaged(String),
    /// The system has no CA bundle.
    #[error("this system has no CA bundle; install ca-certificates, or set ssl.truststore.location")]
    NoAuthorities,
    /// rustls rejects the certificate or the private key.
    #[error("it cannot be used: {0}")]
    Rejected(#[from] rustls::Error),
    /// The truststore cannot be used to verify client certificates.
    #[error("it cannot verify client certificates: {0}")]
    Roots(#[from] rustls::server::VerifierBuilderError),
    /// Generating a certificate failed.
    #[error("cannot generate a certificate: {0}")]
    Made(#[from] rcgen::Error),
}
