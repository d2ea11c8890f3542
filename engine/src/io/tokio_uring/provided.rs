//! Provided buffers for receives into `Any`, with one IORING_OP_PROVIDE_BUFFERS each. tokio-uring supports only
//! one-shot ops, and cannot register a buffer ring.

use super::operation;
use crate::io::limits::{RECV_BUFFER_BYTES, RING_BUFFERS};
use crate::mem::Buf;
use io_uring_06::{cqueue, opcode};

/// The one buffer group of a ring.
pub(super) const GROUP: u16 = 0;

/// The buffers that are provided to the kernel, by buffer id.
pub(super) struct ProvidedBuffers(Vec<Buf>);

impl ProvidedBuffers {
    /// Provides new buffers. Call it inside the runtime.
    pub(super) fn new() -> ProvidedBuffers {
        let mut provided = ProvidedBuffers((0..RING_BUFFERS).map(|_| Buf::with_capacity(RECV_BUFFER_BYTES)).collect());
        (0..RING_BUFFERS).for_each(|id| provided.provide(id));
        provided
    }

    fn provide(&mut self, id: u16) {
        let buf = &mut self.0[usize::from(id)];
        let (address, len) = (buf.spare_ptr(), buf.spare_len() as i32);
        // The buffer stays in the table until the kernel has put bytes into it, or the ring is gone.
        operation::submit_detached(opcode::ProvideBuffers::new(address, len, 1, GROUP, id).build());
    }

    /// Takes the buffer into which the kernel received `count` bytes, and provides a new one. `None` if the completion
    /// had no buffer or no data. Call it inside the runtime.
    pub(super) fn take(&mut self, flags: u32, count: usize) -> Option<Buf> {
        let id = cqueue::buffer_select(flags)?;
        let buf = &mut self.0[usize::from(id)];
        // SAFETY: the kernel reported in this completion that it wrote `count` bytes at the buffer's spare pointer.
        unsafe { buf.advance(count) };
        let taken = match count {
            0 => None,
            _ => Some(std::mem::replace(buf, Buf::with_capacity(RECV_BUFFER_BYTES))),
        };
        buf.clear();
        self.provide(id);
        taken
    }
}
