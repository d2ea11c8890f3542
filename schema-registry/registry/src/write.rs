//! The write loop: catch up, decide, append if the log has not moved, and repeat. There is no leader, so any node can run it.

use crate::decide::Decision;
use crate::error::{Code, Error, Result};
use crate::kafka::ELECTION_GROUP;
use crate::limits::WRITE_TIMEOUT;
use crate::log::{Access, Outcome};
use crate::state::State;
use crate::store::{self, Origin, Replica, Store};
use crate::{ReadOnly, lock, record};
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The pause before a retry grows by one step each time, up to this many.
const BACKOFF_STEPS_MAX: u32 = 50;

#[derive(Default)]
pub(crate) struct Writer {
    /// Writes of one node take turns, since they would only conflict with each other.
    turn: Mutex<()>,
    backoff_step: Duration,
    /// See [`WRITE_TIMEOUT`].
    pub(crate) timeout: Duration,
    /// The topic's reason for refusing the last write.
    pub(crate) refusal: Mutex<Option<String>>,
    pub(crate) writes: AtomicU64,
    pub(crate) conflicts: AtomicU64,
}

/// A decision that was sent for one offset.
struct Sent {
    origin: Origin,
    offset: i64,
    decision: Decision,
}

/// How one round ends.
enum Step {
    Done(Decision),
    /// With the reason, for the error if time runs out.
    Retry(String),
}

impl Writer {
    pub(crate) fn new(backoff_step: Duration) -> Writer {
        Writer { backoff_step, timeout: WRITE_TIMEOUT, ..Writer::default() }
    }

    /// Returns the decision that took effect.
    pub(crate) fn write(&self, store: &Store, decide: &dyn Fn(&State) -> Result<Decision>) -> Result<Decision> {
        let deadline = Instant::now() + self.timeout;
        let mut steps = 0;
        let mut back_off = || {
            std::thread::sleep(self.backoff_step * steps);
            steps = BACKOFF_STEPS_MAX.min(steps + 1);
        };

        // Most registrations change nothing, and need not wait for those that do.
        let decision = loop {
            match store.search(decide) {
                // The topic may only be between two leaders.
                Err(error) if error.code == Code::Store && Instant::now() < deadline => back_off(),
                result => break result?,
            }
        };
        if decision.records.is_empty() {
            return Ok(decision);
        }

        let _turn = lock(&self.turn);
        let (mut unknown, mut reason) = (Vec::new(), "a failover or other writes took too long".to_owned());
        while Instant::now() < deadline {
            match self.round(store, decide, &mut unknown)? {
                Step::Done(decision) => return Ok(decision),
                Step::Retry(why) => reason = why,
            }
            back_off();
        }
        Err(Code::Timeout
            .with(format!("The write to `_schemas` timed out: {reason}. It may still take effect. Try again.")))
    }

    fn round(
        &self,
        store: &Store,
        decide: &dyn Fn(&State) -> Result<Decision>,
        unknown: &mut Vec<Sent>,
    ) -> Result<Step> {
        let replica = match store.catch_up() {
            Ok(replica) => replica,
            Err(reason) => return Ok(Step::Retry(reason)),
        };
        match read_back(store, &replica, unknown) {
            Ok(Some(decision)) => return Ok(self.committed(decision)),
            Ok(None) => {}
            Err(reason) => return Ok(Step::Retry(reason)),
        }

        let decision = decide(&replica.state)?;
        if decision.records.is_empty() {
            return Ok(Step::Done(decision));
        }
        if let Some(reason) = store.host.read_only() {
            return Err(Code::NotPermitted.with(explain(reason)));
        }

        let mut session = store.session();
        if replica.origin.topic_id.is_none() {
            return Ok(Step::Retry(session.log.create().err().unwrap_or_else(|| "it is being created".to_owned())));
        }
        let access = match store.check_losses_known(&replica).and_then(|()| session.log.access()) {
            Ok(access) => access,
            Err(reason) => return Ok(Step::Retry(reason)),
        };
        let refusal = refusal(&access);
        lock(&self.refusal).clone_from(&refusal);
        if let Some(message) = refusal {
            return Err(Code::NotPermitted.with(message));
        }

        // After a possible loss, the first append skips the ids that the lost records may have had.
        let history = replica.origin.history.as_deref();
        if let Some((mark, setting)) = replica.state.mark.skipped(history, replica.lost_tail(), access.floor.as_deref())
        {
            if let Err(reason) = session.log.store_floor(&setting) {
                return Ok(Step::Retry(reason));
            }
            return match session.log.append(replica.leader, replica.offset, &[record::mark(&mark)]) {
                Outcome::Refused(reason) => Err(Error::store(reason)),
                outcome => {
                    tracing::info!(
                        floor = mark.floor,
                        ?outcome,
                        "skipping schema ids after a possible loss of records"
                    );
                    Ok(Step::Retry("ids are being skipped after a failover".to_owned()))
                }
            };
        }

        match session.log.append(replica.leader, replica.offset, &decision.records) {
            Outcome::Committed => Ok(self.committed(decision)),
            Outcome::Conflict => {
                self.conflicts.fetch_add(1, Relaxed);
                Ok(Step::Retry("other writers came first".to_owned()))
            }
            Outcome::Unknown(reason) => {
                let sent = Sent { origin: replica.origin.clone(), offset: replica.offset, decision };
                unknown.retain(|it| it.offset != sent.offset || it.origin != sent.origin);
                unknown.push(sent);
                Ok(Step::Retry(reason))
            }
            Outcome::Refused(reason) => Err(Error::store(reason)),
        }
    }

    fn committed(&self, decision: Decision) -> Step {
        self.writes.fetch_add(1, Relaxed);
        Step::Done(decision)
    }
}

/// Looks for appends with an unknown outcome at the offsets that they were sent for. Deciding again would not do: a delete that took
/// effect would fail with "not found".
fn read_back(store: &Store, replica: &Replica, unknown: &mut Vec<Sent>) -> Result<Option<Decision>, String> {
    unknown.retain(|it| it.origin == replica.origin);
    while let Some(position) = unknown.iter().position(|it| it.offset < replica.offset) {
        let (stored, _) = store::read(&mut store.session(), unknown[position].offset)?;
        let Sent { offset, decision, .. } = unknown.remove(position);
        let expected = (offset..).zip(&decision.records).map(|(offset, (key, value))| (offset, key, value));
        if stored.iter().take(decision.records.len()).map(|(offset, key, value)| (*offset, key, value)).eq(expected) {
            return Ok(Some(decision));
        }
    }
    Ok(None)
}

fn refusal(access: &Access) -> Option<String> {
    if access.has_other_registry {
        return Some(format!(
            "The registry is read-only while another one is running: the group '{ELECTION_GROUP}' has members. Send changes to \
             that registry, or stop it."
        ));
    }
    (!access.is_marked).then(|| {
        "The registry is read-only, because it did not create `_schemas`. Stop any other registry, then set \
         ringlog.schema.registry=true on the topic `_schemas`."
            .to_owned()
    })
}

pub(crate) fn explain(reason: ReadOnly) -> String {
    let text = match reason {
        ReadOnly::FollowerRegion => "in a follower region. Send changes to the leading region, or promote this one",
        ReadOnly::Mirrored => "while `_schemas` is mirrored. Send changes to the source's registry until the cutover",
        ReadOnly::Restoring => "while the cluster is being restored. Wait until the restore has finished",
        ReadOnly::OldVersion => "below ringlog.version 2. Upgrade every node, then raise ringlog.version",
    };
    format!("The registry is read-only {text}.")
}
