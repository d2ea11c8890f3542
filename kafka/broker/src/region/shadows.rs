//! Creates and deletes the [shadow topics](crate::metadata::shadow). Observers replicate them like any other topic.

use super::context::Context;
use super::{Peer, Region};
use crate::config::Values;
use crate::controller::plan::{PeerTopic, Plan};
use crate::metadata::TRANSACTIONS_TOPIC;
use crate::metadata::region::{CUT, PEER_ID, RegionRole};
use crate::metadata::shadow::{SHADOW_TRANSACTIONS, SHADOWS, SOURCE, SOURCE_YIELDS};

/// A failover reads the shadow topics in full, and the active segment is never compacted.
const SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.bytes", "4194304"), ("min.compaction.lag.ms", "0")];

impl Region {
    /// A primary that has never had a transaction needs no shadow topics.
    pub(super) fn create_shadows(&mut self, cx: &mut Context<'_>, peers_role: RegionRole) {
        let Some(peer) = self.peer.clone() else { return };
        // An older release would neither replicate them nor honor a revocation.
        let is_upgraded = cx.controller.as_ref().is_some_and(|it| it.uncommitted_image().allows_new_formats());
        if !is_upgraded || peer.logs.values().all(|log| log.name != TRANSACTIONS_TOPIC) {
            return;
        }
        let mut outcome = Ok(());
        cx.change_region(RegionRole::Follower, |plan| {
            if plan.image().region_value(PEER_ID) == Some(&peer.cluster_id) {
                outcome = SHADOWS.into_iter().try_for_each(|(name, source)| create(plan, &peer, name, source));
                let yields = (peers_role == RegionRole::Yielding).then_some("true");
                plan.set_shadow(SHADOW_TRANSACTIONS, SOURCE_YIELDS, yields);
            }
        });
        self.duties.shadow_problem = outcome.err();
    }
}

impl Context<'_> {
    /// Removes what an earlier role or another primary has left behind.
    pub(super) fn drop_stale_shadows(&mut self) {
        let Some(image) = self.controller.as_ref().map(|it| it.uncommitted_image()) else { return };
        let role = image.region_role();
        let source = image.region_value(PEER_ID).filter(|_| role.follows());
        let shadows = SHADOWS.iter().filter_map(|(name, _)| image.shadow(name));
        let stale: Vec<_> =
            shadows.filter(|it| it.overrides.get(SOURCE).map(String::as_str) != source).cloned().collect();
        let is_cut_stale = (image.is_cut_pending() && role != RegionRole::Promoting)
            || (role == RegionRole::Follower && image.region_value(CUT).is_some());

        if is_cut_stale || !stale.is_empty() {
            self.change_region(role, |plan| {
                stale.iter().for_each(|topic| _ = plan.delete_topic(topic));
                if is_cut_stale {
                    plan.set_region(CUT, None);
                }
            });
        }
    }
}

fn create(plan: &mut Plan, peer: &Peer, name: &str, source: &str) -> Result<(), String> {
    let Some((&id, log)) = peer.logs.iter().find(|(_, log)| log.name == source) else { return Ok(()) };
    let there = PeerTopic { name, id, partitions: log.leaders.len(), replication_factor: log.replication_factor };
    let outcome = match plan.image().shadow(name).cloned() {
        Some(outdated) if outdated.id != id => plan.delete_topic(&outdated),
        Some(_) => plan.copy_topic(&there, None),
        None => {
            let settings = Values::from(SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
            plan.copy_topic(&there, Some(&settings)).map(|()| plan.set_shadow(name, SOURCE, Some(&peer.cluster_id)))
        }
    };
    outcome.map_err(|why| format!("a failover may tear transactions, because {name} cannot be created: {why}"))
}
