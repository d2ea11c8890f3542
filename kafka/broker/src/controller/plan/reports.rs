//! Handles [replica reports](crate::replication::report): elections by log comparison, replicas that resign, and the
//! completion of a reassignment.

use super::Plan;
use crate::PartitionKey;
use crate::controller::compare::{self, Choice, LogReports, Policy, Replica, Round, Wait};
use crate::controller::elect::{self, Election};
use crate::controller::sessions::Sessions;
use crate::metadata::PartitionImage;
use crate::metadata::image::{LOST_DIRECTORY, RECOVERING, directory_of, was_in_sync};
use crate::metadata::recovery::is_superseded;
use crate::replication::report::{Kind, Report, ReportedCompleteness};
use protocol::ErrorCode;

impl Plan {
    /// Handles one report from a broker whose epoch is current.
    pub(crate) fn handle_report(&mut self, logs: &mut LogReports, broker: i32, report: Report, now_ms: u64) {
        let Report { key, leader_epoch, kind } = report;
        let Ok(old) = self.partition(key.topic, key.index) else { return };
        if old.leader_epoch != leader_epoch || !old.replicas.contains(&broker) || !self.image.has_reports(&old) {
            return;
        }

        let others: Vec<i32> = old.isr.iter().copied().filter(|id| *id != broker).collect();
        let min_isr = self.image.topic_by_id(key.topic).map_or(1, |topic| topic.min_isr(&old));
        match kind {
            Kind::Log(log) if old.leader < 0 => {
                logs.add(key, leader_epoch, (broker, self.image.broker_epoch(broker)), log, now_ms);
            }
            // Under min ISR nothing is written anyway. So when all disks are full, enough replicas stay to serve reads.
            Kind::LeaveIsr if others.len() >= min_isr => {
                self.change_partition(&old, PartitionImage { isr: others, ..old.clone() }, Election::ONLINE);
            }
            Kind::HandOver if old.leader == broker => {
                if let Some(leader) = self.reachable_in_sync(&old).or(others.first().copied()) {
                    self.apply_choice(&old, &Choice { leader, is_clean: true, behind: Vec::new() });
                } else if self.image.compares_logs(&old)
                    && self.image.running_eligible(&old).any(|id| !self.unreachable.contains(&id))
                {
                    // Comparing the logs finds a successor with every committed record, or elects this leader again.
                    self.change_partition(&old, PartitionImage { isr: Vec::new(), ..old.clone() }, Election::ONLINE);
                    logs.0.insert(
                        key,
                        Round { leader_epoch: leader_epoch + 1, resigned: Some(broker), ..Round::default() },
                    );
                }
            }
            Kind::Intact if old.isr.contains(&broker) && !old.removing_replicas.contains(&broker) => {
                let (Some(topic), mut wanted) = (self.image.topic_by_id(key.topic), old.clone()) else { return };
                elect::finish_reassignment(topic, &mut wanted);
                self.change_partition(&old, wanted, Election::ONLINE);
            }
            Kind::Log(_) | Kind::LeaveIsr | Kind::HandOver | Kind::Intact => {}
        }
    }

    /// Unclean recovery (KIP-966): elects the replica with the best log wherever the replicas' reports allow it, and
    /// drops the outdated reports.
    pub(crate) fn run_unclean_recovery(&mut self, logs: &mut LogReports, sessions: &Sessions, now_ms: u64) {
        logs.0.retain(|key, round| {
            let Ok(old) = self.partition(key.topic, key.index) else { return false };
            let Some(topic) = self.image.topic_by_id(key.topic).cloned() else { return false };
            if old.leader >= 0 || old.leader_epoch != round.leader_epoch || !self.image.compares_logs(&old) {
                return false;
            }

            let policy = if topic.settings.unclean_leader_election_enable { Policy::Unclean } else { Policy::Clean };
            let awaits_directory = old.replicas.iter().any(|id| self.image.awaits_directory(&old, *id));
            match compare::choose(&self.replicas(&old, Some(round), sessions, now_ms), policy) {
                // That directory may have records that all of these logs lack.
                Ok(choice) if !choice.is_clean && policy == Policy::Clean && awaits_directory => {}
                Ok(choice) => self.apply_choice(&old, &choice),
                Err(_) if round.has_warned => {}
                Err(wait) => {
                    if let Some(reason) = offline_reason(wait, &old) {
                        round.has_warned = true;
                        tracing::warn!("{}-{} stays offline: {reason}", topic.name, key.index);
                    }
                }
            }
            true
        });
    }

    /// An operator's unclean election. It picks the most complete log of the replicas that are running.
    pub(crate) fn elect_unclean(
        &mut self,
        logs: &LogReports,
        sessions: &Sessions,
        (topic, index): (&str, i32),
        now_ms: u64,
    ) -> Result<(), ErrorCode> {
        let old = self.partition_by_name(topic, index)?;
        let running = old.replicas.iter().filter(|id| self.image.is_active(**id)).count();
        if old.leader >= 0 || !self.image.compares_logs(&old) {
            return self.elect_leader(topic, index, Election::Unclean);
        }

        let round = logs.0.get(&PartitionKey { topic: old.topic_id, index });
        let replicas = self.replicas(&old, round.filter(|it| it.leader_epoch == old.leader_epoch), sessions, now_ms);
        match compare::choose(&replicas, Policy::Forced) {
            Ok(choice) => self.apply_choice(&old, &choice),
            // There is nothing to compare it with, so a single replica need not have reported.
            Err(_) if running < 2 => return self.elect_leader(topic, index, Election::Unclean),
            Err(_) => return Err(ErrorCode::EligibleLeadersNotAvailable),
        }
        Ok(())
    }

    /// Plans the same election, and describes the records that it would lose.
    pub(crate) fn describe_unclean(
        &mut self,
        logs: &LogReports,
        sessions: &Sessions,
        (topic, index): (&str, i32),
        now_ms: u64,
    ) -> Result<String, ErrorCode> {
        let (before, old) = (self.image.clone(), self.partition_by_name(topic, index)?);
        self.elect_unclean(logs, sessions, (topic, index), now_ms)?;
        let PartitionImage { leader, leader_recovery_state, .. } = self.partition_by_name(topic, index)?;
        if leader_recovery_state != RECOVERING {
            return Ok(format!("broker {leader} would lead, and has every committed record"));
        }

        let round = logs.0.get(&PartitionKey { topic: old.topic_id, index });
        let reported = round.filter(|it| it.leader_epoch == old.leader_epoch).and_then(|it| it.logs.get(&leader));
        let kept = match reported.map(|it| it.log) {
            Some(log) if log.unreadable > 0 => {
                format!("its log up to offset {}, of which {} offsets are unreadable", log.end, log.unreadable)
            }
            Some(log) => format!("its log up to offset {}", log.end),
            None => "whatever it has now, which is nothing on a new disk".to_owned(),
        };
        let describe = |id: &i32| {
            if before.awaits_directory(&old, *id) {
                Some(format!("broker {id}'s previous log directory"))
            } else {
                (*id != leader && was_in_sync(&old, *id)).then(|| format!("broker {id}"))
            }
        };
        let mut holders: Vec<String> = old.replicas.iter().filter_map(describe).collect();
        if holders.is_empty() {
            holders.push("a lost replica".to_owned());
        }
        Ok(format!(
            "broker {leader} would lead with {kept}. Records that exist only on {} would be lost",
            holders.join(" or ")
        ))
    }

    fn replicas(
        &self,
        state: &PartitionImage,
        round: Option<&Round>,
        sessions: &Sessions,
        now_ms: u64,
    ) -> Vec<Replica> {
        let replica = |&id: &i32| {
            // A report counts only while the process that sent it is running.
            let reported = round.and_then(|round| round.logs.get(&id));
            let reported =
                reported.filter(|it| it.broker_epoch == self.image.broker_epoch(id) && sessions.of(id).is_some());
            let mut log = reported.map(|it| (it.log, now_ms.saturating_sub(it.since_ms)));
            // A replica whose repair has failed reports its directory as lost, and can still be salvaged.
            let is_lost = directory_of(state, id) == LOST_DIRECTORY;
            // An empty replacement names its directory only once there is a leader.
            let is_replaced = is_lost
                && log.is_some_and(|(log, _)| log.end == 0 && log.completeness != ReportedCompleteness::Unavailable);
            if let Some((log, _)) =
                log.as_mut().filter(|(log, _)| is_lost && log.completeness != ReportedCompleteness::Damaged)
            {
                log.completeness = ReportedCompleteness::Unavailable;
            }
            Replica {
                id,
                is_eligible: state.eligible_leader_replicas.iter().flatten().any(|eligible| *eligible == id)
                    && !self.image.awaits_directory(state, id),
                // Only a recovery lists more than the last leader there.
                is_awaited: self.image.broker(id).is_some()
                    && !is_replaced
                    && state.last_known_elr.as_ref().is_some_and(|it| it.len() > 1 && it.contains(&id)),
                is_active: self.image.is_active(id),
                is_unreachable: sessions.is_unreachable(id) || round.is_some_and(|it| it.resigned == Some(id)),
                is_superseded: log.is_some_and(|(log, _)| is_superseded(log.last_epoch, state.leader_epoch)),
                was_leader: state.last_known_elr.as_deref() == Some(&[id]) && self.image.is_usable(state, id),
                log,
            }
        };
        state.replicas.iter().map(replica).collect()
    }

    fn apply_choice(&mut self, old: &PartitionImage, choice: &Choice) {
        let Some(topic) = self.image.topic_by_id(old.topic_id) else { return };
        let new = elect::decide(&self.image, topic, old, old.clone(), Election::ONLINE, Some(choice));
        self.push_partition(old, &new);
    }
}

/// The reason to log for a wait that may not end by itself.
fn offline_reason(wait: Wait, partition: &PartitionImage) -> Option<String> {
    let eligible = partition.eligible_leader_replicas.as_deref().unwrap_or_default();
    Some(match wait {
        Wait::Replicas => return None,
        Wait::SecondCopy(id) => format!(
            "the log on broker {id} may have lost its last records in a crash or a restore. Start another of its replicas {eligible:?}, \
             or run an unclean leader election"
        ),
        Wait::Repair(id) => format!(
            "its most complete log, on broker {id}, is damaged. Start any of its replicas that are down, or run an unclean \
             leader election, which gives up only the unreadable records"
        ),
        Wait::Source(id) => format!(
            "broker {id} has set its log aside, and has not finished the new copy. Start one of its replicas {eligible:?}, \
             or run an unclean leader election"
        ),
        Wait::Survivor(id) => format!(
            "the quorum was recovered, and broker {id} may have its newest records. Start or repair that broker, \
             unregister it if it is lost, or run an unclean leader election"
        ),
    })
}
