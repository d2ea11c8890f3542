//! An in-memory host: files, a node on top of them, and a cluster on a virtual network. Their checks apply to every
//! test.

mod cluster;
mod files;
mod messages;
mod node;
mod truth;

pub(crate) use self::{cluster::*, files::*, messages::*, node::*};
pub(crate) use protocol::{ApiKey, ErrorCode};
pub(crate) use raft::*;

/// A linear congruential generator, of which the high bits are used.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    pub(crate) fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len() as u64) as usize]
    }
}
