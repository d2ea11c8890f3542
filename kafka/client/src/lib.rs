//! A Kafka client on blocking sockets, for the command line, the web console and the mirror. It prints nothing unless
//! [`Settings::signs`] enables progress reports.
//!
//! - [`Settings`] holds addresses, timeouts, TLS and SASL, and reads Kafka's client properties.
//! - [`Client`] keeps the connections and sends any request of `protocol`, in the newest version that both sides
//!   support.
//! - [`admin`] has the typed admin calls, and [`lag`] evaluates consumer lag.
//! - [`input`] reads text and CSV files in the encodings that editors and spreadsheets use.
//! - [`producer`] and [`consumer`] write and read records, and [`share`] reads them as a queue.
//!
//! A request fails with an [`Error`], which a caller can match on. An operation that a user started fails with a
//! [`Failure`](failure::Failure): a category, a message and hints.
//!
//! ```no_run
//! use client::admin::{groups, topics};
//! use client::{Client, Settings};
//!
//! let mut client = Client::connect(Settings::default())?; // 127.0.0.1:9092
//! let orders = topics::change::NewTopic { name: "orders".into(), partitions: Some(3), ..Default::default() };
//! topics::change::create(&mut client, &orders, false)?;
//!
//! for ((topic, partition), committed) in groups::read::committed(&mut client, "billing")? {
//!     println!("{topic}-{partition}: {}", committed.offset);
//! }
//! # Ok::<(), client::Error>(())
//! ```

pub mod address;
pub mod admin;
mod cluster;
mod compat;
pub mod conditional;
mod connect;
mod connection;
pub mod consumer;
mod coordinator;
mod error;
pub mod exit;
pub mod failure;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
mod fetch;
pub mod input;
pub mod java;
pub mod lag;
mod leaders;
mod nodes;
mod offsets;
mod pipe;
mod produce;
pub mod producer;
pub mod progress;
pub mod properties;
pub mod quic;
pub mod record;
mod retry;
mod settings;
pub mod share;
pub mod sort;
pub mod suggest;
pub mod text;
pub mod time;
pub mod topic_filter;
pub mod units;
mod versions;

pub use address::Address;
pub use cluster::{Broker, Cluster, Partition, Topic, TopicError, TopicPartition, Topics, grouped};
#[doc(hidden)]
pub use compat::in_root::*;
pub use connection::Connection;
pub use coordinator::CoordinatorKind;
pub use error::{Cause, Error, Unreachable};
pub use fetch::{FetchFrom, FetchLimits, Fetched, fetch_request};
pub use leaders::PartitionResult;
pub use nodes::{Endpoints, NodeInfo, Nodes, Program};
pub use offsets::{FoundOffset, Isolation, OffsetSpec};
pub use pipe::{Pipe, await_any};
pub use produce::{ProduceTo, Produced, produce_request};
pub use protocol::client::{Answer, Api};
pub use settings::{Dialer, Notice, Settings, SettingsError, Transport, read_file};
pub use versions::{SupportedVersions, api_versions_request};

use crate::progress::Progress;
use protocol::{ApiKey, ErrorCode};
use security::sasl::Mechanism;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Connections to one cluster. A client is not shared between threads.
#[derive(Debug)]
pub struct Client {
    settings: Settings,
    way: Transport,
    /// The open connections, by address.
    connections: HashMap<Address, Connection>,
    /// The address of the connection for requests that any broker can serve.
    home: Address,
    /// The broker addresses from the last metadata response, by id.
    brokers: BTreeMap<i32, Address>,
    endpoints: Endpoints,
    /// See [`Client::stop_retrying_on`].
    interrupt: Arc<AtomicBool>,
}

impl Client {
    /// Connects to the first bootstrap address at which a broker responds.
    ///
    /// # Errors
    /// [`Error::Unreachable`] with the cause for every address.
    pub fn connect(mut settings: Settings) -> Result<Client, Error> {
        let own = || settings.protection().map(|protection| Transport { protection, door: None });
        let way = settings.way.clone().map_or_else(own, Ok).map_err(|error| Error::Setup(error.into()))?;
        if let Some(brokers) = &settings.quic {
            settings.bootstrap = vec![quic::gateway_address(brokers, &settings)?];
        }
        let progress = connect_progress(&settings, &way, &settings.bootstrap);
        let connection = connect::first(&settings.bootstrap, &settings.client_id, &way, settings.connect_timeout)?;
        drop(progress);
        let home = connection.address().clone();
        let connections = HashMap::from([(home.clone(), connection)]);
        Ok(Client {
            settings,
            way,
            connections,
            home,
            brokers: BTreeMap::new(),
            endpoints: Endpoints::Brokers,
            interrupt: Arc::default(),
        })
    }

    /// Connects to all bootstrap addresses at once, each with the full timeout. Yields the outcomes as they arrive.
    pub fn connect_each(settings: &Settings) -> std::sync::mpsc::Receiver<Result<Client, Error>> {
        let (sender, outcomes) = std::sync::mpsc::channel();
        if settings.quic.is_some() {
            _ = sender.send(Client::connect(settings.clone()));
            return outcomes;
        }
        for address in &settings.bootstrap {
            let (sender, mut single) = (sender.clone(), settings.clone());
            let all = std::mem::replace(&mut single.bootstrap, vec![address.clone()]);
            // The caller may not wait for every address.
            let signs = std::mem::take(&mut single.signs);
            std::thread::spawn(move || {
                let mut outcome = Client::connect(single);
                if let Ok(client) = &mut outcome {
                    (client.settings.bootstrap, client.settings.signs) = (all, signs);
                }
                _ = sender.send(outcome);
            });
        }
        outcomes
    }

    /// The settings that the client was created with.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Sends a request to any broker. KRaft brokers forward controller requests, so those can be sent this way too.
    /// ZooKeeper-based brokers do not, and need [`controller`](Self::controller).
    pub fn any<Q: Api>(&mut self, request: &Q) -> Result<Answer<Q>, Error> {
        self.send_request(None, request, i16::MAX, None)
    }

    /// Like [`any`](Self::any), with a custom timeout and without progress reports.
    pub fn any_within<Q: Api>(&mut self, request: &Q, timeout: Duration) -> Result<Answer<Q>, Error> {
        self.send_request(None, request, i16::MAX, Some(timeout))
    }

    /// Sends a request to any broker. If the response's error `codes` include `NOT_CONTROLLER`, as from a
    /// ZooKeeper-based broker, sends it again to the controller.
    pub fn controller<Q: Api>(
        &mut self,
        request: &Q,
        codes: impl Fn(&Q::Response<'_>) -> Vec<i16>,
    ) -> Result<Answer<Q>, Error> {
        let reply = self.any(request)?;
        if !codes(&reply.read()).contains(&ErrorCode::NotController.code()) {
            return Ok(reply);
        }
        let controller = self.metadata(Topics::None)?.controller;
        self.broker(controller, request)
    }

    /// Sends a request to the broker with this id.
    pub fn broker<Q: Api>(&mut self, id: i32, request: &Q) -> Result<Answer<Q>, Error> {
        self.send_request(Some(id), request, i16::MAX, None)
    }

    /// Like [`broker`](Self::broker), with a custom timeout and without progress reports. It suits requests that the
    /// broker delays on purpose, such as long polls and JoinGroup.
    pub fn broker_within<Q: Api>(&mut self, id: i32, request: &Q, timeout: Duration) -> Result<Answer<Q>, Error> {
        self.send_request(Some(id), request, i16::MAX, Some(timeout))
    }

    /// Like [`broker`](Self::broker), in `version_max` or lower.
    pub(crate) fn broker_up_to<Q: Api>(&mut self, id: i32, request: &Q, version_max: i16) -> Result<Answer<Q>, Error> {
        self.send_request(Some(id), request, version_max, None)
    }

    /// Sends a request that has no response to one broker.
    pub fn send_without_response<Q: Api>(&mut self, id: i32, request: &Q) -> Result<(), Error> {
        let address = self.address_of(id)?;
        let timeout = self.settings.request_timeout;
        self.connection(&address)?.send_without_response(request, timeout).inspect_err(|_| self.disconnect(&address))
    }

    /// The connection that [`any`](Self::any) uses. If the last one was lost, connects to any bootstrap address or
    /// known broker.
    pub fn bootstrap_connection(&mut self) -> Result<&mut Connection, Error> {
        if !self.connections.contains_key(&self.home) {
            let Settings { bootstrap, client_id, connect_timeout, .. } = &self.settings;
            let mut addresses = bootstrap.clone();
            if self.has_several_brokers() {
                addresses.extend(self.brokers.values().filter(|known| !bootstrap.contains(known)).cloned());
            }
            let _progress = connect_progress(&self.settings, &self.way, &addresses);
            let connection = connect::first(&addresses, client_id, &self.way, *connect_timeout)?;
            self.home = connection.address().clone();
            self.connections.insert(self.home.clone(), connection);
        }
        let home = self.home.clone();
        self.connection(&home)
    }

    /// Whether another broker can take over from one that fails.
    fn has_several_brokers(&self) -> bool {
        self.brokers.len() > 1
    }

    /// The address of a broker. An unknown id triggers a metadata refresh.
    fn address_of(&mut self, id: i32) -> Result<Address, Error> {
        if !self.brokers.contains_key(&id) && self.endpoints == Endpoints::Brokers {
            self.metadata(Topics::None)?;
        }
        let unknown = || Error::UnknownBroker { id, known: self.brokers.keys().copied().collect() };
        self.brokers.get(&id).cloned().ok_or_else(unknown)
    }

    fn send_request<Q: Api>(
        &mut self,
        broker: Option<i32>,
        request: &Q,
        version_max: i16,
        custom_timeout: Option<Duration>,
    ) -> Result<Answer<Q>, Error> {
        let (mut reply, timeout) = (None, custom_timeout.unwrap_or(self.settings.request_timeout));
        let awaited = custom_timeout.is_none().then_some(Q::KEY);
        self.exchange(broker, awaited, &mut |connection| {
            connection.request_up_to(request, version_max, timeout).map(|it| reply = Some(it))
        })?;
        Ok(reply.unwrap_or_else(|| unreachable!("the exchange stored its answer")))
    }

    /// Runs `send_request` on the connection to `broker`, or to any broker. Reports progress if the `awaited` response
    /// is slow. It is not generic, so that all request types share one copy of the code.
    fn exchange(
        &mut self,
        broker: Option<i32>,
        awaited: Option<ApiKey>,
        send_request: &mut dyn FnMut(&mut Connection) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let address = match broker {
            Some(id) => self.address_of(id)?,
            None => self.bootstrap_connection()?.address().clone(),
        };
        let _progress = awaited
            .map(|api| Progress::begin(self.settings.signs, format!("waiting for {address} to respond to {api:?}")));

        // After a missing or malformed response the stream may be out of sync, so the connection cannot be reused.
        send_request(self.connection(&address)?).inspect_err(|error| {
            if matches!(error, Error::Lost { .. } | Error::Late { .. } | Error::Unreadable { .. }) {
                self.disconnect(&address);
            }
        })
    }

    fn disconnect(&mut self, address: &Address) {
        self.connections.remove(address);
    }

    fn connection(&mut self, address: &Address) -> Result<&mut Connection, Error> {
        if !self.connections.contains_key(address) {
            let connection = self.open_connection(address)?;
            self.connections.insert(address.clone(), connection);
        }
        #[expect(clippy::expect_used, reason = "it was put there above if it was missing")]
        Ok(self.connections.get_mut(address).expect("a connection"))
    }

    /// Opens a connection to an address that the cluster advertises.
    fn open_connection(&self, address: &Address) -> Result<Connection, Error> {
        let _progress = connect_progress(&self.settings, &self.way, std::slice::from_ref(address));
        let connection = connect::one(address, &self.settings.client_id, &self.way, self.settings.connect_timeout);
        connection
            .map_err(|cause| Unreachable { attempts: vec![(address.clone(), cause)], named_by_cluster: true }.into())
    }
}

/// Reports a connection attempt that needs an OAuth token or a Kerberos ticket, or whose timeout was raised. Otherwise the error comes soon
/// enough.
fn connect_progress(settings: &Settings, way: &Transport, addresses: &[Address]) -> Option<Progress> {
    let token = match &way.protection.login {
        Some(login) if login.is_kerberos() => "a Kerberos ticket and ",
        Some(login) if login.mechanism() == Mechanism::Bearer => "an OAuth token and ",
        _ => "",
    };
    (!token.is_empty() || settings.connect_timeout > Settings::default().connect_timeout).then(|| {
        Progress::begin(settings.signs, format!("waiting for {token}a connection to {}", text::joined(addresses, ",")))
    })
}
