//! A share session with one leader. Its requests carry acknowledgements and changes to the set of partitions.

use super::delivery::Acknowledgements;
use super::{PartitionId, Totals};
use crate::{Error, Pipe};
use protocol::Uuid;
use protocol::messages::share_fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use std::collections::{HashMap, HashSet};
use std::time::Duration;

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;

#[derive(Debug)]
pub(super) struct Session {
    /// At most one request is in flight.
    pub(super) pipe: Pipe<ShareFetchRequest<'static>>,
    pub(super) unsent: HashMap<PartitionId, Acknowledgements>,
    /// The number of records that the request in flight acknowledges.
    in_flight: HashMap<PartitionId, u64>,
    next_epoch: i32,
    partitions: HashSet<PartitionId>,
}

impl Session {
    pub(super) fn new(pipe: Pipe<ShareFetchRequest<'static>>) -> Self {
        let (unsent, in_flight, partitions) = Default::default();
        Session { pipe, unsent, in_flight, next_epoch: OPEN_EPOCH, partitions }
    }

    /// Completes and sends `request`. Without `partitions`, it closes the session.
    pub(super) fn send(
        &mut self,
        mut request: ShareFetchRequest<'_>,
        partitions: Vec<PartitionId>,
        timeout: Duration,
    ) -> Result<(), Error> {
        assert!(self.in_flight.is_empty(), "the previous response was settled");
        let before = std::mem::replace(&mut self.partitions, HashSet::from_iter(partitions));
        for added in self.partitions.difference(&before) {
            self.unsent.entry(*added).or_default();
        }

        let mut topics: HashMap<Uuid, Vec<FetchPartition>> = HashMap::new();
        for ((topic, partition_index), Acknowledgements { batches, records }) in self.unsent.drain() {
            self.in_flight.insert((topic, partition_index), records);
            topics.entry(topic).or_default().push(FetchPartition { partition_index, acknowledgement_batches: batches });
        }
        request.topics = topics.into_iter().map(|(topic_id, partitions)| FetchTopic { topic_id, partitions }).collect();

        if self.is_closed() {
            (request.share_session_epoch, request.max_wait_ms) = (CLOSE_EPOCH, 0);
        } else {
            let forgotten = |&(topic_id, index): &PartitionId| ForgottenTopic { topic_id, partitions: vec![index] };
            request.forgotten_topics_data = before.difference(&self.partitions).map(forgotten).collect();
            request.share_session_epoch = self.next_epoch;
            self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        }
        self.pipe.send(&request, timeout).map(drop)
    }

    /// Counts the outcomes of the acknowledgements in flight.
    pub(super) fn settle(&mut self, response: &ShareFetchResponse<'_>, totals: &mut Totals) {
        for topic in &response.responses {
            for row in topic.partitions.iter().filter(|row| row.acknowledge_error_code == 0) {
                totals.confirmed += self.in_flight.remove(&(topic.topic_id, row.partition_index)).unwrap_or(0);
            }
        }
        totals.failed += self.in_flight.drain().map(|(_, records)| records).sum::<u64>();
    }

    /// Whether the last request closed the session.
    pub(super) fn is_closed(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The number of acknowledged records without an outcome.
    pub(super) fn unsettled(&self) -> u64 {
        self.unsent.values().map(|it| &it.records).chain(self.in_flight.values()).sum()
    }
}
