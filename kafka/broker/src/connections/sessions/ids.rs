//! Fetch session ids. Each shard has its own, so a session that moves between shards cannot collide with another.

use crate::io::ShardId;
use crate::random::Random;

#[derive(Debug)]
pub(super) struct SessionIds {
    random: Random,
    shard: ShardId,
    pub(super) shard_count: u16,
}

impl SessionIds {
    pub(super) fn new(seed: u64, shard: ShardId, shard_count: u16) -> SessionIds {
        SessionIds { random: Random::new(seed), shard, shard_count }
    }

    /// A positive id that no other shard generates. It is random, so an earlier run of the broker is unlikely to have used it.
    pub(super) fn generate(&mut self) -> i32 {
        let shard_count = u64::from(self.shard_count);
        let ids_per_shard = (i32::MAX as u64 - shard_count) / shard_count;
        let id = 1 + (self.random.next_u64() % ids_per_shard) * shard_count + u64::from(self.shard.0);
        id as i32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_positive_and_specific_to_their_shard() {
        let mut ids = SessionIds::new(0, ShardId(1), 3);
        for _ in 0..1000 {
            let id = ids.generate();
            assert!(id > 0 && (id - 1) % 3 == 1);
        }
    }
}
