//! Each topic's traffic between zones, and its part of the requests to the bucket. It never affects behaviour.

use crate::metadata::MetadataImage;
use protocol::Uuid;
use protocol::internal::calls::zones::ZoneTraffic;
use std::collections::BTreeMap;
use tiering::relay::Location;

const MICRO: u64 = 1_000_000;

/// By topic id.
#[derive(Debug, Default)]
pub(crate) struct Traffic(BTreeMap<Uuid, ZoneTraffic>);

impl Traffic {
    pub(crate) fn of(&mut self, topic: Uuid) -> &mut ZoneTraffic {
        self.0.entry(topic).or_default()
    }

    pub(super) fn count_upload(&mut self, topic: Uuid, location: &Location, object_bytes: u64) {
        let (traffic, bytes) = (self.of(topic), location.range().len() as u64);
        traffic.uploaded_bytes += bytes;
        traffic.micro_puts += (bytes * MICRO).div_ceil(object_bytes.max(1));
    }

    /// A node has its own objects in memory.
    pub(super) fn count_download(&mut self, topic: Uuid, location: &Location, node_id: i32) {
        let section = location.section();
        if section.object.node_id != node_id {
            self.of(topic).micro_gets += (location.range().len() as u64 * MICRO).div_ceil(section.size_bytes.into());
        }
    }

    pub(crate) fn forget_deleted(&mut self, image: &MetadataImage) {
        self.0.retain(|id, _| image.topic_by_id(*id).is_some());
    }

    /// By topic name.
    pub(crate) fn report(&self, image: &MetadataImage) -> Vec<(String, ZoneTraffic)> {
        self.0.iter().filter_map(|(id, traffic)| Some((image.topic_by_id(*id)?.name.to_string(), *traffic))).collect()
    }
}
