//! Fault injection: which faults occur in a simulated world, and when.

use super::super::{Op, OpenMode};
use super::rng::Rng;
use crate::time::Mono;
use std::collections::BTreeMap;
use std::ops::Range;

/// The kinds of ops that can be made to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the kind of the Op of the same name")]
pub enum OpKind {
    Open,
    Read,
    WriteV,
    SyncData,
    Allocate,
    SetLen,
    Rename,
    Unlink,
    MakeDir,
    RemoveDir,
    SyncDir,
    List,
    FreeSpace,
    Accept,
    Connect,
    Recv,
    Send,
    UdpRecv,
    UdpSend,
}

impl OpKind {
    /// The kind of `op`, `None` for ops that cannot fail.
    pub fn of(op: &Op) -> Option<OpKind> {
        Some(match op {
            Op::Open { .. } => OpKind::Open,
            Op::Read { .. } | Op::ReadSmall { .. } => OpKind::Read,
            Op::WriteV { .. } | Op::WriteSynced { .. } => OpKind::WriteV,
            Op::SyncData { .. } => OpKind::SyncData,
            Op::Allocate { .. } => OpKind::Allocate,
            Op::SetLen { .. } => OpKind::SetLen,
            Op::Rename { .. } | Op::RenameNew { .. } => OpKind::Rename,
            Op::Unlink { .. } => OpKind::Unlink,
            Op::MakeDir { .. } => OpKind::MakeDir,
            Op::RemoveDir { .. } => OpKind::RemoveDir,
            Op::SyncDir { .. } => OpKind::SyncDir,
            Op::List { .. } => OpKind::List,
            Op::FreeSpace { .. } => OpKind::FreeSpace,
            Op::Accept { .. } => OpKind::Accept,
            Op::Connect { .. } => OpKind::Connect,
            Op::Recv { .. } => OpKind::Recv,
            Op::Send { .. } => OpKind::Send,
            Op::UdpRecv { .. } => OpKind::UdpRecv,
            Op::UdpSend { .. } => OpKind::UdpSend,
            Op::Close { .. } | Op::Shutdown { .. } | Op::CloseConn { .. } => return None,
            Op::UdpBind { .. } | Op::UdpClose { .. } => return None,
            Op::Timer { .. } | Op::Wake(_) | Op::Cancel(_) => return None,
        })
    }
}

/// Probabilities are in parts per million.
const MILLION: u64 = 1_000_000;

/// The kinds of random faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Chance {
    /// A read fails once with EIO.
    ReadError,
    /// A write fails with EIO; some of its sectors are written.
    WriteError,
    /// A sync fails with EIO once; what it covered is readable, and no later sync makes it durable.
    SyncError,
    /// A latent sector error: a written sector is unreadable until it is rewritten.
    LatentSector,
    /// A bit of a write changes on the medium.
    BitFlip,
    /// A write lands in another block of its file.
    Misdirected,
    /// A lost write: it is reported as complete, but never reaches the disk.
    Phantom,
    /// A packet is lost or reordered, which delays a TCP stream by a retransmission timeout.
    PacketLoss,
    /// A connection is reset.
    Reset,
}

impl Chance {
    /// Whether it is silent corruption: the write was reported as successful.
    pub fn is_damage(self) -> bool {
        matches!(self, Chance::LatentSector | Chance::BitFlip | Chance::Misdirected | Chance::Phantom)
    }
}

/// A machine's fault plan. Change it at any time with [`SimWorld::faults`](super::SimWorld::faults).
#[derive(Clone, Debug)]
pub struct SimFaults {
    /// The latency of a disk op, in nanoseconds. It is drawn at random for each op, so ops complete out of order.
    pub disk_latency_ns: Range<u64>,
    /// A multiplier for the disk's latency.
    pub disk_slowness: u64,
    /// Milliseconds that are added to every flush.
    pub flush_delay_ms: u64,
    /// The disk completes nothing before this time.
    pub disk_stuck_until: Mono,
    /// The network latency, in nanoseconds.
    pub net_latency_ns: Range<u64>,
    /// Size of the disk in bytes; what goes beyond fails with ENOSPC.
    pub capacity: u64,
    /// The file system cannot reserve space: Allocate fails with EOPNOTSUPP.
    pub is_without_allocate: bool,
    /// Unless 0, the errno of a resource shortage: EMFILE, ENFILE, ENOMEM or ENOSPC. Ops that need the resource fail
    /// with it; open files keep working.
    pub short_of: i32,
    /// The probability of each fault per eligible op, in parts per million.
    odds: BTreeMap<Chance, u64>,
    /// How often each fault has occurred.
    pub(super) struck: BTreeMap<Chance, u64>,
    failures: Vec<Failure>,
}

#[derive(Clone, Debug)]
struct Failure {
    kind: OpKind,
    /// Ops of that kind still to succeed before the one that fails.
    successes_left: u64,
    errno: i32,
}

impl Default for SimFaults {
    fn default() -> SimFaults {
        SimFaults {
            disk_latency_ns: 20_000..200_000,
            disk_slowness: 1,
            flush_delay_ms: 0,
            disk_stuck_until: Mono(0),
            net_latency_ns: 1_000..50_000,
            capacity: u64::MAX,
            is_without_allocate: false,
            short_of: 0,
            odds: BTreeMap::new(),
            struck: BTreeMap::new(),
            failures: Vec::new(),
        }
    }
}

impl SimFaults {
    /// Makes the `nth` op of `kind` from now on (1 is the next) fail once with `errno`.
    pub fn fail_nth(&mut self, kind: OpKind, nth: u64, errno: i32) {
        assert!(nth > 0, "the first op is number 1");
        self.failures.push(Failure { kind, successes_left: nth - 1, errno });
    }

    /// Sets the probability of `chance`, in parts per million. 0 disables it.
    pub fn set_odds(&mut self, chance: Chance, per_million: u64) {
        if per_million == 0 {
            self.odds.remove(&chance);
        } else {
            self.odds.insert(chance, per_million);
        }
    }

    /// Ends all injected faults, and restores the disk's speed and capacity.
    pub fn end_all(&mut self) {
        self.odds.clear();
        self.failures.clear();
        (self.disk_slowness, self.disk_stuck_until, self.capacity) = (1, Mono(0), u64::MAX);
        (self.short_of, self.flush_delay_ms) = (0, 0);
    }

    /// Draws whether `chance` occurs now. A disabled fault uses no random number, so runs without it keep their random
    /// sequence.
    pub(super) fn draw(&mut self, chance: Chance, rng: &mut Rng) -> bool {
        let Some(&odds) = self.odds.get(&chance) else { return false };
        let occurs = rng.below(MILLION) < odds;
        if occurs {
            *self.struck.entry(chance).or_default() += 1;
        }
        occurs
    }

    /// The errno of `op` if it needs an exhausted resource or an unsupported call.
    fn shortage_errno(&self, op: &Op) -> Option<i32> {
        let is_full = matches!(self.short_of, libc::ENOSPC | libc::EDQUOT);
        let wants = match op {
            Op::Allocate { .. } if self.is_without_allocate => return Some(libc::EOPNOTSUPP),
            Op::Open { mode: OpenMode::Read | OpenMode::ReadDirect, .. }
            | Op::ReadSmall { .. }
            | Op::SyncDir { .. }
            | Op::List { .. } => !is_full,
            Op::Open { .. } => true,
            // These need space, but no descriptor.
            Op::MakeDir { .. } | Op::Allocate { .. } => is_full,
            _ => false,
        };
        (wants && self.short_of != 0).then_some(self.short_of)
    }

    /// Counts an op, and returns the errno to inject, if any.
    pub(super) fn inject(&mut self, op: &Op, rng: &mut Rng) -> Option<i32> {
        let kind = OpKind::of(op)?;
        let by_chance = match kind {
            OpKind::Read => self.draw(Chance::ReadError, rng),
            OpKind::WriteV => self.draw(Chance::WriteError, rng),
            OpKind::SyncData => self.draw(Chance::SyncError, rng),
            _ => false,
        };
        let mut struck = by_chance.then_some(libc::EIO).or_else(|| self.shortage_errno(op));
        self.failures.retain_mut(|failure| {
            if failure.kind != kind {
                return true;
            }
            if failure.successes_left == 0 && struck.is_none() {
                struck = Some(failure.errno);
                return false;
            }
            failure.successes_left = failure.successes_left.saturating_sub(1);
            true
        });
        struck
    }
}
