//! Tells a cluster from a copy of its disks.
//!
//! A copy repeats every id and epoch that is stored. So a history is identified by a [`Token`] that keeps changing: the
//! controller commits the next one to the metadata, and a broker then writes it to the bucket, in the place of the last.
//!
//! ```text
//!  original   A ─► B ─► C ─► D ─► E        the bucket has E
//!  copy            B, next C               it knows neither E nor a way there
//! ```
//!
//! Two cases cannot be told from a move or a crash: a copy that starts while the original is stopped, and a snapshot
//! from the original's last two intervals. An original that was displaced while it could not reach the bucket keeps
//! writing until its next renewal. An abandoned object is taken over by a wiped cluster with the same id, and after
//! `rebuild-metadata`. That command forgets the level and the directory if it has no readable snapshot.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// One step of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    /// The offset in the metadata log at which the controller drew it.
    pub offset: i64,
    /// What a copy cannot predict.
    pub random: u64,
}

/// A broker's request to write the next token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// The history's directory in the bucket.
    pub directory: Arc<str>,
    /// The last token that is known to be written; `None` if the history has just begun.
    pub written: Option<Token>,
    /// It may be in the bucket already.
    pub next: Token,
    /// The time until the next renewal.
    pub interval_ms: u64,
    /// Whether a token that was drawn after this process started has been written. The process is then no copy.
    pub is_confirmed: bool,
    /// Whether an earlier token that this cluster does not know may be replaced. It is then that of a wiped cluster with the
    /// same id, or of an older copy of the bucket.
    pub may_adopt: bool,
    /// Whether the broker is in contact with the active controller. If not, the cluster may have drawn later tokens.
    pub has_controller: bool,
}

/// The result of a [`Renewal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The bucket has the next token.
    Renewed,
    /// Another history has written the bucket. Nothing was changed.
    Foreign,
}

/// The contents of the object `history`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) token: Token,
    /// See [`Service::set_place`](crate::service::Service::set_place); 0 if it is unknown.
    pub(crate) place: u64,
    pub(crate) interval_ms: u64,
    /// Random, so that each write shows, even while no controller draws new tokens.
    pub(crate) write_id: u64,
}

/// When a broker may replace what it has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takeover {
    Now,
    /// If no other broker has renewed it for two intervals. A snapshot of a running cluster has that cluster's current tokens.
    AfterWatch,
    Never,
}

impl Renewal {
    pub(crate) fn knows(&self, token: Token) -> bool {
        token == self.next || Some(token) == self.written
    }

    /// `place` is this process's.
    pub(crate) fn takeover(&self, found: Option<&Record>, place: u64) -> Takeover {
        let (may_take, is_alone) = match found {
            None => (true, self.is_confirmed || self.written.is_none()),
            Some(found) => {
                // A copy that has taken this history over has drawn later tokens.
                let is_behind =
                    self.may_adopt && self.written.is_none_or(|written| found.token.offset < written.offset);
                let is_own = self.knows(found.token) || marks::injected_bug!("tiering: take over another history");
                (is_own || is_behind, (is_own && self.is_confirmed) || (place != 0 && found.place == place))
            }
        };
        match (may_take, is_alone) {
            (false, _) => Takeover::Never,
            (true, false) => Takeover::AfterWatch,
            (true, true) => Takeover::Now,
        }
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:016x}", self.offset, self.random)
    }
}

impl FromStr for Token {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Token, Self::Err> {
        let (offset, random) = text.split_once(':').unwrap_or((text, ""));
        Ok(Token { offset: offset.parse()?, random: u64::from_str_radix(random, 16)? })
    }
}
