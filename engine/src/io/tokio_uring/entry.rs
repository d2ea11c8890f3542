//! Calls as entries of the ring that tokio-uring drives, which speaks an older version of the default driver's crate.

use super::lent;
use crate::io::kernel::flight::Call;
use crate::io::limits::ANY_BYTES;
use io_uring_06::squeue::{Entry, Flags};
use io_uring_06::{opcode, types};
use std::os::fd::RawFd;

/// The entry that makes `call` on `fd`.
pub(super) fn of(fd: RawFd, call: Call) -> Entry {
    let fd = types::Fd(fd);
    let null = std::ptr::null_mut::<u8>();
    match call {
        Call::Read { into, len, at } => opcode::Read::new(fd, into, len).offset(at).build(),
        Call::WriteV { vectors, count, at, flags } => {
            opcode::Writev::new(fd, vectors, count).offset(at).rw_flags(flags).build()
        }
        Call::SyncData => opcode::Fsync::new(fd).flags(types::FsyncFlags::DATASYNC).build(),
        Call::Allocate { at, len } => opcode::Fallocate::new(fd, len).offset(at).build(),
        Call::SetLen { .. } => unreachable!("this version has no ftruncate: the helper thread does it"),
        Call::Close => opcode::Close::new(fd).build(),
        Call::Accept => opcode::Accept::new(fd, null.cast(), null.cast()).flags(libc::SOCK_CLOEXEC).build(),
        Call::Connect { to, len } => opcode::Connect::new(fd, to, len).build(),
        // Linux 5.19 takes a length of 0 literally.
        Call::RecvAny => {
            opcode::Recv::new(fd, null, ANY_BYTES as u32).buf_group(lent::GROUP).build().flags(Flags::BUFFER_SELECT)
        }
        Call::Recv { into, len, flags } => opcode::Recv::new(fd, into, len).flags(flags).build(),
        Call::RecvMessage { message } => opcode::RecvMsg::new(fd, message).build(),
        Call::Send { message, flags, .. } => opcode::SendMsg::new(fd, message).flags(flags).build(),
    }
}

/// Ends whatever waits on `fd`. By descriptor, because the crate keeps to itself by which number the kernel knows an op.
pub(super) fn cancel(fd: RawFd) -> Entry {
    opcode::AsyncCancel2::new(types::CancelBuilder::fd(types::Fd(fd)).all()).build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receive_into_any_buffer_asks_for_bytes() {
        // SAFETY: an entry is the kernel's io_uring_sqe, 64 bytes of integers without padding.
        let entry: [u32; 16] = unsafe { std::mem::transmute(of(0, Call::RecvAny)) };
        assert_eq!(entry[6], ANY_BYTES as u32, "the length is the seventh word");
    }
}
