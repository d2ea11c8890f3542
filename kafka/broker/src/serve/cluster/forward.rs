//! Forwards requests to the active controller (KIP-590) through [`Forwards`](crate::cluster::forward::Forwards), and
//! passes the results to their callers.

use super::context;
use crate::api::{self, Api, k03_metadata, k25_add_offsets_to_txn};
use crate::cluster::forward::{ADD_USERS, ForwardedFor, refused_topics};
use crate::controller::plan::Rejection;
use crate::io::{ReplyPart, Timer};
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::messages::alter_user_scram_credentials::AlterUserScramCredentialsResponse;
use protocol::{ApiKey, ErrorCode, Reader};

impl<S: Storage> Broker<S> {
    /// Forwards a client's request. The controller's response goes back to the client unchanged.
    pub(crate) fn forward_to_active_controller(&mut self, request: &Request<S::Chunk>) {
        self.cluster.forwards.begin(context!(self), request.frame.clone(), ForwardedFor::Client(request.clone()));
        self.drain_forwards();
    }

    /// Has the controller create topics with `configs` over their defaults, and then resumes a Metadata or
    /// AddOffsetsToTxn request.
    pub(in crate::serve) fn request_topics(
        &mut self,
        names: &[String],
        configs: &[(&str, &str)],
        waiting: Option<&Request<S::Chunk>>,
    ) {
        self.cluster.forwards.request_topics(context!(self), names, configs, waiting);
        self.drain_forwards();
    }

    pub(super) fn drive_forwards(&mut self, timer: &mut Timer) {
        let applied = self.cluster.membership.as_ref().map(|it| it.applied());
        self.cluster.forwards.stop_first_users_once_added(&self.image);
        let has_caught_up = self.image.is_unfenced(self.settings.node_id) || self.controller_host.controller.is_some();
        if applied.is_some() && has_caught_up {
            self.cluster.forwards.send_first_users(context!(self), timer);
        }
        self.cluster.forwards.drive(context!(self), applied.unwrap_or(0), timer);
        self.drain_forwards();
    }

    pub(super) fn drain_forwards(&mut self) {
        while let Some((caller, response)) = self.cluster.forwards.poll_completed() {
            self.end_forward(caller, response);
        }
    }

    fn end_forward(&mut self, caller: ForwardedFor<S::Chunk>, response: Result<Vec<u8>, Rejection>) {
        let (served, request) = match (caller, response) {
            (ForwardedFor::Client(request), Ok(response)) => {
                let frame = [&(response.len() as u32).to_be_bytes()[..], &response].concat();
                return self.deliver_response(request.origin, vec![ReplyPart::Bytes(frame)]);
            }
            (ForwardedFor::Client(request), Err(rejection)) => {
                (self.respond_unforwarded(&request, &rejection), request)
            }
            (ForwardedFor::FirstUsers, response) => {
                let body =
                    response.as_ref().ok().and_then(|response| ADD_USERS.body(response).ok()).unwrap_or_default();
                let results = AlterUserScramCredentialsResponse::decode(&mut Reader::new(body), ADD_USERS.version)
                    .unwrap_or_default()
                    .results;
                for refused in results.iter().filter(|it| it.error_code != 0) {
                    let reason = refused.error_message.as_deref().unwrap_or_default();
                    tracing::warn!(
                        "user {} of --add-scram cannot be added: {reason}; is this node among super.users?",
                        refused.user
                    );
                }
                return;
            }
            (ForwardedFor::StreamsTopics(group, _), response) => {
                return self.end_streams_topics(group.into(), response);
            }
            (ForwardedFor::Topics(waiting), response) => {
                if let Err(rejection) = &response
                    && rejection.code == ErrorCode::ClusterAuthorizationFailed
                {
                    self.controller_host.log_auto_create_failure(&self.image, "of a request", rejection);
                }
                for (topic, rejection) in refused_topics(&response.unwrap_or_default()) {
                    self.controller_host.log_auto_create_failure(&self.image, &topic, &rejection);
                }
                let Some(request) = waiting else { return };
                match request.header.key {
                    ApiKey::AddOffsetsToTxn => (k25_add_offsets_to_txn::add(self, &request), request),
                    _ => (k03_metadata::respond(self, &request), request),
                }
            }
        };

        if let Err(error) = served {
            self.close_connection(request.origin, &error);
        }
    }

    /// Responds with an error to a request that no controller has served.
    pub(crate) fn respond_unforwarded(
        &mut self,
        request: &Request<S::Chunk>,
        rejection: &Rejection,
    ) -> Result<(), Disconnect> {
        if let Api::Controller(planner) = api::broker_api::<S>(request.header.key) {
            return self.respond_without_controller(request, planner, Some(rejection));
        } else if request.header.key == ApiKey::DescribeConfigs {
            return api::private_resources::refuse(self, request, rejection);
        }

        let mut response = request
            .body(|r, version| raft::Request::decode(r, request.header.key, version))?
            .error_response(rejection.code);
        let message = Some(rejection.message.clone().into());
        match &mut response {
            raft::Response::DescribeQuorum(it) => it.error_message = message,
            raft::Response::AddRaftVoter(it) => it.error_message = message,
            raft::Response::RemoveRaftVoter(it) => it.error_message = message,
            _ => {}
        }

        self.respond(request.origin, &request.header, |w, version| raft::Reply::from(response).encode(w, version));
        Ok(())
    }
}
