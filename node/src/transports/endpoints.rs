//! Binds the listeners' sockets: one port per listener for all shards, or one per shard with `core.endpoints`.
//! [`broker::cores`] decides what is advertised for them.

#[doc(hidden)]
pub use crate::compat::in_endpoints::*;

use crate::config::Config;
use crate::config::listeners::{Listener, overlap};
use crate::listen::{self, ListenError};
use crate::sys;
use broker::cores::{CORES_MAX, ID_STRIDE};
use broker::settings::ControllerListener;
use engine::io::SharedDatagrams;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use transport_quic::SHARDS_MAX;

/// With port 0, how many TCP ports are tried until one is also free for UDP.
const BIND_ATTEMPTS: usize = 8;

/// The listening sockets of one listener.
#[derive(Debug)]
pub struct BoundListener {
    /// The listener's name.
    pub name: String,
    /// One port for all shards, or one per shard in shard order.
    ports: Vec<Port>,
}

/// The sockets of one port number.
#[derive(Debug)]
struct Port {
    address: SocketAddr,
    tcp: Option<TcpListener>,
    udp: Option<SharedDatagrams>,
}

/// One shard's sockets, in the order of the listeners.
#[derive(Debug, Default)]
pub struct ShardSockets {
    /// The TCP sockets, which all shards share.
    pub tcp: Vec<TcpListener>,
    /// The shard's own UDP sockets, each with its address.
    pub udp: Vec<(UdpSocket, SocketAddr)>,
}

/// The sockets of the controller listener.
#[derive(Debug)]
pub struct ControllerSockets {
    /// The TCP socket, which serves nodes without QUIC, joining nodes and admin tools.
    pub tcp: TcpListener,
    /// The UDP socket and its address, if nodes connect to each other over QUIC.
    pub udp: Option<(UdpSocket, SocketAddr)>,
}

impl ControllerSockets {
    /// Binds the controller's sockets at `address`.
    pub fn bind(address: SocketAddr, config: &Config) -> Result<ControllerSockets, EndpointError> {
        let explain = |error| for_controller(error, &config.listeners);
        let udp = config.link_tls.as_ref().map(|_| listen::bind_datagrams(address, 1)).transpose().map_err(explain)?;
        let udp = udp.and_then(|mut bound| Some((bound.sockets.pop()?, bound.address)));
        Ok(ControllerSockets { tcp: listen::bind(address).map_err(explain)?, udp })
    }

    /// Binds the controller listeners after the first, and returns them with their names.
    pub(crate) fn bind_additional(config: &Config) -> Result<Vec<(String, TcpListener)>, EndpointError> {
        let mut sockets = Vec::new();
        for (name, listener) in ControllerListener::additional(&config.statics) {
            let socket = listen::bind(listener.bind).map_err(|error| for_controller(error, &config.listeners))?;
            tracing::info!("the controller also listens on {name}://{}", listener.bind);
            sockets.push((name.to_owned(), socket));
        }
        Ok(sockets)
    }
}

/// Adapts the hint of a bind error to the controller listener. The client listeners are bound first, so one of them may
/// hold the port.
fn for_controller(refusal: ListenError, clients: &[Listener]) -> ListenError {
    let ListenError::Bind { address, error, .. } = refusal else { return refusal };
    let hint = match error.kind() {
        io::ErrorKind::AddrInUse if clients.iter().any(|client| overlap(client.bind, address)) => {
            "A client listener of this node has this port; give the controller listener its own with --controller or in listeners"
        }
        io::ErrorKind::AddrInUse => {
            "Another process is using this port; stop it, or choose another with --controller or in listeners"
        }
        _ => "Choose an address of this machine and a port from 1024 up with --controller or in listeners",
    };
    ListenError::Bind { address, error, hint }
}

/// Why the listeners cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    /// An address cannot be resolved or bound.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A socket option or query failed.
    #[error("cannot {what}: {error}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// Its error.
        error: io::Error,
    },
    /// The per-core ports of a listener would exceed 65535.
    #[error(
        "core.endpoints=true: listener {name} needs the ports {first} to {last} for {cores} cores, and ports end at 65535. \
         Choose a lower port, or fewer shards with --shards"
    )]
    NoPorts {
        /// The listener.
        name: String,
        /// Its port.
        first: u16,
        /// The last core's port.
        last: u32,
        /// The number of cores.
        cores: u16,
    },
    /// Two listeners would share ports.
    #[error(
        "core.endpoints=true: with {cores} cores the {what} {one} and {other} overlap; leave at least {cores} ports between \
         listeners"
    )]
    Overlap {
        /// Whether the bound or the advertised ports overlap.
        what: &'static str,
        /// One listener's address.
        one: String,
        /// The other listener's address.
        other: String,
        /// The number of cores.
        cores: u16,
    },
    /// There are more cores than per-core broker ids.
    #[error(
        "core.endpoints=true: {cores} cores are more than the {CORES_MAX} that have ids; choose fewer with --shards"
    )]
    TooMany {
        /// The number of cores.
        cores: usize,
    },
    /// There are more shards than a QUIC connection id can encode.
    #[error("QUIC: {0} shards are more than the {SHARDS_MAX} that can share a port; choose fewer with --shards")]
    TooManyForQuic(usize),
    /// `node.id` is in the range of the per-core broker ids.
    #[error(
        "core.endpoints=true: node.id is {node_id}, and must be below {ID_STRIDE}, because core c is broker \
         c x {ID_STRIDE} + node.id"
    )]
    NodeId {
        /// The id.
        node_id: i32,
    },
}

/// Checks that every listener has `cores` consecutive ports, which overlap those of no other listener.
pub fn check(listeners: &[Listener], cores: usize) -> Result<u16, EndpointError> {
    let Some(cores) = u16::try_from(cores).ok().filter(|cores| *cores <= CORES_MAX) else {
        return Err(EndpointError::TooMany { cores });
    };
    for (at, listener) in listeners.iter().enumerate() {
        let advertised = listener.advertised.as_ref().map_or(0, |(_, port)| *port);
        for first in [listener.bind.port(), advertised] {
            let last = u32::from(first) + u32::from(cores) - 1;
            if last > u32::from(u16::MAX) {
                return Err(EndpointError::NoPorts { name: listener.name.clone(), first, last, cores });
            }
        }
        for other in &listeners[..at] {
            let near = |one: u16, other: u16| one != 0 && other != 0 && one.abs_diff(other) < cores;
            let overlap = |what, one, other| Err(EndpointError::Overlap { what, one, other, cores });
            let (one, two) = (listener.bind, other.bind);
            if near(one.port(), two.port())
                && (one.ip() == two.ip() || one.ip().is_unspecified() || two.ip().is_unspecified())
            {
                return overlap("ports of", two.to_string(), one.to_string());
            }
            if let (Some((one, one_port)), Some((two, two_port))) = (&listener.advertised, &other.advertised)
                && one == two
                && near(*one_port, *two_port)
            {
                return overlap("advertised ports of", format!("{two}:{two_port}"), format!("{one}:{one_port}"));
            }
        }
    }
    Ok(cores)
}

/// Refuses a node id that could collide with the per-core broker ids of other nodes.
pub fn check_id(node_id: i32) -> Result<(), EndpointError> {
    if node_id < ID_STRIDE { Ok(()) } else { Err(EndpointError::NodeId { node_id }) }
}

/// Binds every listener, at one port or at `cores` consecutive ports. Port 0 takes any free ports.
pub fn bind_all(config: &Config, shards: usize, cores: Option<u16>) -> Result<Vec<BoundListener>, EndpointError> {
    let sharing = if cores.is_some() { 1 } else { shards };
    if (config.transports.quic || config.link_tls.is_some()) && sharing > SHARDS_MAX {
        return Err(EndpointError::TooManyForQuic(shards));
    }
    let inter_broker_index = config.link_tls.as_ref().and_then(|tls| tls.brokers.as_ref()).map(|(at, _)| *at);
    let bind = |(at, listener): (usize, &Listener)| {
        let udp_shards = (config.transports.quic || inter_broker_index == Some(at)).then_some(sharing);
        let bind_at = |port| Port::bind(SocketAddr::new(listener.bind.ip(), port), config, udp_shards);
        let of_core = |core: u16| match listener.bind.port() {
            0 => (1..BIND_ATTEMPTS).fold(bind_at(0), |bound, _| bound.or_else(|_| bind_at(0))),
            first => bind_at(first + core),
        };
        let ports: Result<Vec<_>, EndpointError> = (0..cores.unwrap_or(1)).map(of_core).collect();
        Ok(BoundListener { name: listener.name.clone(), ports: ports? })
    };
    config.listeners.iter().enumerate().map(bind).collect()
}

/// Logs the UDP features and buffer sizes that the kernel has not granted. They are the same for all sockets.
pub fn log_udp_limits(sockets: &[BoundListener]) {
    let Some(udp) = sockets.iter().find_map(|bound| bound.ports[0].udp.as_ref()) else { return };
    if let Some(error) = &udp.unsteered {
        tracing::warn!(
            target: "node::endpoints",
            "the kernel does not steer datagrams to their shards ({error}); shards forward them, which reduces throughput"
        );
    }
    if let Some(advice) = transport_quic::buffers::shortage(&udp.sockets[0]) {
        tracing::info!(target: "node::endpoints", "{advice}");
    }
}

impl Port {
    fn bind(mut address: SocketAddr, config: &Config, udp_shards: Option<usize>) -> Result<Port, EndpointError> {
        let system = |what| move |error| EndpointError::System { what, error };
        let tcp = config.transports.tcp.then(|| listen::bind(address)).transpose()?;
        if let Some(socket) = &tcp {
            sys::set_backlog(socket, config.listen_backlog.unwrap_or(i32::MAX)).map_err(system("set a backlog"))?;
            address = socket.local_addr().map_err(system("get a socket's address"))?;
        }
        let udp = udp_shards.map(|shards| listen::bind_datagrams(address, shards)).transpose()?;
        Ok(Port { address: udp.as_ref().map_or(address, |udp| udp.address), tcp, udp })
    }
}

impl BoundListener {
    /// The address of the first core, or of all cores.
    pub fn address(&self) -> SocketAddr {
        self.ports[0].address
    }

    /// The address of each core, or the one that all share.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.ports.iter().map(|port| port.address)
    }

    /// Whether the listener serves only QUIC, so that all its traffic is encrypted.
    pub(super) fn is_quic_only(&self) -> bool {
        self.ports[0].tcp.is_none()
    }

    /// The socket that a shard accepts from, unless only QUIC serves the listener.
    pub(crate) fn tcp_socket(&self, shard: usize) -> Option<&TcpListener> {
        self.ports.get(shard).unwrap_or(&self.ports[0]).tcp.as_ref()
    }

    /// The ports of all cores.
    pub fn ports(&self) -> Vec<u16> {
        self.addresses().map(|address| address.port()).collect()
    }
}

impl ShardSockets {
    /// Duplicates the descriptors for `shard`. The originals in `listeners` keep each UDP socket at its index in the
    /// kernel's reuseport group when a shard stops, which datagram steering relies on.
    pub fn of(listeners: &[BoundListener], shard: usize) -> io::Result<ShardSockets> {
        let mut sockets = ShardSockets::default();
        for bound in listeners {
            let Port { address, tcp, udp } = bound.ports.get(shard).unwrap_or(&bound.ports[0]);
            if let Some(tcp) = tcp {
                sockets.tcp.push(tcp.try_clone()?);
            }
            if let Some(udp) = udp {
                sockets.udp.push((udp.sockets.get(shard).unwrap_or(&udp.sockets[0]).try_clone()?, *address));
            }
        }
        Ok(sockets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(bind: &str, advertised: Option<(&str, u16)>) -> Listener {
        let advertised = advertised.map(|(host, port)| (host.to_owned(), port));
        Listener { name: "PLAINTEXT".to_owned(), bind: bind.parse().expect("address"), advertised }
    }

    #[test]
    fn impossible_core_endpoints_are_refused_with_the_reason() {
        for (listeners, cores, expected) in [
            (vec![listener("127.0.0.1:65534", None)], 3, "needs the ports 65534 to 65536 for 3 cores"),
            (vec![listener("127.0.0.1:9092", Some(("k", 65535)))], 2, "needs the ports 65535 to 65536"),
            (
                vec![listener("127.0.0.1:9092", None), listener("0.0.0.0:9095", None)],
                4,
                "127.0.0.1:9092 and 0.0.0.0:9095",
            ),
            (
                vec![listener("10.0.0.1:9092", Some(("k", 90))), listener("10.0.0.2:9092", Some(("k", 91)))],
                2,
                "advertised ports of k:90 and k:91 overlap",
            ),
            (vec![listener("127.0.0.1:9092", None)], 2000, "2000 cores are more than the 1024"),
        ] {
            let error = check(&listeners, cores).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
        let fine = [listener("127.0.0.1:9092", None), listener("127.0.0.1:9096", None), listener("127.0.0.1:0", None)];
        assert_eq!(check(&fine, 4).expect("they fit"), 4);
        assert!(check_id(999_999).is_ok() && check_id(1_000_000).is_err());
    }
}
