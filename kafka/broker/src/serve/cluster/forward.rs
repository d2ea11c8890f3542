//! Hands requests to [`Forwards`](crate::cluster::forward::Forwards), and its results to the clients.

use super::context;
use crate::api::{self, Api, k03_metadata, k25_add_offsets_to_txn};
use crate::cluster::forward::{ADD_USERS, ForwardedFor, refused_topics};
use crate::controller::plan::Rejection;
use crate::io::{ReplyPart, Timer};
use crate::request::{Disconnect, Request};
use crate::{Broker, Store};
use protocol::messages::alter_user_scram_credentials::AlterUserScramCredentialsResponse;
use protocol::{ApiKey, Reader};

impl<S: Store> Broker<S> {
    /// Has the controller answer a client.
    pub(crate) fn forward_to_active_controller(&mut self, request: &Request<S::Chunk>) {
        self.cluster.forwards.begin(context!(self), request.frame.clone(), ForwardedFor::Client(request.clone()));
        self.drain_forwards();
    }

    /// Has the controller create topics with `configs` over their defaults, and then resumes a Metadata or AddOffsetsToTxn request.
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
        self.cluster.forwards.follow_users(&self.image);
        let has_caught_up = self.image.is_alive(self.settings.node_id) || self.controller_host.controller.is_some();
        if applied.is_some() && has_caught_up {
            self.cluster.forwards.send_first_users(context!(self), timer);
        }
        self.cluster.forwards.drive(context!(self), applied.unwrap_or(0), timer);
        self.drain_forwards();
    }

    pub(super) fn drain_forwards(&mut self) {
        while let Some((asker, response)) = self.cluster.forwards.poll_ended() {
            self.end_forward(asker, response);
        }
    }

    fn end_forward(&mut self, asker: ForwardedFor<S::Chunk>, answer: Result<Vec<u8>, Rejection>) {
        let (served, request) = match (asker, answer) {
            (ForwardedFor::Client(request), Ok(answer)) => {
                let frame = [&(answer.len() as u32).to_be_bytes()[..], &answer].concat();
                return self.deliver_response(request.origin, vec![ReplyPart::Bytes(frame)]);
            }
            (ForwardedFor::Client(request), Err(why)) => (self.respond_unforwarded(&request, &why), request),
            (ForwardedFor::FirstUsers, answer) => {
                let body = answer.as_ref().ok().and_then(|answer| ADD_USERS.body(answer).ok()).unwrap_or_default();
                let results = AlterUserScramCredentialsResponse::decode(&mut Reader::new(body), ADD_USERS.version)
                    .unwrap_or_default()
                    .results;
                for refused in results.iter().filter(|it| it.error_code != 0) {
                    let why = refused.error_message.as_deref().unwrap_or_default();
                    tracing::warn!(
                        "user {} of --add-scram cannot be added: {why}; is this node among super.users?",
                        refused.user
                    );
                }
                return;
            }
            (ForwardedFor::StreamsTopics(group, _), response) => {
                return self.end_streams_topics(group.into(), response);
            }
            (ForwardedFor::Topics(waiting), answer) => {
                for (topic, rejection) in refused_topics(&answer.unwrap_or_default()) {
                    self.controller_host.log_auto_create_failure(&self.image, &topic, &rejection);
                }
                let Some(request) = waiting else { return };
                match request.header.key {
                    ApiKey::AddOffsetsToTxn => (k25_add_offsets_to_txn::add(self, &request), request),
                    _ => (k03_metadata::respond(self, &request), request),
                }
            }
        };
        if let Err(refusal) = served {
            self.close_connection(request.origin, &refusal);
        }
    }

    /// Answers a request that no controller has served.
    pub(crate) fn respond_unforwarded(
        &mut self,
        request: &Request<S::Chunk>,
        why: &Rejection,
    ) -> Result<(), Disconnect> {
        if let Api::Controller(planner) = api::broker_api::<S>(request.header.key) {
            return self.respond_without_controller(request, planner, Some(why));
        } else if request.header.key == ApiKey::DescribeConfigs {
            return api::private_resources::refuse(self, request, why);
        }
        let mut response =
            request.body(|r, version| raft::Request::decode(r, request.header.key, version))?.refusal(why.code);
        let message = Some(why.message.clone().into());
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
