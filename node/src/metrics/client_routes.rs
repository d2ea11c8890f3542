//! How the console connects to the brokers. The lag monitor connects as the node: through the loopback listener on a
//! single node, and otherwise through the inter-broker listener. A user connects through a client listener, or the node
//! proxies their principal, so the console grants no extra permissions.

use super::probe::{Probe, Probes};
use crate::config::Config;
use crate::config::listener_security::ListenerTls;
use broker::BrokerSettings;
use broker::client::loopback::{LoopbackListener, LoopbackUser};
use broker::settings::ListenerSettings;
use cli::client::{Address, Settings, Transport};
use console::{ClientRoutes, UserRoute};
use security::client::Protection;
use security::listener::Certificates;
use security::sasl::Mechanism;
use security::tls::config::Connector;
use security::{Keys, ListenerSecurity};
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The timeout of a console request, including its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

/// `None` for a node that is only a controller.
pub(super) fn of(
    config: &Config,
    broker: &BrokerSettings,
    probes: &Arc<Probes>,
    token_file: PathBuf,
) -> Option<ClientRoutes> {
    let opening = Arc::new(Mutex::new(()));
    let over_loopback = |user| {
        let (loopback, probes, opening) = (Arc::clone(&broker.security.door), Arc::clone(probes), Arc::clone(&opening));
        Transport {
            protection: Protection::default(),
            door: Some(Arc::new(move || connect_loopback(&loopback, &probes, &opening, user))),
        }
    };
    let watcher = match broker.inter_broker_listener() {
        None => settings(broker.listeners.first()?, over_loopback(LoopbackUser::Watcher)),
        Some(name) => {
            let listener = broker.listeners.iter().find(|it| it.name == name)?;
            settings(listener, Transport { protection: config.security.to_brokers.clone(), door: None })
        }
    };
    let listeners = || broker.listeners.iter().filter_map(|it| Some((it, &**config.security.listeners.get(&it.name)?)));
    let passwords = |it: &ListenerSecurity| {
        Vec::from_iter(it.offers.iter().map(|it| it.mechanism()).filter(|it| *it != Mechanism::Bearer))
    };
    // The console cannot present a user's certificate.
    let with_login = listeners().find(|(_, it)| {
        !passwords(it).is_empty() && it.certificates != Certificates::Required && config.transports.tcp
    });
    // In a container, the other listeners often advertise addresses that only the host can reach.
    let is_internal = |name: &str| broker.inter_broker_listener() == Some(name);
    let anonymous = listeners().filter(|(_, it)| !it.has_login()).min_by_key(|(it, _)| !is_internal(&it.name));
    let guests = match with_login.or(anonymous) {
        None => Err("the console has no login for these listeners. Kerberos is not supported, a certificate needs admin.listener=https://HOST:PORT and ssl.client.auth, an OAuth token needs HTTPS or loopback, and a listener that needs both a certificate and SASL cannot be used".to_owned()),
        Some((listener, _)) if with_login.is_none() && !broker.has_inter_broker_listener() => {
            Ok(UserRoute { settings: settings(listener, over_loopback(LoopbackUser::Anonymous)), mechanisms: Vec::new() })
        }
        Some((listener, security)) => {
            let certified = config.security.certified.iter().find(|it| it.name == listener.name && it.acceptor.is_some());
            certified.map(|it| connector(config, it)).transpose().map(|tls| UserRoute {
                settings: settings(listener, Transport { protection: Protection { tls, login: None }, door: None }),
                mechanisms: passwords(security),
            })
        }
    };
    Some(ClientRoutes { node_id: broker.node_id, watcher, guests, token_file })
}

/// A TLS client that trusts the listener's truststore and its own certificate, and presents none.
fn connector(config: &Config, listener: &ListenerTls) -> Result<Connector, String> {
    Connector::to_own_listener(Keys::of_listener(&config.statics, &listener.name), &listener.stores)
        .map_err(|it| it.to_string())
}

/// Bootstraps from the advertised address, which a certificate names. Without TLS, the bound address is the fallback.
fn settings(listener: &ListenerSettings, way: Transport) -> Settings {
    let own = if listener.bind.ip().is_unspecified() {
        SocketAddr::new(Ipv4Addr::LOCALHOST.into(), listener.bind.port())
    } else {
        listener.bind
    };
    let (host, port) = listener.endpoint(own);
    let (mut bootstrap, client_id) = (vec![Address::new(host, port)], "ringlog-console".to_owned());
    let bound = Address::new(own.ip().to_string(), own.port());
    bootstrap.extend((way.protection.tls.is_none() && bound != bootstrap[0]).then_some(bound));
    Settings { bootstrap, client_id, request_timeout: REQUEST_TIMEOUT, way: Some(way), ..Settings::default() }
}

/// Connects as `user` through the loopback listener, which is opened on first use.
fn connect_loopback(
    loopback: &LoopbackListener,
    probes: &Probes,
    opening: &Mutex<()>,
    user: LoopbackUser,
) -> io::Result<TcpStream> {
    let any = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0);
    let address = {
        let _alone = opening.lock().unwrap_or_else(PoisonError::into_inner);
        match loopback.address.get() {
            Some(address) => *address,
            None => {
                let listener = TcpListener::bind(any)?;
                let address = *loopback.address.get_or_init(|| listener.local_addr().unwrap_or(any));
                probes.send(0, Probe::Listen(listener));
                address
            }
        }
    };
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&any.into())?;
    let own = socket.local_addr()?.as_socket().unwrap_or(any);
    loopback.expect(own, user, Box::new(socket.try_clone()?));
    socket.connect_timeout(&address.into(), REQUEST_TIMEOUT)?;
    Ok(socket.into())
}
