//! Prepares QUIC at startup: each listener's certificate, each shard's server, and the TLS between nodes.
//! [`endpoints`](crate::endpoints) binds the sockets.

pub use crate::config::listener_security::Renewable;
pub use transport_quic::Linking;
pub use transport_quic::tls::Policy;

use super::quic_tls::LinkTls;
use crate::config::Config;
use crate::endpoints::BoundListener;
use crate::identity;
use crate::start_args::CongestionChoice;
use security::Keys;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use transport_quic::congestion::Congestion;
use transport_quic::tls::{self, ClientAuth, Identity, NodeTls, Renewed, Stores, TlsError};
use transport_quic::{ClientCrypto, Handshake, Server};

/// The self-signed key and certificate of a broker without a keystore, relative to a log directory.
const SELF_SIGNED_FILE: &str = ".ringlog/quic.pem";

/// Why QUIC cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum QuicError {
    /// The self-signed certificate of an earlier start cannot be loaded.
    #[error("{}: {why}. Restore the file, or remove it: the next start generates another, with a new fingerprint", .path.display())]
    Kept {
        /// Its file.
        path: PathBuf,
        /// Why it cannot be loaded.
        why: TlsError,
    },
    /// A new self-signed certificate cannot be written.
    #[error("cannot write {}: {error}. Free some space there, or name a certificate in ssl.keystore.location", .path.display())]
    Write {
        /// Its file.
        path: PathBuf,
        /// The write error.
        error: io::Error,
    },
    /// The TLS configuration is invalid.
    #[error("the certificate for QUIC: {0}")]
    Tls(#[from] TlsError),
}

impl From<CongestionChoice> for Congestion {
    fn from(choice: CongestionChoice) -> Congestion {
        match choice {
            CongestionChoice::Rate => Congestion::Rate,
            CongestionChoice::Cubic => Congestion::Cubic,
        }
    }
}

/// The QUIC configuration of all shards.
#[derive(Default)]
pub struct Quic {
    /// For each shard, its server and its index among that server's shards. Empty without QUIC.
    pub servers: Vec<(Server, usize)>,
    /// For each listener, the `quic://` address for a gateway, with the certificate's fingerprint.
    pub addresses: Vec<String>,
    /// The path of the self-signed certificate, if a listener uses it.
    pub made: Option<PathBuf>,
    /// The TLS between nodes, with `inter.broker.transport=quic`.
    pub links: Option<Linking>,
    /// The TLS configurations to rebuild when a keystore or truststore changes.
    pub renewables: Vec<Renewable>,
}

impl Quic {
    /// Prepares the listeners of `config`, which are bound to `sockets`.
    pub fn prepare(
        config: &Config,
        sockets: &[BoundListener],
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
                    // The order of `log.dirs` may have changed since the file was written.
                    let kept = data_dirs.iter().map(|dir| dir.join(SELF_SIGNED_FILE)).find(|path| path.exists());
                    self_signed_identity(
                        quic.made.insert(kept.unwrap_or_else(|| data_dirs[0].join(SELF_SIGNED_FILE))),
                        config,
                    )?
                }
            };
            quic.addresses.push(format!("quic://{}#{}", listener.reached_at(bound.address()), identity.fingerprint()));
            first.get_or_insert_with(|| identity.clone());
            let (policy, clients) =
                (Policy::read(Keys::of_listener(&config.statics, &listener.name)), tls.clients.clone());
            let made = tls::server_config_with(identity.clone(), clients.clone(), &policy)?;
            let remake = move |stores: &Stores| {
                let trusted = || stores.trusted.clone().ok_or(TlsError::NoCertificate);
                let clients = match clients {
                    ClientAuth::None => ClientAuth::None,
                    ClientAuth::Requested(_) => ClientAuth::Requested(trusted()?),
                    ClientAuth::Required(_) => ClientAuth::Required(trusted()?),
                };
                tls::server_config_with(stores.identity.as_ref().unwrap_or(&identity).clone(), clients, &policy)
            };
            handshakes.push(quic.renewable(&listener.name, false, made, remake) as Handshake);
        }
        // The stateless reset secret also depends on the node and the port, because brokers may share a key, as do a
        // node's controller and its per-core ports.
        let secret =
            |key: &Identity, port: &str| key.secret(&format!("resets of {} {} {port}", node.cluster_id, node.node_id));
        if let Some((LinkTls { brokers, controllers }, cluster)) = config.link_tls.as_ref().zip(config.cluster.as_ref())
        {
            let mut to_brokers = None;
            if let Some((at, tls)) = brokers {
                first.get_or_insert_with(|| tls.identity.clone());
                let (handshake, client_tls) =
                    quic.inter_node_tls(config, &cluster.inter_broker_listener_name, tls, *at < handshakes.len())?;
                match handshakes.get_mut(*at) {
                    Some(shared) => *shared = handshake,
                    None => handshakes.push(handshake),
                }
                to_brokers = Some(client_tls);
            }
            let (handshake, client_tls) =
                quic.inter_node_tls(config, &cluster.controller_listener_name, controllers, false)?;
            quic.links = Some(Linking {
                greetings: (to_brokers, client_tls),
                controller: Server::of_controller(handshake, congestion, &secret(&controllers.identity, "controller")),
                congestion,
            });
        }
        let Some(first) = first else { return Ok(quic) };
        let server =
            |core: usize, shards| Server::new(&handshakes, shards, congestion, &secret(&first, &core.to_string()));
        quic.servers = if config.core_endpoints {
            (0..shards).map(|core| (server(core, 1), 0)).collect()
        } else {
            std::iter::repeat_n(server(0, shards), shards).zip(0..).collect()
        };
        Ok(quic)
    }

    /// The banner's line about the transport between nodes, or `None` for TCP.
    pub(crate) fn links_line(&self) -> Option<&'static str> {
        self.links.as_ref().map(|_| "QUIC to other nodes, with certificates on both sides")
    }

    /// Builds one listener's server and client TLS configurations for connections between nodes.
    fn inter_node_tls(
        &mut self,
        config: &Config,
        listener: &str,
        tls: &NodeTls,
        serves_clients: bool,
    ) -> Result<(Handshake, ClientCrypto), TlsError> {
        let checks_names = tls.checks_names;
        let with = move |stores: &Stores| {
            let (identity, trusted) =
                stores.identity.clone().zip(stores.trusted.clone()).ok_or(TlsError::NoCertificate)?;
            Ok::<_, TlsError>(NodeTls { identity, trusted, checks_names })
        };
        let policy = Policy::read(Keys::of_listener(&config.statics, listener));
        let (handshake, client_tls) = (tls.server_with(serves_clients, &policy)?, tls.client_with(&policy)?);
        let server_policy = policy.clone();
        let server = move |stores: &Stores| with(stores)?.server_with(serves_clients, &server_policy);
        let client = move |stores: &Stores| with(stores)?.client_with(&policy);
        Ok((self.renewable(listener, true, handshake, server), self.renewable(listener, true, client_tls, client)))
    }

    fn renewable<T: ?Sized + Send + Sync + 'static>(
        &mut self,
        listener: &str,
        is_of_nodes: bool,
        first: Arc<T>,
        make: impl Fn(&Stores) -> Result<Arc<T>, TlsError> + Send + Sync + 'static,
    ) -> Arc<Renewed<T>> {
        let renewed = Renewed::new(first);
        let own = Arc::clone(&renewed);
        let remake = move |stores: &Stores| {
            let (own, new) = (Arc::clone(&own), make(stores)?);
            Ok(Box::new(move || own.renew(new)) as Box<dyn FnOnce()>)
        };
        self.renewables.push(Renewable { listener: listener.to_owned(), is_of_nodes, remake: Arc::new(remake) });
        renewed
    }
}

/// Loads the self-signed certificate at `path`, and first creates it if it is missing.
fn self_signed_identity(path: &Path, config: &Config) -> Result<Identity, QuicError> {
    if !path.exists() {
        let advertised = config.listeners.iter().filter_map(|listener| Some(listener.advertised.as_ref()?.0.clone()));
        let mut names: Vec<String> = advertised.filter(|host| !host.is_empty() && host.is_ascii()).collect();
        names.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        identity::replace_with_mode(path, tls::self_signed(&names)?.as_bytes(), 0o600)
            .map_err(|error| QuicError::Write { path: path.to_owned(), error })?;
    }
    let kept = tls::read_store(path).and_then(|text| Identity::from_pem(&text, &text));
    kept.map_err(|why| QuicError::Kept { path: path.to_owned(), why })
}
