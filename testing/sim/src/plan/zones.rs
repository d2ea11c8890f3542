//! What a seed selects for replication through the bucket: the racks, the clients' zones and the settings.

use super::{Feature, Plan, feature, pick};

/// Node 1 is in the first rack, and node 4 again.
const RACKS: [&str; 3] = ["a", "b", "c"];

impl Plan {
    /// The plan of a seed for a short run with [`Feature::Zones`]. A sixth of the seeds are also tiered.
    pub fn of_zones(seed: u64) -> Plan {
        let (mut plan, rng) = (Plan::of_several_nodes(seed), &mut super::stream(seed, "zones plan"));
        // Each of these faults prolongs a run by an audit.
        plan.features.retain(|it| *it < Feature::BitRot || rng.coin());
        plan.features.extend(feature::draw_for_zones(seed));
        plan.seconds = 4 + plan.seconds / 3;
        if rng.below(6) == 0 { plan.with_tiering() } else { plan }
    }

    /// Whether the nodes have a bucket.
    pub(crate) fn has_bucket(&self) -> bool {
        self.has(Feature::Tiered) || self.has(Feature::Zones)
    }

    /// The rack of the client with this name. A fifth of the clients name none.
    pub(crate) fn zone_of(&self, client: &str) -> Option<&'static str> {
        let rng = &mut self.rng(&format!("zone of {client}"));
        (self.has(Feature::Zones) && rng.below(5) > 0).then(|| pick(rng, &RACKS))
    }

    /// A node that receives less uploads nothing.
    pub(crate) fn relay_bytes_per_s_min(&self) -> u64 {
        pick(&mut self.rng("zones threshold"), &[0, 0, 0, 0, 0, 5_000])
    }

    /// The settings of node `id`. An upload and two downloads fit into a client's request timeout.
    pub(super) fn zone_settings(&self, id: i32) -> [(&'static str, String); 5] {
        let rng = &mut self.rng("zones settings");
        [
            (broker::internal::REMOTE_STORAGE_URL, "file:///bucket".to_owned()),
            ("broker.rack", RACKS[(id as usize - 1) % RACKS.len()].to_owned()),
            ("replication.bucket.min.bytes.per.second", self.relay_bytes_per_s_min().to_string()),
            ("replication.bucket.window.ms", pick(rng, &[10, 10, 30, 100]).to_string()),
            ("replication.bucket.timeout.ms", pick(rng, &[100, 300, 800]).to_string()),
        ]
    }
}
