//! Drops a driver with ops in flight, without freeing memory that the kernel may still use.

use super::{CANCEL, Slots, UringDriver, WAKE, bufring};
use crate::io::kernel::clock;
use crate::io::kernel::ring_op::RingOp;
use crate::io::limits::DROP_TIMEOUT_MS;
use crate::io::{Op, Waker};
use io_uring::cqueue;
use std::os::fd::{FromRawFd, OwnedFd};
use std::time::Duration;

impl Drop for UringDriver {
    /// Cancels socket ops, and waits for disk ops. Memory that the kernel still holds after that is leaked, because the
    /// kernel could write to it after it is reused.
    fn drop(&mut self) {
        for slot in self.ring_ops.ids().collect::<Vec<_>>() {
            self.cancel_slot(slot);
        }
        self.waker.wake();

        let deadline = clock::mono().plus_millis(DROP_TIMEOUT_MS);
        let mut completions = Vec::new();
        while (self.wake_armed || self.ring_ops.ids().next().is_some()) && clock::mono() < deadline {
            self.queue.submit();
            self.queue.wait(Some(Duration::from_millis(10)));
            self.queue.drain(&mut completions);
            for (user_data, result, flags) in completions.drain(..) {
                match user_data {
                    CANCEL => {}
                    WAKE => self.wake_armed = false,
                    slot => self.discard_completion(slot as u32, result, flags),
                }
            }
        }

        let held = std::mem::replace(&mut self.ring_ops, Slots::new());
        if held.ids().next().is_some() || self.wake_armed {
            tracing::warn!("the kernel still holds buffers of a dropped driver; their memory is leaked");
            std::mem::forget(held);
            std::mem::forget(self.bufring.take());
            std::mem::forget(std::mem::take(&mut self.wake_count));
        } else if self.bufring.is_some() && self.queue.ring().submitter().unregister_buf_ring(bufring::GROUP).is_err() {
            std::mem::forget(self.bufring.take());
        }
    }
}

/// Discards an op. A connection that it accepted is closed.
fn discard_op(ring_op: Option<RingOp>, result: i32) {
    if ring_op.is_some_and(|ring_op| matches!(ring_op.op, Op::Accept { .. })) && result >= 0 {
        // SAFETY: the kernel just gave us this descriptor in the completion.
        drop(unsafe { OwnedFd::from_raw_fd(result) });
    }
}

impl UringDriver {
    /// As [`UringDriver::handle_completion`], without resubmitting or reporting the op.
    fn discard_completion(&mut self, slot: u32, result: i32, flags: u32) {
        self.zero_copy.expect_notification(slot, flags);
        let finished = match cqueue::notif(flags) {
            true => self.zero_copy.on_notification(slot, result),
            false => self.zero_copy.on_result(slot, Ok(0)),
        };
        if finished.is_some() {
            discard_op(self.ring_ops.remove(slot), result);
        }
    }
}
