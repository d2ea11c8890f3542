//! A throwaway CA and broker certificate, and the settings that make Ringlog and Kafka use them with the same cipher.

use crate::wan::Failure;
use security::client::Protection;
use security::tls::authority::Authority;
use security::{Keys, Protocol};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The files are removed on drop.
#[derive(Debug)]
pub(crate) struct Certificates {
    directory: tempfile::TempDir,
    /// For a client that trusts the CA.
    pub(crate) client: Protection,
}

impl Certificates {
    pub(crate) fn issue() -> Result<Certificates, Failure> {
        let authority = Authority::new("bench")?;
        let broker = authority.issue("broker", &["localhost".to_owned(), "127.0.0.1".to_owned()])?;
        let directory = tempfile::tempdir()?;
        fs::write(directory.path().join("broker.pem"), broker + &authority.certificate)?;
        fs::write(directory.path().join("ca.pem"), &authority.certificate)?;
        Ok(Certificates { client: trusting(&directory.path().join("ca.pem"))?, directory })
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.directory.path().join("ca.pem")
    }

    /// Switches the listener for clients and replication to TLS. It keeps its name, so no other setting changes.
    pub(crate) fn broker_properties(&self) -> Vec<(String, String)> {
        let store = self.directory.path().join("broker.pem").display().to_string();
        let properties = [
            ("listener.security.protocol.map", "PLAINTEXT:SSL,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &store),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &store),
            ("ssl.enabled.protocols", "TLSv1.3"),
            ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384"),
        ];
        properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }
}

/// TLS for a client that trusts the CA in a PEM file.
pub fn trusting(ca_file: &Path) -> Result<Protection, Failure> {
    let trust = BTreeMap::from([("ssl.truststore.certificates".to_owned(), fs::read_to_string(ca_file)?)]);
    Ok(Protection::of_client(Keys::new(&trust), Protocol::Ssl)?)
}
