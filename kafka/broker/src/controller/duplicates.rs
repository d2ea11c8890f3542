//! Keeps a process that has the `node.id` of a running broker from taking its place when that broker restarts.
//!
//! A broker that restarts quickly is rejected too, until the session of its previous process has expired. To
//! distinguish the two cases, the controller writes a record at the first rejection. If the registered process then
//! reports in a heartbeat that it has read this record, both processes are alive, and the new one is a *duplicate*. No
//! timeout or address is involved, so a slow network or a broker with a new address cannot be mistaken for a duplicate.
//!
//! The [metadata](protocol::duplicate) keeps the duplicate's incarnation id. The duplicate's log directories store that
//! id too, so the duplicate is recognized after a restart, even if its directories are a copy of the broker's. A
//! duplicate of a controller-only node is found [by its fetches](super::duplicate_fetchers), and kept in the same list.

use super::history::History;
use super::plan::{Plan, Rejection};
use super::sessions::Sessions;
use crate::config::resource::ResourceType;
use crate::metadata::image::incarnation_id;
use crate::metadata::{MetadataImage, record};
use protocol::duplicate::{Duplicate, KEY};
use protocol::messages::{NoOpRecord, RegisterBrokerRecord};
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;

/// A duplicate is reported until it has not tried to register for this long, which exceeds a service manager's restart
/// delay.
const REPORTED_MS: u64 = 30_000;
/// The metadata keeps only this many duplicates, the newest.
const DUPLICATES_MAX: usize = 32;
/// The most processes that are tracked at a time. Every broker of a large cluster may be restarting.
const ATTEMPTS_MAX: usize = 4_096;
/// The most characters of an address that are kept. Any valid address fits.
const ADDRESS_CHARS_MAX: usize = 263;

/// The registrations that the active controller has recently rejected, by incarnation id.
#[derive(Debug, Default)]
pub(crate) struct RejectedRegistrations(BTreeMap<Uuid, Attempt>);

#[derive(Clone, Copy, Debug, Default)]
struct Attempt {
    /// The offset of the record that was written after the first rejection.
    offset: i64,
    last_ms: u64,
    /// A warning has been logged that this process has the log directory that leaderless partitions wait for.
    has_warned: bool,
}

impl RejectedRegistrations {
    /// Rejects a registration while another process has the broker's session. A known duplicate is rejected even after
    /// that session has ended.
    pub(crate) fn check(
        &mut self,
        plan: &mut Plan,
        sessions: &Sessions,
        new: &RegisterBrokerRecord<'_>,
        history: Option<&History>,
        now_ms: u64,
    ) -> Result<(), Rejection> {
        let (id, image) = (new.broker_id, plan.image());
        let mut incarnation_ids = vec![new.incarnation_id];
        incarnation_ids.extend(history.iter().flat_map(|it| &it.incarnations));
        let mut duplicates = image.duplicates();

        // Only rejections since the registered process count. If the registered process has used the same log
        // directories after a rejection, those directories belong to the broker.
        let registered_incarnation =
            image.broker(id).map(|it| it.incarnation_id).filter(|it| *it != new.incarnation_id);
        let is_known = |duplicate: &Duplicate| {
            let mut since_registration = incarnation_ids.iter().take_while(|it| Some(**it) != registered_incarnation);
            duplicate.broker_id == id && since_registration.any(|it| *it == duplicate.incarnation_id)
        };
        // A known duplicate is admitted after all if it has a log directory that leaderless partitions wait for. That
        // happens if a node with empty disks took the node id first.
        let session = sessions.of(id);
        let is_awaited = || plan.is_awaited(new, history);
        let is_free = registered_incarnation.is_none()
            || (session.is_none() && (!duplicates.iter().any(is_known) || is_awaited()));
        let is_this_node =
            id == image.settings().node_id && new.incarnation_id != incarnation_id(image.settings().incarnation);
        if is_free && !is_this_node {
            duplicates.retain(|it| it.broker_id != id || !incarnation_ids.contains(&it.incarnation_id));
            store(plan, &duplicates);
            return Ok(());
        }

        // The registration is rejected. It is a proven duplicate if the registered process has read the record of the
        // first rejection.
        let earlier = self.0.get(&new.incarnation_id).copied();
        let is_registered_process_alive =
            image.is_active(id) && earlier.zip(session).is_some_and(|(it, session)| session.offset >= it.offset);
        let mut has_warned = false;
        if is_this_node || is_registered_process_alive || duplicates.iter().any(is_known) {
            let duplicate =
                Duplicate { broker_id: id, incarnation_id: new.incarnation_id, address: Some(address(new)) };
            if duplicates.contains(&duplicate) {
                // The metadata already lists this duplicate.
            } else if is_awaited() {
                if earlier.is_none_or(|it| !it.has_warned) {
                    plan.warn(format!(
                        "the process at {} has the log directory that partitions of broker {id} wait for, but another process has taken \
                         that node.id. Stop that other process",
                        address(new)
                    ));
                }
                has_warned = true;
            } else {
                marks::reached!("controller: a duplicate node id was refused");
                duplicate.problem().into_iter().for_each(|text| plan.warn(text));
                duplicates.retain(|it| !is_known(it));
                duplicates.push(duplicate);
                store(plan, &duplicates[duplicates.len().saturating_sub(DUPLICATES_MAX)..]);
            }
        }

        if earlier.is_some() || self.0.len() < ATTEMPTS_MAX {
            let offset = earlier.map_or(plan.next_offset(), |it| it.offset);
            self.0.insert(new.incarnation_id, Attempt { offset, last_ms: now_ms, has_warned });
            if earlier.is_none() {
                plan.push(NoOpRecord {}.into());
            }
        }
        if session.is_none() && marks::injected_bug!("controller: forget a duplicate when the broker stops") {
            return Ok(());
        }
        Err(ErrorCode::DuplicateBrokerRegistration.into())
    }

    /// Records a duplicate of a controller-only node. The entry replaces those of the `earlier` processes that used the
    /// same log directory.
    pub(crate) fn reject(&mut self, plan: &mut Plan, duplicate: Duplicate, earlier: &[Uuid], now_ms: u64) {
        self.0.entry(duplicate.incarnation_id).or_default().last_ms = now_ms;
        let mut duplicates = plan.image().duplicates();
        if duplicates.contains(&duplicate) {
            return;
        }

        marks::reached!("controller: a duplicate node id was refused");
        duplicate.problem().into_iter().for_each(|text| plan.warn(text));
        duplicates.retain(|it| !earlier.contains(&it.incarnation_id));
        duplicates.push(duplicate);
        store(plan, &duplicates[duplicates.len().saturating_sub(DUPLICATES_MAX)..]);
    }

    /// Stops reporting the duplicates that no longer try to register, by clearing their addresses. They stay in the
    /// list, and so stay rejected.
    pub(crate) fn expire(&mut self, plan: &mut Plan, now_ms: u64) {
        let mut duplicates = plan.image().duplicates();
        for duplicate in duplicates.iter_mut().filter(|it| it.address.is_some()) {
            // A new controller restarts the timeout.
            let attempt =
                self.0.entry(duplicate.incarnation_id).or_insert(Attempt { last_ms: now_ms, ..Attempt::default() });
            duplicate.address.take_if(|_| now_ms >= attempt.last_ms + REPORTED_MS);
        }
        self.0.retain(|_, attempt| now_ms < attempt.last_ms + REPORTED_MS);
        store(plan, &duplicates);
    }
}

/// Whether one of the incarnations that have used a log directory, given newest first, was rejected as a duplicate, and
/// no later one has registered as the broker.
pub(crate) fn is_rejected(image: &MetadataImage, node_id: i32, incarnation_ids: &[Uuid]) -> bool {
    let registered_incarnation = image.broker(node_id).map(|it| it.incarnation_id);
    let since_registration = || incarnation_ids.iter().take_while(|it| Some(**it) != registered_incarnation);
    let is_known = |it: &Duplicate| it.broker_id == node_id && since_registration().any(|id| *id == it.incarnation_id);
    image.duplicates().iter().any(is_known)
}

/// Removes these incarnations from the list of rejected duplicates.
pub(crate) fn readmit(plan: &mut Plan, incarnation_ids: &[Uuid]) {
    let mut duplicates = plan.image().duplicates();
    duplicates.retain(|it| !incarnation_ids.contains(&it.incarnation_id));
    store(plan, &duplicates);
}

/// The address without characters that could corrupt the comma-separated list or control a terminal.
pub(crate) fn printable(address: &str) -> String {
    address.chars().filter(|it| it.is_ascii_graphic() && *it != ',').take(ADDRESS_CHARS_MAX).collect()
}

fn store(plan: &mut Plan, duplicates: &[Duplicate]) {
    if plan.image().duplicates() != duplicates {
        let list = Vec::from_iter(duplicates.iter().map(Duplicate::to_string)).join(",");
        plan.push(record::config(ResourceType::Broker, "", KEY, Some(list.as_str()).filter(|it| !it.is_empty())));
    }
}

/// The first listener of a registration.
fn address(registration: &RegisterBrokerRecord<'_>) -> String {
    let Some(at) = registration.end_points.first() else { return "an unknown address".to_owned() };
    printable(&format!("{}:{}", at.host, at.port))
}
