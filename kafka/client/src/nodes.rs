//! DescribeCluster for brokers or controllers (KIP-919), probes of single nodes, and routing to the active controller.

use super::{Address, Answer, Api, Broker, Cause, Client, Error, Settings, connect};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::build::Build;
use protocol::messages::DescribeClusterRequest;
use protocol::sickness::{self, Sickness};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The kind of listener that a client talks to. The values are DescribeCluster's endpoint types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoints {
    /// Broker listeners. Brokers forward controller requests.
    Brokers = 1,
    /// Controller listeners.
    Controllers = 2,
}

/// The registered brokers, or the registered controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    /// The cluster's id.
    pub cluster_id: String,
    /// The active controller, if the request went to a controller. A broker reports any broker here.
    pub controller: i32,
    /// The nodes, sorted by id. Includes fenced brokers if the broker reports them (Kafka 4.0 and later).
    pub all: Vec<Broker>,
    /// The ids of the fenced brokers.
    pub fenced: BTreeSet<i32>,
}

/// The software that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Apache Kafka, or any other implementation.
    Kafka,
    /// Ringlog.
    Ringlog,
}

impl std::fmt::Display for Program {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(self, f)
    }
}

/// What a node reports about itself in ApiVersions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    /// The software that it runs.
    pub program: Program,
    /// It responds to requests, but the cluster does not rely on it yet.
    pub is_joining: bool,
    /// The highest supported level of each feature.
    pub supported: BTreeMap<String, i16>,
    /// The finalized level of each feature.
    pub finalized: BTreeMap<String, i16>,
}

/// What a Ringlog node reports about itself. Empty for Kafka.
#[derive(Debug, Default)]
pub(crate) struct SelfReport {
    pub(crate) sickness: Vec<Sickness>,
    pub(crate) build: Option<Build>,
}

impl Client {
    /// Sends ApiVersions to the node at `address`, on a separate connection.
    pub fn hello(&self, address: &Address) -> Result<NodeInfo, Error> {
        let request = crate::api_versions_request("ringlog");
        let reply = self.open_connection(address)?.request(&request, self.settings.connect_timeout)?;
        let response = reply.read();
        Ok(NodeInfo {
            program: if response.ringlog == 0 { Program::Kafka } else { Program::Ringlog },
            is_joining: response.ringlog == 1,
            supported: response
                .supported_features
                .iter()
                .map(|row| (row.name.to_string(), row.max_version))
                .collect_map(),
            finalized: response
                .finalized_features
                .iter()
                .map(|row| (row.name.to_string(), row.max_version_level))
                .collect_map(),
        })
    }

    /// Connects to the first bootstrap address that responds, which must be a controller listener. Node ids then refer
    /// to controllers.
    pub fn connect_to_controllers(settings: Settings) -> Result<Client, Error> {
        let mut client = Client::connect(settings)?;
        client.endpoints = Endpoints::Controllers;
        client.nodes()?;
        Ok(client)
    }

    /// The kind of listener that this client talks to.
    pub fn endpoints(&self) -> Endpoints {
        self.endpoints
    }

    /// Lists the brokers or the controllers, depending on [`endpoints`](Self::endpoints).
    pub fn nodes(&mut self) -> Result<Nodes, Error> {
        let knows_fenced = self.bootstrap_connection()?.version_for::<DescribeClusterRequest>()? >= 2;
        let reply = self.any(&DescribeClusterRequest {
            include_cluster_authorized_operations: false,
            endpoint_type: self.endpoints as i8,
            include_fenced_brokers: knows_fenced && self.endpoints == Endpoints::Brokers,
        })?;
        let response = reply.read();
        Error::check(response.error_code, response.error_message.as_deref(), || self.home.to_string())?;
        let all = response.brokers.iter().map(|row| Broker {
            id: row.broker_id,
            address: Address::new(row.host.to_string(), u16::try_from(row.port).unwrap_or(0)),
            rack: row.rack.as_deref().map(str::to_owned),
        });
        let mut all: Vec<Broker> = all.collect();
        crate::sort::by_key(&mut all, |node| node.id);
        self.brokers = all.iter().map(|node| (node.id, node.address.clone())).collect_map();
        let fenced = response.brokers.iter().filter(|row| row.is_fenced).map(|row| row.broker_id).collect_set();
        Ok(Nodes { cluster_id: response.cluster_id.to_string(), controller: response.controller_id, all, fenced })
    }

    /// Sends a request to the active controller, directly or through a broker. Retries while the response's error
    /// `code` says that the receiver is not the active controller.
    pub fn active<Q: Api>(&mut self, request: &Q, code: impl Fn(&Q::Response<'_>) -> i16) -> Result<Answer<Q>, Error> {
        let none = |code| Error::Refused {
            what: String::new(),
            code,
            message: Some("no controller is active; a majority of the voters must run".to_owned()),
        };
        self.retrying(|client| {
            let reply = match client.endpoints {
                Endpoints::Brokers => client.any(request)?,
                Endpoints::Controllers => match client.nodes()?.controller {
                    id if client.brokers.contains_key(&id) => client.broker(id, request)?,
                    _ => return Err(none(ErrorCode::NotController)),
                },
            };
            let code = ErrorCode::try_from(code(&reply.read()));
            match code {
                Ok(code @ (ErrorCode::NotController | ErrorCode::NotLeaderOrFollower)) => Err(none(code)),
                _ => Ok(reply),
            }
        })
    }

    /// As [`Client::probe`], with what each node that responds reports about itself.
    pub(crate) fn probe_with_reports(
        &self,
        addresses: &[&Address],
        timeout: Duration,
    ) -> Vec<Result<SelfReport, Cause>> {
        let (name, way) = (self.settings.client_id.as_str(), &self.way);
        let probe_with_reports = move |address: &Address| {
            let request = crate::api_versions_request(sickness::CLIENT_SOFTWARE_NAME);
            let Ok(response) = connect::one(address, name, way, timeout)?.request(&request, timeout) else {
                return Ok(SelfReport::default());
            };
            let response = response.read();
            Ok(SelfReport { sickness: Sickness::of_response(&response), build: Build::decode(&response) })
        };
        std::thread::scope(|scope| {
            let probes: Vec<_> =
                addresses.iter().map(|address| scope.spawn(move || probe_with_reports(address))).collect();
            probes
                .into_iter()
                .map(|probe| probe.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        })
    }

    /// Connects to all addresses in parallel. Returns the cause of failure for each, or `None` if a node responds
    /// there.
    pub fn probe(&self, addresses: &[&Address], timeout: Duration) -> Vec<Option<Cause>> {
        self.probe_with_reports(addresses, timeout).into_iter().map(Result::err).collect()
    }
}
