//! The ways in which an object store fails a call.

use super::Method;
use crate::cluster::process::NEVER;
use crate::plan::pick;
use engine::io::sim::Rng;
use engine::time::Mono;
use tiering::bucket::BucketError;

/// How long a slow call may take in each direction.
const SLOW_MS: u64 = 1_500;
/// How long after its failure a write may take effect: longer than a restart or an election takes.
const LATE_MS: u64 = 8_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    Slow,
    /// 503, without an effect.
    Unavailable,
    /// 403, without an effect.
    Denied,
    /// 409: a write is rejected although its condition holds.
    Conflict,
    /// It has no effect, and fails only when its episode ends.
    Stalled,
    /// It has no effect, and never gets a response.
    Hang,
    /// It takes effect, and never gets a response.
    HangAfterEffect,
    /// It takes effect, and its connection breaks.
    LostResponse,
    /// Its connection breaks, and it takes effect seconds later.
    LateWrite,
    ShortRead,
    CorruptRead,
    /// 404 for an object that was written.
    LostObject,
}

/// A time during which calls fail.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Episode {
    pub(crate) until: Mono,
    /// The only node that it affects.
    pub(crate) node: Option<i32>,
    pub(crate) mode: FailureMode,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FailureMode {
    /// Every call has this fault.
    Outage(Fault),
    /// This percentage of the calls has a random one.
    Flaky(u64),
    /// Every download of a relay object has this fault.
    RelayDownloads(Fault),
}

/// When a call takes effect, and the response that its sender gets.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) executed_at: Option<Mono>,
    pub(super) response_at: Mono,
    /// It replaces the store's response.
    pub(super) error: Option<BucketError>,
}

impl Outcome {
    pub(super) fn normal(executed_at: Mono, response_at: Mono) -> Outcome {
        Outcome { executed_at: Some(executed_at), response_at, error: None }
    }
}

impl Episode {
    /// The fault that the episode injects into a call, if any.
    pub(super) fn fault_for(
        &self,
        node: i32,
        method: Method,
        is_relay: bool,
        now: Mono,
        rng: &mut Rng,
    ) -> Option<Fault> {
        use Fault::*;
        if now >= self.until || self.node.is_some_and(|it| it != node) {
            return None;
        }
        match self.mode {
            FailureMode::Outage(fault) => Some(fault),
            FailureMode::RelayDownloads(fault) => (is_relay && method == Method::Get).then_some(fault),
            FailureMode::Flaky(percent) if rng.below(100) >= percent => None,
            // A hang stops a partition for much of a run, so it is rare.
            FailureMode::Flaky(_) if rng.below(40) == 0 => Some(pick(rng, &[Hang, HangAfterEffect])),
            FailureMode::Flaky(_) => Some(match method {
                Method::Put => pick(rng, &[Slow, Unavailable, Conflict, LostResponse, LateWrite]),
                Method::Get => pick(rng, &[Slow, Unavailable, ShortRead, CorruptRead]),
                Method::List => pick(rng, &[Slow, Unavailable]),
                Method::Delete => pick(rng, &[Slow, Unavailable, LostResponse, LateWrite]),
            }),
        }
    }
}

impl Fault {
    /// Applies the fault to the `normal` outcome of a call. Its episode ends at `until`.
    pub(super) fn change(self, normal: Outcome, until: Mono, rng: &mut Rng) -> Outcome {
        let Outcome { executed_at, response_at, .. } = normal;
        let unknown = |cause: &str| Some(BucketError::Unknown(cause.to_owned()));
        let (executed_at, response_at, error) = match self {
            Fault::Slow => {
                let executed_at = response_at.plus_millis(rng.below(SLOW_MS));
                (Some(executed_at), executed_at.plus_millis(rng.below(SLOW_MS)), None)
            }
            Fault::Unavailable => (None, response_at, unknown("503 Slow Down")),
            Fault::Denied => (None, response_at, Some(BucketError::Refused("403 Forbidden".to_owned()))),
            Fault::Conflict => (None, response_at, Some(BucketError::ConditionFailed)),
            Fault::Stalled => (None, until.max(response_at), unknown("connection timed out")),
            Fault::LostObject => (None, response_at, Some(BucketError::Missing)),
            Fault::Hang => (None, NEVER, None),
            Fault::HangAfterEffect => (executed_at, NEVER, None),
            Fault::LostResponse => (executed_at, response_at, unknown("connection reset")),
            Fault::LateWrite => {
                let delay_ms = pick(rng, &[LATE_MS / 40, LATE_MS]);
                (Some(response_at.plus_millis(rng.below(delay_ms))), response_at, unknown("connection reset"))
            }
            Fault::ShortRead | Fault::CorruptRead => return normal,
        };
        Outcome { executed_at, response_at, error }
    }

    /// Damages the body of a response, if that is the fault.
    pub(super) fn damage(self, bytes: &mut Vec<u8>, rng: &mut Rng) {
        if bytes.is_empty() {
            return;
        }
        let position = rng.below(bytes.len() as u64) as usize;
        match self {
            Fault::ShortRead => bytes.truncate(position),
            Fault::CorruptRead => bytes[position] ^= 1_u8 << rng.below(8),
            _ => {}
        }
    }
}
