//! Chooses how a send reaches its socket.
//!
//! | The send | Method |
//! |---|---|
//! | Large, through a physical NIC | A [zero-copy send](super::zero_copy) in the ring |
//! | Any other with a large slice | [Spliced](crate::io::kernel::splice) at once. The ring only waits for socket space |
//! | Small | Copied by the ring |
//!
//! The ring's own splice is not used, because it always runs in a kernel worker.

use super::UringDriver;
use crate::io::kernel::{count, socket, unless_blocked, vectors};
use crate::io::{ConnId, Op, Token};
use io_uring::{opcode, types};
use std::io;
use std::os::fd::RawFd;

impl UringDriver {
    pub(super) fn start_send(&mut self, token: Token, op: Op) {
        let fd = self.sockets.begin(&op);
        let Op::Send { conn, bufs } = &op else { unreachable!("{op:?} is not a send") };
        let zero_copy = self.zero_copy.is_worthwhile(vectors::total(bufs)) && self.sends_zero_copy(*conn, fd);
        if zero_copy || !self.splicer.applies_to(bufs) {
            return self.submit_op_with(token, op, fd, zero_copy);
        }

        let mut ring_op = self.new_ring_op(token, op, fd);
        ring_op.splices = true;
        let slot = self.ring_ops.insert(ring_op);
        self.continue_splice(slot, 0);
    }

    fn sends_zero_copy(&mut self, conn: ConnId, fd: RawFd) -> bool {
        let is_eligible = || self.zero_copy.applies_to(socket::local(fd), socket::peer(fd));
        *self.sockets.zero_copy(conn).get_or_insert_with(is_eligible)
    }

    /// Sends what the socket takes of the op in `slot`, and polls it if some is left. `polled` is the result of the
    /// previous poll.
    pub(super) fn continue_splice(&mut self, slot: u32, polled: i32) {
        let Some(ring_op) = self.ring_ops.get_mut(slot) else { unreachable!("a slot is kept until its completion") };
        let Op::Send { bufs, .. } = &ring_op.op else { unreachable!("only sends are spliced") };
        if ring_op.cancelled {
            return self.finish(slot, Err(io::ErrorKind::Interrupted.into()));
        }

        // A poll that fails, or reports only that the peer has stopped sending, would do so again at once. An ordinary
        // send waits properly, and reports the socket's error if it has one.
        let is_writable = polled > 0 && polled & i32::from(libc::POLLOUT) != 0;
        let fd = ring_op.fd;
        if (polled != 0 && !is_writable) || socket::set_nonblocking(fd, true).is_err() {
            ring_op.splices = false;
            return self.queue_sqe(slot);
        }

        // `splice` has no MSG_DONTWAIT, and the ring needs its sockets in blocking mode.
        let sent = self.splicer.send(fd, bufs, &mut ring_op.transferred);
        let restored = socket::set_nonblocking(fd, false);
        let total = count(ring_op.transferred);
        match unless_blocked(restored.and(sent)) {
            Some(result) => self.finish(slot, result.map(|()| total)),
            None => {
                let entry = opcode::PollAdd::new(types::Fd(fd), libc::POLLOUT as u32).build();
                // SAFETY: the entry points to nothing.
                unsafe { self.queue.push(entry.user_data(u64::from(slot))) };
            }
        }
    }
}
