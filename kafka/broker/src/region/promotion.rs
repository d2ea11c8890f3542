//! Decides a failover. It is granted only if the primary's quorum stays silent; a rejected request or handshake is not silence.

use super::context::Context;
use super::{Duty, Region};
use crate::Chunk;
use crate::cluster::links::{Call, Channel, Outcome};
use crate::io::Timer;
use crate::metadata::region::{CUT, ROLE, RegionRole};
use protocol::ErrorCode;
use protocol::messages::DescribeQuorumResponse;
use protocol::region::CUT_PENDING;

/// Longer than an election takes in the primary.
const SILENCE_MS: u64 = 5_000;
const PROBE_INTERVAL_MS: u64 = 500;

/// A failover that is being decided.
#[derive(Debug)]
pub(super) struct Promotion {
    started_ms: u64,
    grant_ms: u64,
    probe_ms: u64,
}

impl Region {
    pub(super) fn decide_promotion(&mut self, cx: &mut Context<'_>, timer: &mut Timer) {
        let is_wanted = cx.controller.as_ref().is_some_and(|it| {
            it.uncommitted_image().region_role() == RegionRole::Promoting && !it.uncommitted_image().is_cut_pending()
        });
        let now_ms = timer.now_ms;
        if !is_wanted {
            self.duties.promotion = None;
            return;
        }
        let mut addresses = self.addresses(cx.image);
        addresses.retain(|to| !self.wrong_cluster_addresses.contains(to));
        if self.duties.promotion.is_none() {
            // An earlier attempt's connection may be stuck in authentication, where a running primary looks silent.
            cx.links.disconnect(&|_, channel| channel == Channel::RegionQuorum);
        }
        let new = Promotion { started_ms: now_ms, grant_ms: now_ms + SILENCE_MS, probe_ms: now_ms };
        let promotion = self.duties.promotion.get_or_insert(new);
        // Time in which this node was paused does not count as silence.
        promotion.grant_ms += now_ms.saturating_sub(promotion.probe_ms + PROBE_INTERVAL_MS);

        if timer.is_due(promotion.grant_ms) || marks::injected_bug!("region: promote without the primary's consent") {
            match addresses.iter().find(|to| cx.links.is_rejected(to, promotion.started_ms)) {
                Some(to) => self.refuse_promotion(
                    cx,
                    &format!("{to} is running, but TLS or authentication fails. If it has only just failed, try again"),
                ),
                None => cx.change_region(RegionRole::Promoting, |plan| {
                    plan.warn("this region is promoted: the followed region's quorum does not respond".to_owned());
                    match plan.image().baselines() {
                        Some(_) => plan.set_region(CUT, Some(CUT_PENDING)),
                        None => plan.set_region(ROLE, RegionRole::Promoted.word()),
                    }
                }),
            }
        } else if timer.is_due(promotion.probe_ms) {
            promotion.probe_ms = timer.after(PROBE_INTERVAL_MS);
            for to in addresses {
                self.call_for(cx, Duty::Promotion, &to, Channel::RegionQuorum, Call::describe_quorum());
            }
        }
    }

    pub(super) fn handle_peer_quorum_response(&mut self, cx: &mut Context<'_>, outcome: &Outcome<impl Chunk>) {
        let response = outcome.read(DescribeQuorumResponse::decode).unwrap_or_default();
        let mut states = response.topics.iter().flat_map(|topic| &topic.partitions);
        let denied = ErrorCode::ClusterAuthorizationFailed.code();
        if response.error_code == denied || states.clone().any(|it| it.error_code == denied) {
            self.refuse_promotion(cx, "the followed region is running, and denies this one DESCRIBE on its cluster");
        } else if states.any(|it| it.error_code == 0 && it.leader_id >= 0) {
            self.refuse_promotion(cx, "the followed region's quorum still responds");
        }
    }

    fn refuse_promotion(&mut self, cx: &mut Context<'_>, why: &str) {
        let is_granted = cx.controller.as_ref().is_some_and(|it| it.uncommitted_image().is_cut_pending());
        if self.duties.promotion.take().is_some() && !is_granted {
            marks::reached!("region: a promotion was refused");
            cx.change_region(RegionRole::Promoting, |plan| {
                plan.warn(format!("this region is not promoted: {why}"));
                plan.set_region(ROLE, RegionRole::Follower.word());
            });
        }
    }
}
