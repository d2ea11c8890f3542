//! Builds the SQEs of the `uring` driver.

use super::{bufring, zero_copy};
use crate::io::kernel::ring_op::Call;
use crate::io::limits::RECV_BUFFER_BYTES;
use io_uring::squeue::{Entry, Flags};
use io_uring::{opcode, types};
use std::os::fd::RawFd;

/// The SQE for `call` on `fd`.
pub(super) fn of(fd: RawFd, call: Call) -> Entry {
    let fd = types::Fd(fd);
    let null = std::ptr::null_mut::<u8>();
    match call {
        Call::Read { into, len, at } => opcode::Read::new(fd, into, len).offset(at).build(),
        Call::WriteV { vectors, count, at, flags } => {
            opcode::Writev::new(fd, vectors, count).offset(at).rw_flags(flags).build()
        }
        Call::SyncData => opcode::Fsync::new(fd).flags(types::FsyncFlags::DATASYNC).build(),
        Call::Accept => opcode::Accept::new(fd, null.cast(), null.cast()).flags(libc::SOCK_CLOEXEC).build(),
        Call::Connect { to, len } => opcode::Connect::new(fd, to, len).build(),
        // Pass the buffer's length explicitly. A length of 0 selects the whole buffer only since Linux 6.0; 5.19 would
        // receive nothing, which looks like EOF.
        Call::RecvAny => opcode::Recv::new(fd, null, RECV_BUFFER_BYTES as u32)
            .buf_group(bufring::GROUP)
            .build()
            .flags(Flags::BUFFER_SELECT),
        Call::Recv { into, len, flags } => opcode::Recv::new(fd, into, len).flags(flags).build(),
        Call::RecvMessage { message } => opcode::RecvMsg::new(fd, message).build(),
        Call::Send { message, flags, zero_copy: true } => {
            opcode::SendMsgZc::new(fd, message).ioprio(zero_copy::REPORT_USAGE).flags(flags).build()
        }
        Call::Send { message, flags, .. } => opcode::SendMsg::new(fd, message).flags(flags).build(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receive_into_a_provided_buffer_has_a_length() {
        // SAFETY: an entry is the kernel's io_uring_sqe, 64 bytes of integers without padding.
        let entry: [u32; 16] = unsafe { std::mem::transmute(of(0, Call::RecvAny)) };
        assert_eq!(entry[6], RECV_BUFFER_BYTES as u32, "the length is the seventh word");
    }
}
