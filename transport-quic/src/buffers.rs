//! The kernel's buffer of a datagram socket, which holds what arrives while its thread is busy. The kernel caps it without a word.

use socket2::SockRef;
use std::net::UdpSocket;

/// Some 30 ms of 1 Gbit/s, in bytes.
const ENOUGH: usize = 4 << 20;

/// What the operator is told of a socket that has less than a fast path needs.
pub fn shortage(socket: &UdpSocket) -> Option<String> {
    // The kernel says twice what it has granted.
    let granted = SockRef::from(socket).recv_buffer_size().ok()? / 2;
    (granted < ENOUGH).then(|| {
        format!(
            "a UDP socket gets {} KiB from the kernel, so bursts on a fast link are dropped and retransmitted; `sysctl -w \
             net.core.rmem_max={ENOUGH} net.core.wmem_max={ENOUGH}` before startup raises the limit",
            granted >> 10
        )
    })
}
