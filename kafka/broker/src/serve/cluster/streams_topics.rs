//! Creates the internal topics of a streams group. The request travels from the group's shard through shard 0 to the
//! controller, which applies the ACLs and quotas of the client whose heartbeat caused it. Errors travel back to the
//! group.

use super::context;
use crate::cluster::forward::{ForwardedFor, create_topics_frame, refused_topics};
use crate::controller::plan::Rejection;
use crate::group::ids::GroupId;
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, Chunk, Client, Storage};
use protocol::ErrorCode;
use protocol::messages::create_topics::CreatableTopic;

/// One hop between shards in the creation of a streams group's internal topics.
#[derive(Debug)]
pub struct StreamsTopics {
    group: GroupId,
    hop: Hop,
}

#[derive(Debug)]
enum Hop {
    Create(Box<Client>, Vec<CreatableTopic<'static>>),
    Failed(Vec<String>),
}

impl StreamsTopics {
    /// The first hop, to shard 0.
    pub(crate) fn create(group: GroupId, client: Client, topics: Vec<CreatableTopic<'static>>) -> Self {
        StreamsTopics { group, hop: Hop::Create(Box::new(client), topics) }
    }
}

impl<S: Storage> Broker<S> {
    pub(in crate::serve) fn handle_streams_topics(&mut self, StreamsTopics { group, hop }: StreamsTopics) {
        match hop {
            Hop::Create(client, topics) => {
                let frame = S::Chunk::from_vec(create_topics_frame(topics, None, self.settings.request_timeout_ms));
                self.cluster.forwards.begin(
                    context!(self),
                    frame,
                    ForwardedFor::StreamsTopics(group.to_string(), client),
                );
                self.drain_forwards();
            }
            Hop::Failed(errors) => self.coordinators.groups.coordinator.on_creation_failed(&group, &errors),
        }
    }

    pub(super) fn end_streams_topics(&mut self, group: GroupId, response: Result<Vec<u8>, Rejection>) {
        let errors: Vec<String> = match response {
            Ok(response) => refused_topics(&response)
                .filter(|(_, rejection)| rejection.code != ErrorCode::TopicAlreadyExists)
                .map(|(topic, rejection)| format!("{topic} ({})", rejection.message))
                .collect(),
            Err(rejection) => vec![rejection.message],
        };

        if !errors.is_empty() {
            let owner = self.group_owner(group.as_str());
            self.send(owner, ShardMessage::StreamsTopics(StreamsTopics { group, hop: Hop::Failed(errors) }));
        }
    }
}
