//! Keeps a copy of a cluster's disks from changing the bucket, and from deleting anything on its word.
//!
//! A copy's metadata says that the [history](tiering::history) is its own, so that proves nothing. A process is *confirmed*
//! once the bucket has accepted a token that was drawn after the process started. Until then it only serves reads below
//! its local logs, whose records every history shares.
//!
//! A snapshot of a running cluster has the current tokens, so an unconfirmed broker first watches the history object for
//! two intervals, unless the last write came from the same boot and log directory.

use super::health::BucketFailure;
use crate::metadata::MetadataImage;
use crate::metadata::image::incarnation_id;
use protocol::Uuid;
use tiering::history::Token;
use tiering::request::Failure;

/// How long a request waits for the confirmation. It exceeds the longest watch.
const WAIT_MS_MAX: u64 = 45_000;

const UNCONFIRMED: &str = "no broker has renewed the cluster's history there since this node started, which needs an \
                           active controller and write access";

/// Call [`Gate::apply_image`] for each image.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    state: State,
    is_confirmed: bool,
    has_begun: bool,
    /// The tokens that a copy would have too, for a node without a broker epoch of its own.
    inherited: Option<[Option<Token>; 2]>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Open,
    Waiting,
    Closed(BucketFailure),
}

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// The first write of a backup's head is what makes a history begin, and the backup id guards it.
    HistoryIfBegun,
    History,
}

impl Gate {
    pub(super) fn apply_image(&mut self, image: &MetadataImage, now_ms: u64) {
        let (settings, written) = (image.settings(), image.written_token());
        let (me, incarnation) = (settings.node_id, incarnation_id(settings.incarnation));
        let is_current = if settings.cluster().is_broker {
            let registered = image.broker(me).map(|own| own.incarnation_id);
            self.is_confirmed |= registered == Some(incarnation) && image.is_broker_confirmed(me);
            registered == Some(Uuid::ZERO)
        } else {
            let registered = image.members().controllers.get(&me).map(|own| own.incarnation_id);
            registered == Some(incarnation) || image.controller_id() == Some(me)
        };
        if is_current {
            let inherited = self.inherited.get_or_insert([written, image.next_token()]);
            self.is_confirmed |= written.is_some() && !inherited.contains(&written);
        }

        self.has_begun = image.next_token().is_some();
        self.state = match image.history_problem() {
            Some(cause) => {
                State::Closed(BucketFailure { since_ms: self.failure().map_or(now_ms, |it| it.since_ms), cause })
            }
            None if !image.has_histories() || (self.is_confirmed && written.is_some()) => State::Open,
            None => State::Waiting,
        };
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Present while the bucket belongs to another history.
    pub(super) fn failure(&self) -> Option<&BucketFailure> {
        if let State::Closed(failure) = &self.state { Some(failure) } else { None }
    }

    pub(super) fn admits(&self, need: Need) -> bool {
        match (need, &self.state) {
            (Need::Nothing, _) | (_, State::Open) => true,
            (Need::HistoryIfBegun, State::Waiting) => !self.has_begun,
            (Need::History, State::Waiting) | (_, State::Closed(_)) => false,
        }
    }

    /// When a request fails that was not admitted at `since_ms`.
    pub(super) fn deadline_ms(&self, since_ms: u64) -> u64 {
        if self.failure().is_some() { since_ms } else { since_ms + WAIT_MS_MAX }
    }

    /// The failure of such a request.
    pub(super) fn denial(&self) -> Failure {
        self.failure()
            .map_or_else(|| Failure::Unavailable(UNCONFIRMED.to_owned()), |it| Failure::Refused(it.cause.clone()))
    }
}
