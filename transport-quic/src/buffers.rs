//! Checks a UDP socket's receive buffer, which holds what arrives while the shard is busy. The kernel silently caps its
//! size.

use socket2::SockRef;
use std::net::UdpSocket;

/// The recommended size of the receive buffer, in bytes. It holds about 30 ms of traffic at 1 Gbit/s.
const ENOUGH: usize = 4 << 20;

/// A warning for the operator if the socket's receive buffer is too small for a fast link.
pub fn shortage(socket: &UdpSocket) -> Option<String> {
    // The kernel reports twice the size that it granted.
    let granted = SockRef::from(socket).recv_buffer_size().ok()? / 2;
    (granted < ENOUGH).then(|| {
        format!(
            "a UDP socket gets {} KiB from the kernel, so bursts on a fast link are dropped and retransmitted; `sysctl -w \
             net.core.rmem_max={ENOUGH} net.core.wmem_max={ENOUGH}` before startup raises the limit",
            granted >> 10
        )
    })
}
