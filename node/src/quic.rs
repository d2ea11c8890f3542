//! What a start prepares for clients over QUIC: a certificate for each listener, and each shard's place in a server. The sockets are
//! [`endpoints`](crate::endpoints)'.

use crate::config::Config;
use crate::endpoints::Bound;
use crate::identity;
use std::io;
use std::path::{Path, PathBuf};
use transport_quic::Server;
use transport_quic::congestion::Congestion;
use transport_quic::tls::{self, Identity, TlsError};

/// In a data folder: the key and certificate of a broker that was given none.
const MADE: &str = ".ringlog/quic.pem";

/// Why QUIC cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum QuicError {
    /// The certificate that an earlier start made.
    #[error("{}: {why}. Restore the file, or remove it: the next start makes another, with a new fingerprint", .path.display())]
    Kept {
        /// Its file.
        path: PathBuf,
        /// What is wrong.
        why: TlsError,
    },
    /// A new one cannot be kept.
    #[error("cannot write {}: {error}. Make room there, or name a certificate in ssl.keystore.location", .path.display())]
    Write {
        /// Its file.
        path: PathBuf,
        /// The system's answer.
        error: io::Error,
    },
    /// TLS does not take what it was given.
    #[error("the certificate for QUIC: {0}")]
    Tls(#[from] TlsError),
}

/// QUIC, ready for the shards.
#[derive(Debug, Default)]
pub struct Quic {
    /// By shard: its server, and its number among the shards of that. Empty without QUIC.
    pub servers: Vec<(Server, usize)>,
    /// By listener: the address that a gateway is given, with the certificate's fingerprint.
    pub addresses: Vec<String>,
    /// Where the broker's own certificate is, if a listener shows that.
    pub made: Option<PathBuf>,
}

impl Quic {
    /// For the listeners of `config`, which are bound to `sockets`.
    pub fn prepare(
        config: &Config,
        sockets: &[Bound],
        data_dirs: &[PathBuf],
        node: &identity::Identity,
        shards: usize,
        congestion: Congestion,
    ) -> Result<Quic, QuicError> {
        let mut quic = Quic::default();
        let (mut handshakes, mut first) = (Vec::new(), None);
        for ((tls, listener), bound) in config.tls.iter().zip(&config.listeners).zip(sockets) {
            let identity = match &tls.identity {
                Some(identity) => identity.clone(),
                None => {
                    // The folders may have changed their order since.
                    let kept = data_dirs.iter().map(|dir| dir.join(MADE)).find(|path| path.exists());
                    own_identity(quic.made.insert(kept.unwrap_or_else(|| data_dirs[0].join(MADE))), config)?
                }
            };
            quic.addresses.push(format!("quic://{}#{}", listener.reached_at(bound.address()), identity.fingerprint()));
            first.get_or_insert_with(|| identity.clone());
            handshakes.push(tls::server_config(identity, tls.clients.clone())?);
        }
        let Some(first) = first else { return Ok(quic) };
        // Brokers may share a key, and so do cores that have ports of their own.
        let server = |core: usize, shards| {
            let secret = first.secret(&format!("resets of {} {} {core}", node.cluster_id, node.node_id));
            Server::new(&handshakes, shards, congestion, &secret)
        };
        quic.servers = if config.core_endpoints {
            (0..shards).map(|core| (server(core, 1), 0)).collect()
        } else {
            std::iter::repeat_n(server(0, shards), shards).zip(0..).collect()
        };
        Ok(quic)
    }
}

/// What is kept at `path`, made now if nothing is.
fn own_identity(path: &Path, config: &Config) -> Result<Identity, QuicError> {
    if !path.exists() {
        let told = config.listeners.iter().filter_map(|listener| Some(listener.advertised.as_ref()?.0.clone()));
        let mut names: Vec<String> = told.filter(|host| !host.is_empty() && host.is_ascii()).collect();
        names.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        identity::replace_with_mode(path, tls::self_signed(&names)?.as_bytes(), 0o600)
            .map_err(|error| QuicError::Write { path: path.to_owned(), error })?;
    }
    let kept = tls::read_pem(path).and_then(|text| Identity::from_pem(&text, &text));
    kept.map_err(|why| QuicError::Kept { path: path.to_owned(), why })
}
