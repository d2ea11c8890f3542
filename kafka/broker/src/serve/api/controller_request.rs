//! Requests that the active controller serves. Each API has a [`Planner`], which turns a request into metadata records
//! and a response. `controller_host` holds the response until the records are committed.

use crate::Now;
use crate::access::Access;
use crate::controller::Controller;
use crate::controller::clocks::TimedResponse;
use crate::controller::plan::{Plan, Rejection};
use crate::loggers::Loggers;
use crate::request::{Disconnect, Request};
use protocol::messages::*;
use protocol::{EncodeError, ErrorCode, Str, Writer};
use std::collections::HashMap;

/// Plans a request. The caller forwards it to the controller, commits the records and sends the response.
pub(crate) type Planner<C> = fn(&mut Planning<'_>, &Request<C>) -> Result<Change, Disconnect>;

/// What a [`Planner`] works with.
pub(crate) struct Planning<'a> {
    pub(crate) controller: &'a mut Controller,
    /// This node's logger levels, which are not part of the metadata.
    pub(crate) loggers: &'a mut Loggers,
    /// Authorizes against the newest metadata, including uncommitted changes.
    pub(crate) access: Access<'a>,
    pub(crate) now: Now,
}

/// The result of planning a request.
pub(crate) struct Change {
    /// The records to commit; `None` if the request changes nothing.
    pub(crate) plan: Option<Plan>,
    pub(crate) response: ControllerResponse,
    /// How long the response waits for this change and those before it. `None` sends it at once.
    pub(crate) timeout_ms: Option<i32>,
}

impl Change {
    /// The change of a request that has no timeout field.
    pub(crate) fn of(plan: Plan, response: impl Into<ControllerResponse>) -> Change {
        Change {
            timeout_ms: Some(plan.image().settings().request_timeout_ms),
            plan: Some(plan),
            response: response.into(),
        }
    }

    /// Drops the plan if the request is `validate_only`.
    pub(crate) fn dry_run_if(self, validate_only: bool) -> Change {
        Change { plan: self.plan.filter(|_| !validate_only), ..self }
    }
}

macro_rules! responses {
    ($($key:ident $response:ty,)*) => {
        /// The response as it will be sent if the change succeeds.
        #[derive(Clone, Debug, PartialEq)]
        pub(crate) enum ControllerResponse {
            $($key($response),)*
        }

        $(impl From<$response> for ControllerResponse {
            fn from(response: $response) -> Self {
                Self::$key(response)
            }
        })*

        impl ControllerResponse {
            pub(crate) fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
                match self {
                    $(Self::$key(response) => response.encode(writer, version),)*
                }
            }
        }
    };
}

responses! {
    CreateTopics CreateTopicsResponse<'static>,
    DeleteTopics DeleteTopicsResponse<'static>,
    CreatePartitions CreatePartitionsResponse<'static>,
    AlterConfigs AlterConfigsResponse<'static>,
    IncrementalAlterConfigs IncrementalAlterConfigsResponse<'static>,
    CreateAcls CreateAclsResponse<'static>,
    DeleteAcls DeleteAclsResponse<'static>,
    AlterClientQuotas AlterClientQuotasResponse<'static>,
    AlterUserScramCredentials AlterUserScramCredentialsResponse<'static>,
    CreateDelegationToken CreateDelegationTokenResponse<'static>,
    RenewDelegationToken RenewDelegationTokenResponse,
    ExpireDelegationToken ExpireDelegationTokenResponse,
    ElectLeaders ElectLeadersResponse<'static>,
    AlterPartitionReassignments AlterPartitionReassignmentsResponse<'static>,
    ListPartitionReassignments ListPartitionReassignmentsResponse<'static>,
    AlterPartition AlterPartitionResponse,
    UpdateFeatures UpdateFeaturesResponse<'static>,
    BrokerRegistration BrokerRegistrationResponse,
    BrokerHeartbeat BrokerHeartbeatResponse,
    TimedHeartbeat TimedResponse,
    UnregisterBroker UnregisterBrokerResponse<'static>,
    UnregisterController UnregisterControllerResponse<'static>,
    AllocateProducerIds AllocateProducerIdsResponse,
    ControllerRegistration ControllerRegistrationResponse<'static>,
    AssignReplicasToDirs AssignReplicasToDirsResponse,
}

impl ControllerResponse {
    /// Marks the change as failed. The error replaces every success. NOT_CONTROLLER and CLUSTER_AUTHORIZATION_FAILED
    /// replace other errors too.
    pub(crate) fn fail(&mut self, rejection: &Rejection) {
        let error_code = rejection.code.code();
        let is_denied = rejection.code == ErrorCode::ClusterAuthorizationFailed;
        let fail = |code: &mut i16, message: &mut Option<Str<'static>>| {
            if *code == ErrorCode::None.code() || rejection.code == ErrorCode::NotController || is_denied {
                (*code, *message) = (error_code, Some(rejection.message.clone().into()));
            }
        };

        macro_rules! each {
            ($results:expr) => {
                $results.into_iter().for_each(|it| fail(&mut it.error_code, &mut it.error_message))
            };
        }

        match self {
            Self::CreateTopics(response) => each!(&mut response.topics),
            Self::DeleteTopics(response) => each!(&mut response.responses),
            Self::CreatePartitions(response) => each!(&mut response.results),
            Self::AlterConfigs(response) => each!(&mut response.responses),
            Self::IncrementalAlterConfigs(response) => each!(&mut response.responses),
            Self::CreateAcls(response) => each!(&mut response.results),
            Self::DeleteAcls(response) => {
                response.filter_results.iter_mut().for_each(|it| it.matching_acls.clear());
                each!(&mut response.filter_results);
            }
            Self::AlterClientQuotas(response) => each!(&mut response.entries),
            Self::AlterUserScramCredentials(response) => each!(&mut response.results),
            Self::CreateDelegationToken(response) => {
                *response = CreateDelegationTokenResponse { error_code, ..Default::default() }
            }
            Self::RenewDelegationToken(response) => response.error_code = error_code,
            Self::ExpireDelegationToken(response) => response.error_code = error_code,
            Self::ElectLeaders(response) => {
                response.error_code = if is_denied { error_code } else { response.error_code };
                each!(response.replica_election_results.iter_mut().flat_map(|topic| &mut topic.partition_result));
            }
            Self::AlterPartitionReassignments(response) => {
                each!(response.responses.iter_mut().flat_map(|topic| &mut topic.partitions));
                each!([response]);
            }
            Self::ListPartitionReassignments(response) => each!([response]),
            Self::UpdateFeatures(response) => {
                response.results.retain(|_| !is_denied);
                each!([response]);
            }
            Self::UnregisterBroker(response) => each!([response]),
            Self::UnregisterController(response) => each!([response]),
            Self::ControllerRegistration(response) => each!([response]),
            Self::AlterPartition(response) => *response = AlterPartitionResponse { error_code, ..Default::default() },
            Self::BrokerRegistration(response) => {
                *response = BrokerRegistrationResponse { error_code, ..Default::default() }
            }
            Self::BrokerHeartbeat(response) | Self::TimedHeartbeat(TimedResponse { response, .. }) => {
                *response = BrokerHeartbeatResponse { error_code, ..Default::default() }
            }
            Self::AllocateProducerIds(response) => {
                *response = AllocateProducerIdsResponse { error_code, ..Default::default() }
            }
            Self::AssignReplicasToDirs(response) => {
                *response = AssignReplicasToDirsResponse { error_code, ..Default::default() }
            }
        }
    }
}

/// The error code and message of an outcome.
pub(crate) fn error_of(outcome: Result<(), Rejection>) -> (i16, Option<Str<'static>>) {
    outcome.map_or_else(
        |rejection| (rejection.code.code(), Some(rejection.message.into())),
        |()| (ErrorCode::None.code(), None),
    )
}

/// A rejection with INVALID_REQUEST.
pub(crate) fn invalid(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::InvalidRequest, message)
}

/// Each topic of a request once, at its first mention, with an error if it is duplicated.
pub(super) fn unique_topics<T>(
    topics: &[T],
    name: fn(&T) -> &str,
) -> impl Iterator<Item = (&T, Result<(), Rejection>)> {
    let mut occurrences: HashMap<&str, usize> = HashMap::new();
    topics.iter().for_each(|topic| *occurrences.entry(name(topic)).or_default() += 1);
    topics.iter().filter_map(move |topic| match occurrences.remove(name(topic))? {
        1 => Some((topic, Ok(()))),
        _ => Some((topic, Err(invalid("Duplicate topic name.")))),
    })
}
