//! Migrates connections between shards. The state that travels is in `crate::detached`; the node decides which
//! connections migrate.

use super::{OpKind, TcpTransport, token};
use crate::conn::Phase;
use crate::detached::Detached;
use engine::io::{ConnId as Socket, Op};
use engine::time::Mono;
use transport::{ConnId, Migration, MigrationState};

impl TcpTransport {
    /// Enables balancing and migration among the shards that call this with the same
    /// [`Admission`](transport::Admission). `own_shard` is this shard's number.
    pub fn enable_migration(&mut self, own_shard: usize) {
        self.admission.add_shard(own_shard);
        self.own_shard = Some(own_shard);
    }

    /// Migrates the connection to shard `to` once its pending responses are sent. Reading stops until then.
    pub fn move_to(&mut self, conn: ConnId, to: usize) {
        let Some(slot) =
            self.slot_of(conn).filter(|_| self.own_shard.is_some_and(|own_shard| own_shard != to) && !self.is_stopping)
        else {
            return;
        };
        if let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) {
            conn.migrates_to = Some(to);
        }
        self.mark_dirty(slot);
    }

    /// The next connection that migrates to another shard. This transport has forgotten it.
    pub fn poll_migration(&mut self) -> Option<Migration> {
        self.outgoing_migrations.pop_front()
    }

    /// Takes over a connection that migrated from another shard. `None` if it is closed instead, because of a shutdown.
    pub fn adopt(&mut self, socket: Socket, migration: MigrationState, now: Mono) -> Option<ConnId> {
        if self.is_stopping {
            self.admission.release(migration.peer.ip(), Some(migration.local), self.own_shard);
            self.refuse(socket);
            return None;
        }
        Some(self.register(socket, migration.state.open(), now))
    }

    /// Releases the connection count of a migrating connection whose socket was lost.
    pub fn abort_migration(&mut self, migration: &MigrationState) {
        self.admission.release(migration.peer.ip(), Some(migration.local), self.own_shard);
    }

    /// Takes the next step of a connection's migration.
    pub(super) fn advance_migration(&mut self, slot: usize, to: usize) {
        let Some(conn) = self.conns[slot].as_mut() else { return };
        if conn.channel.inbound.is_zero_copy() {
            // The frame's buffer belongs to this shard, so finish receiving it first.
            if !conn.recv_pending {
                self.start_receive(slot);
            }
            return;
        }

        // A socket can change drivers only without pending ops.
        if conn.recv_pending {
            if !std::mem::replace(&mut conn.is_recv_cancelled, true) {
                self.ops.push_back((token(OpKind::Cancel, slot), Op::Cancel(token(OpKind::Recv, slot))));
            }
            return;
        }

        // Once the last response is sent, the connection leaves this transport.
        let (true, Some(own_shard)) = (conn.is_drained(), self.own_shard) else { return };
        let Some(conn) = self.conns[slot].take() else { return };
        self.admission.record_migration(own_shard, to);
        self.counters.record_migration();
        self.budget.account(conn.channel.cost_bytes(), 0);
        self.budget.revoke_overcommit_permit(conn.id);
        self.free_slots.push(slot);
        self.prune_timers();
        let (id, socket) = (conn.id, conn.socket);
        self.outgoing_migrations.push_back(Migration {
            to,
            conn: Some(id),
            socket,
            moving: Detached::of(conn).into_migration_state(),
        });
    }
}
