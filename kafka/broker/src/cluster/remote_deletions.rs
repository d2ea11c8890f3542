//! Deletes the objects of deleted topics from the bucket, and then has the controller remove each
//! [pending deletion](crate::metadata::remote_deletion).
//!
//! It runs on shard 0 of the active broker with the lowest id that has a bucket. Both steps can be repeated, so it
//! does no harm if two brokers briefly take that role, or if one restarts in between.

use crate::config::alter::Operation;
use crate::config::resource::ResourceType;
use crate::io::Timer;
use crate::metadata::MetadataImage;
use crate::metadata::remote_deletion::RESOURCE;
use protocol::Uuid;
use protocol::btree::CollectBTree;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use std::collections::BTreeSet;
use tiering::request::{Failure, RemoteTopic, Request};

/// The first backoff after a failed deletion, and the interval between reports to the controller.
const RETRY_MS: u64 = 1_000;
const RETRY_MS_MAX: u64 = 60_000;

/// Call both `poll_*` methods after a new image, after each `handle_*`, and when the timer is due.
#[derive(Debug, Default)]
pub(crate) struct RemoteDeletions {
    /// The requests to the bucket, one topic at a time.
    deletion: Attempt,
    backoff_ms: u64,
    /// The topic of the latest request. The next one follows it, so a topic that keeps failing delays no other for long.
    latest: Uuid,
    /// The topics whose objects are gone, while the metadata still lists them.
    completed: BTreeSet<Uuid>,
    /// The requests to the controller.
    report: Attempt,
}

#[derive(Clone, Copy, Debug)]
enum Attempt {
    /// The next one may start at this monotonic time.
    NotBefore(u64),
    InFlight,
}

impl Default for Attempt {
    fn default() -> Self {
        Attempt::NotBefore(0)
    }
}

impl Attempt {
    /// Starts an attempt if one is due.
    fn try_start(&mut self, timer: &mut Timer) -> bool {
        let is_due = matches!(*self, Attempt::NotBefore(start_ms) if timer.is_due(start_ms));
        if is_due {
            *self = Attempt::InFlight;
        }
        is_due
    }
}

impl RemoteDeletions {
    /// The next request to the bucket. Its result goes to [`RemoteDeletions::handle_result`].
    pub(crate) fn poll_request(&mut self, image: &MetadataImage, timer: &mut Timer) -> Option<Request> {
        let pending = image.remote_deletions().filter(|deletion| !self.completed.contains(&deletion.remote_id));
        let due = pending.filter(|deletion| !image.backup_retains(deletion));
        let next = due.min_by_key(|deletion| (deletion.remote_id <= self.latest, deletion.remote_id))?;
        let cluster_id = image.bucket_directory()?;
        if !is_responsible(image) || !self.deletion.try_start(timer) {
            return None;
        }

        self.latest = next.remote_id;
        let topic = RemoteTopic { cluster_id: cluster_id.into(), name: next.name.into(), id: next.remote_id.0 };
        Some(Request::DeleteTopic { topic, partition_count: next.partition_count })
    }

    pub(crate) fn handle_result(&mut self, result: Result<(), Failure>, image: &MetadataImage, now_ms: u64) {
        let deletion = image.remote_deletions().find(|deletion| deletion.remote_id == self.latest);
        let name = deletion.map_or("", |deletion| deletion.name);
        match result {
            Ok(()) => {
                if deletion.is_some() {
                    tracing::info!("deleted topic {name} from the bucket");
                }
                self.completed.insert(self.latest);
                self.backoff_ms = 0;
            }
            Err(failure) => {
                marks::reached!("tiering: the deletion of a topic is retried");
                if self.backoff_ms == 0 && deletion.is_some() {
                    tracing::warn!("cannot delete topic {name} from the bucket yet, and will retry: {failure}");
                }
                self.backoff_ms = (2 * self.backoff_ms).clamp(RETRY_MS, RETRY_MS_MAX);
            }
        }
        self.deletion = Attempt::NotBefore(now_ms + self.backoff_ms);
    }

    /// The next request to the controller. Call [`RemoteDeletions::handle_report_end`] once it has succeeded or failed.
    pub(crate) fn poll_report(
        &mut self,
        image: &MetadataImage,
        timer: &mut Timer,
    ) -> Option<IncrementalAlterConfigsRequest<'static>> {
        if self.completed.is_empty() {
            return None;
        }
        let pending = image.remote_deletions().map(|deletion| deletion.remote_id);
        self.completed = pending.filter(|id| self.completed.contains(id)).collect_set();
        if self.completed.is_empty() || !self.report.try_start(timer) {
            return None;
        }

        let config_operation = Operation::Delete as i8;
        let configs = self.completed.iter().map(|id| AlterableConfig {
            name: id.to_string().into(),
            config_operation,
            value: None,
        });
        let resource = AlterConfigsResource {
            resource_type: ResourceType::Broker as i8,
            resource_name: RESOURCE.into(),
            configs: configs.collect(),
        };
        Some(IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })
    }

    /// The outcome does not matter: the report is repeated until an image shows its effect.
    pub(crate) fn handle_report_end(&mut self, now_ms: u64) {
        self.report = Attempt::NotBefore(now_ms + RETRY_MS);
    }
}

fn is_responsible(image: &MetadataImage) -> bool {
    let first = image.brokers().into_iter().find(|id| image.is_active(*id) && image.has_bucket(*id));
    first == Some(image.settings().node_id) && image.settings().cluster().is_broker
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerSettings;
    use crate::config::remote::URL;
    use crate::metadata::remote_deletion::RemoteDeletion;
    use crate::metadata::{features, record};
    use crate::testing::values;
    use protocol::messages::RegisterBrokerRecord;
    use std::sync::Arc;

    /// Broker 2's image, in which the topics "a" and "b" are deleted.
    fn image(is_broker_1_fenced: bool) -> MetadataImage {
        let settings = BrokerSettings::new(2, Vec::new(), values(&[(URL, "file:///bucket")]));
        let mut image = MetadataImage::new(Arc::new(settings.clone())).of_cluster("cluster");
        for (broker_id, fenced) in [(1, is_broker_1_fenced), (2, false)] {
            let features = features::of_broker_with(&settings.statics).collect();
            image.apply(&RegisterBrokerRecord { broker_id, fenced, features, ..Default::default() }.into()).unwrap();
        }
        for (id, name) in [(1, "a"), (2, "b")] {
            let deletion = RemoteDeletion { remote_id: Uuid([id; 16]), name, partition_count: 3, deleted_at_ms: 5 };
            image.apply(&deletion.record()).unwrap();
        }
        image
    }

    fn at(now_ms: u64) -> Timer {
        Timer { now_ms, wake_ms: u64::MAX }
    }

    fn next_topic(deletions: &mut RemoteDeletions, image: &MetadataImage, now_ms: u64) -> Option<String> {
        match deletions.poll_request(image, &mut at(now_ms))? {
            Request::DeleteTopic { topic, partition_count: 3 } => Some(topic.name.to_string()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_the_first_active_broker_deletes() {
        assert_eq!(next_topic(&mut RemoteDeletions::default(), &image(false), 0), None);
        assert_eq!(next_topic(&mut RemoteDeletions::default(), &image(true), 0).as_deref(), Some("a"));
    }

    #[test]
    fn a_deletion_is_reported_only_after_it_has_succeeded() {
        let (mut deletions, mut image) = (RemoteDeletions::default(), image(true));
        assert_eq!(next_topic(&mut deletions, &image, 0).as_deref(), Some("a"));
        assert_eq!(next_topic(&mut deletions, &image, 0), None, "one at a time");

        deletions.handle_result(Err(Failure::Unavailable("down".to_owned())), &image, 0);
        assert!(deletions.poll_report(&image, &mut at(0)).is_none());
        assert_eq!(next_topic(&mut deletions, &image, RETRY_MS - 1), None);
        assert_eq!(next_topic(&mut deletions, &image, RETRY_MS).as_deref(), Some("b"), "it does not wait for a");

        deletions.handle_result(Ok(()), &image, RETRY_MS);
        assert_eq!(next_topic(&mut deletions, &image, RETRY_MS).as_deref(), Some("a"));
        let key = Uuid([2; 16]).to_string();
        for now_ms in [RETRY_MS, 2 * RETRY_MS] {
            let report = deletions.poll_report(&image, &mut at(now_ms)).expect("the image still lists it");
            assert_eq!(Vec::from_iter(report.resources[0].configs.iter().map(|it| it.name.to_string())), [&*key]);
            deletions.handle_report_end(now_ms);
        }

        image.apply(&record::config(ResourceType::Broker, RESOURCE, &key, None)).unwrap();
        assert!(deletions.poll_report(&image, &mut at(9 * RETRY_MS)).is_none());
    }

    #[test]
    fn a_topic_that_still_exists_keeps_its_objects() {
        let mut image = image(true);
        image.apply(&record::topic("a", Uuid([1; 16]))).unwrap();
        assert_eq!(next_topic(&mut RemoteDeletions::default(), &image, 0).as_deref(), Some("b"));
    }
}
