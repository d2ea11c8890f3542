//! Which application instance serves which partitions, for interactive queries.
//!
//! Deviation: Kafka has an entry per member. Here the members of an endpoint are merged, because a 4.3 client keeps
//! only the last entry of each endpoint and so loses the partitions of its other threads.

use super::member::Endpoint;
use super::state::StreamsGroup;
use super::tasks::Role;
use crate::metadata::MetadataImage;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) type PartitionsByTopic = BTreeMap<Arc<str>, BTreeSet<i32>>;
pub(crate) type Directory = BTreeMap<Endpoint, Served>;

/// The input partitions of the tasks behind one endpoint.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Served {
    pub(crate) active: PartitionsByTopic,
    pub(crate) standby: PartitionsByTopic,
}

/// The directory and its epoch. Neither is persisted.
#[derive(Debug, Default)]
pub(super) struct Endpoints {
    pub(super) epoch: i32,
    is_stale: bool,
    directory: Arc<Directory>,
}

impl Endpoints {
    /// An endpoint or its tasks changed. All changes between two heartbeats share an epoch.
    pub(super) fn invalidate(&mut self) {
        if !self.is_stale {
            *self = Endpoints { epoch: self.epoch.wrapping_add(1), is_stale: true, directory: Arc::default() };
        }
    }

    pub(super) fn on_topics_changed(&mut self) {
        if !self.directory.is_empty() {
            self.invalidate();
        }
    }
}

impl StreamsGroup {
    /// The directory of the current endpoint epoch. It is built once and shared by all responses.
    pub(super) fn directory(&mut self, image: &MetadataImage) -> Arc<Directory> {
        if std::mem::take(&mut self.endpoints.is_stale) {
            self.endpoints.directory = Arc::new(self.build_directory(image));
        }
        self.endpoints.directory.clone()
    }

    fn build_directory(&self, image: &MetadataImage) -> Directory {
        let mut directory = Directory::new();
        for member in self.members.values() {
            let Some(endpoint) = &member.metadata.endpoint else { continue };
            let served = directory.entry(endpoint.clone()).or_default();

            for (task, role) in &member.current.assigned {
                let Some(subtopology) = self.topology.as_ref().and_then(|it| it.find(&task.subtopology)) else {
                    continue;
                };
                let partitions = if *role == Role::Active { &mut served.active } else { &mut served.standby };

                // Inputs that are not copartitioned may have fewer partitions than there are tasks.
                let exists =
                    |topic: &&Arc<str>| image.topic(topic).is_some_and(|it| it.partition(task.partition).is_some());
                for topic in subtopology.inputs().filter(exists) {
                    partitions.entry(topic.clone()).or_default().insert(task.partition);
                }
            }
        }
        directory
    }
}
