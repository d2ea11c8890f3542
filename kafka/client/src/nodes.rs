//! What DescribeCluster says, of brokers or of controllers (KIP-919), and the way to the active controller.

use super::{Address, Answer, Api, Broker, Cause, Client, Error, Settings, connect};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::build::Build;
use protocol::messages::DescribeClusterRequest;
use protocol::sickness::{self, Sickness};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Whose listeners a client talks to, with the number that DescribeCluster has for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoints {
    /// Those of brokers, which pass on what is for the controller.
    Brokers = 1,
    /// Those of controllers.
    Controllers = 2,
}

/// The registered brokers, or the registered controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    /// The cluster's id.
    pub cluster_id: String,
    /// The active controller if controllers were asked; brokers name any broker.
    pub controller: i32,
    /// By id, fenced ones too where the broker tells of them (Kafka 4.0).
    pub all: Vec<Broker>,
    /// The brokers that may not serve.
    pub fenced: BTreeSet<i32>,
}

/// What a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Apache Kafka, or whatever else is not ours.
    Kafka,
    /// Ours.
    Ringlog,
}

impl std::fmt::Display for Program {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(self, f)
    }
}

/// What a node says of itself in ApiVersions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// What it runs.
    pub program: Program,
    /// It answers, and the cluster does not count on it yet.
    pub is_joining: bool,
    /// The highest level that it has of each feature.
    pub supported: BTreeMap<String, i16>,
    /// The levels in force.
    pub finalized: BTreeMap<String, i16>,
}

/// What a Ringlog node reports about itself. Empty for Kafka.
#[derive(Debug, Default)]
pub(crate) struct SelfReport {
    pub(crate) sickness: Vec<Sickness>,
    pub(crate) build: Option<Build>,
}

impl Client {
    /// Asks the node at an address, over a connection of its own.
    pub fn hello(&self, address: &Address) -> Result<Hello, Error> {
        let request = crate::api_versions_request("ringlog");
        let answer = self.dial(address)?.ask(&request, self.settings.connect_timeout)?;
        let said = answer.read();
        Ok(Hello {
            program: if said.ringlog == 0 { Program::Kafka } else { Program::Ringlog },
            is_joining: said.ringlog == 1,
            supported: said.supported_features.iter().map(|row| (row.name.to_string(), row.max_version)).collect_map(),
            finalized: said
                .finalized_features
                .iter()
                .map(|row| (row.name.to_string(), row.max_version_level))
                .collect_map(),
        })
    }

    /// Connects to the first bootstrap address that answers, which must be a controller's listener. Ids then stand for controllers.
    pub fn connect_to_controllers(settings: Settings) -> Result<Client, Error> {
        let mut client = Client::connect(settings)?;
        client.endpoints = Endpoints::Controllers;
        client.nodes()?;
        Ok(client)
    }

    /// Whose listeners this client talks to.
    pub fn endpoints(&self) -> Endpoints {
        self.endpoints
    }

    /// Asks for the nodes of the kind that this client talks to.
    pub fn nodes(&mut self) -> Result<Nodes, Error> {
        let knows_fenced = self.home()?.version_for::<DescribeClusterRequest>()? >= 2;
        let answer = self.any(&DescribeClusterRequest {
            include_cluster_authorized_operations: false,
            endpoint_type: self.endpoints as i8,
            include_fenced_brokers: knows_fenced && self.endpoints == Endpoints::Brokers,
        })?;
        let response = answer.read();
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

    /// Asks the active controller, itself or through a broker, and again while the `code` of the answer says that it is another.
    pub fn active<Q: Api>(&mut self, request: &Q, code: impl Fn(&Q::Response<'_>) -> i16) -> Result<Answer<Q>, Error> {
        let none = |code| Error::Refused {
            what: String::new(),
            code,
            message: Some("no controller is active; a majority of the voters must run".to_owned()),
        };
        self.retrying(|client| {
            let answer = match client.endpoints {
                Endpoints::Brokers => client.any(request)?,
                Endpoints::Controllers => match client.nodes()?.controller {
                    id if client.brokers.contains_key(&id) => client.broker(id, request)?,
                    _ => return Err(none(ErrorCode::NotController)),
                },
            };
            let code = ErrorCode::try_from(code(&answer.read()));
            match code {
                Ok(code @ (ErrorCode::NotController | ErrorCode::NotLeaderOrFollower)) => Err(none(code)),
                _ => Ok(answer),
            }
        })
    }

    /// As [`Client::probe`], with what each node that responds reports about itself.
    pub(crate) fn examine(&self, addresses: &[&Address], within: Duration) -> Vec<Result<SelfReport, Cause>> {
        let (name, way) = (self.settings.client_id.as_str(), &self.way);
        let examine = move |address: &Address| {
            let request = crate::api_versions_request(sickness::CLIENT_SOFTWARE_NAME);
            let Ok(response) = connect::one(address, name, way, within)?.ask(&request, within) else {
                return Ok(SelfReport::default());
            };
            let response = response.read();
            Ok(SelfReport { sickness: Sickness::of_response(&response), build: Build::decode(&response) })
        };
        std::thread::scope(|scope| {
            let begun: Vec<_> = addresses.iter().map(|address| scope.spawn(move || examine(address))).collect();
            begun
                .into_iter()
                .map(|probe| probe.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        })
    }

    /// Tries all addresses at once; for each, why no node answers there, if none does.
    pub fn probe(&self, addresses: &[&Address], within: Duration) -> Vec<Option<Cause>> {
        self.examine(addresses, within).into_iter().map(Result::err).collect()
    }
}
