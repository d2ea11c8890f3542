//! The configuration and keys that all shards of a server share.

use crate::congestion::Congestion;
use crate::limits::CONTROLLER_PING_MS;
use crate::steering::{ShardIdGenerator, Steering};
use crate::tuning;
use aws_lc_rs::hmac;
use quinn_proto::{Endpoint, EndpointConfig, ServerConfig, crypto};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// A listener's TLS configuration, as from [`tls::server_config`](crate::tls::server_config).
pub type Handshake = Arc<dyn crypto::ServerConfig>;

/// A server's configuration. Retry tokens and stateless resets of one shard are valid on all.
#[derive(Clone, Debug)]
pub struct Server {
    endpoint: EndpointConfig,
    /// One configuration per listener.
    configs: Vec<Arc<ServerConfig>>,
    shards: usize,
    congestion: Congestion,
    keep_alive: Option<Duration>,
}

impl Server {
    /// Creates a server with at least one listener, whose ports are shared by `shards` shards: at most
    /// [`SHARDS_MAX`](crate::SHARDS_MAX).
    ///
    /// A server that restarts with the same `secret` can send stateless resets to its predecessor's clients (RFC 9000
    /// 10.3). Running servers must not share a secret: one could be made to reset the other's connections.
    pub fn new(listeners: &[Handshake], shards: usize, congestion: Congestion, secret: &[u8]) -> Server {
        let mut first = ServerConfig::with_crypto(Arc::clone(&listeners[0]));
        first.migration(true);
        // A new connection is accepted or rejected at once, so nothing is buffered for it.
        first.max_incoming(1).incoming_buffer_size(0);
        let config = |handshake: &Handshake| {
            let mut config = first.clone();
            config.crypto = Arc::clone(handshake);
            Arc::new(config)
        };
        let endpoint = EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, secret)));
        Server { endpoint, configs: listeners.iter().map(config).collect(), shards, congestion, keep_alive: None }
    }

    /// Creates a controller's server: one shard, for nodes only, with frequent pings to detect dead ones.
    pub fn of_controller(handshake: Handshake, congestion: Congestion, secret: &[u8]) -> Server {
        let keep_alive = Some(Duration::from_millis(CONTROLLER_PING_MS));
        Server { keep_alive, ..Server::new(&[handshake], 1, congestion, secret) }
    }

    /// The number of shards.
    pub fn shards(&self) -> usize {
        self.shards
    }

    /// Creates one shard's endpoint, whose sockets do not fragment. A `seed` makes it deterministic, including its
    /// connection ids, so two starts with the same secret must not use the same seed.
    pub(crate) fn endpoint(&self, steering: Steering, seed: Option<[u8; 32]>) -> Endpoint {
        let mut config = self.endpoint.clone();
        config.cid_generator(move || Box::new(ShardIdGenerator::new(steering, seed)));
        Endpoint::new(Arc::new(config), self.configs.first().cloned(), true, seed)
    }

    /// The configuration for accepting a connection from `peer`.
    pub(crate) fn config_of(&self, listener: usize, peer: IpAddr) -> Option<Arc<ServerConfig>> {
        let mut transport = tuning::server(peer, self.congestion);
        transport.keep_alive_interval(self.keep_alive);
        let mut config = ServerConfig::clone(self.configs.get(listener).or(self.configs.first())?);
        config.transport_config(Arc::new(transport));
        Some(Arc::new(config))
    }
}
