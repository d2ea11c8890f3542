//! An emulated WAN link: two network namespaces with a TUN device each, and a thread that forwards packets between
//! them. It needs root, but no qdisc module. The namespaces are anonymous, and end with this process.

use super::direction::{Direction, Shape};
use super::{Failure, lock};
use crate::machine::Ticks;
use nix::libc;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sched::{CloneFlags, setns, unshare};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";
const DEVICE: &str = "line";
/// The longest that the thread sleeps before it checks for shutdown.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Lets one TCP connection have some round trips in flight, as after a loss.
const TCP_BUFFERS: &str = "4096 131072 33554432";
/// The least that the thread sleeps. Waking for every packet would cost more CPU than the brokers use.
const TICK: Duration = Duration::from_micros(300);
/// A reordered packet is this much later than the others.
const REORDER_DELAY: Duration = Duration::from_millis(8);
const MTU: usize = 1500;
const MTU_SHRUNK: usize = 1280;
/// IPv4's header with UDP's, and with TCP's and its timestamps.
const UDP_HEADERS: usize = 28;
const TCP_HEADERS: usize = 52;

/// Where the MTU shrinks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shrink {
    /// On both hosts.
    Interfaces,
    /// Between them, where larger packets are dropped without an ICMP message.
    Path,
}

/// What the link delivered during a window.
pub(super) struct Observed {
    pub(super) window: Range<Instant>,
    /// Bytes of TCP and UDP payload per second, from the near end and from the far end.
    pub(super) payload_rates: [f64; 2],
    pub(super) udp_share: f64,
    pub(super) late_share: f64,
    /// The share of all cores that the host used.
    pub(super) host_busy: f64,
}

/// One end of the link.
#[derive(Debug)]
pub struct Site {
    namespace: File,
    /// Its address on the line.
    pub ip: IpAddr,
}

/// A running link between two sites. Dropping it stops the forwarding thread.
#[derive(Debug)]
pub struct Link {
    /// The source site.
    pub near: Site,
    /// The remote site.
    pub far: Site,
    state: Arc<Mutex<State>>,
    forwarder: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct State {
    shape: Shape,
    reordered: f64,
    mtu: usize,
    /// Delivered in each direction.
    payload_bytes: [usize; 2],
    /// The part of both that was UDP's.
    udp_bytes: usize,
    is_stopping: bool,
    /// The number of forwarded packets, and of those that were over a millisecond late.
    forwarded: (u64, u64),
}

impl Site {
    fn new(host: u8, congestion: &str) -> Result<(Site, File), Failure> {
        let home = File::open(OWN_NAMESPACE)?;
        unshare(CloneFlags::CLONE_NEWNET)
            .map_err(|error| format!("cannot create a network namespace, which needs root: {error}"))?;
        let namespace = File::open(OWN_NAMESPACE);
        setns(home, CloneFlags::CLONE_NEWNET)?;
        let site = Site { namespace: namespace?, ip: Ipv4Addr::new(10, 9, 0, host).into() };
        let device = site.within(|| {
            let device = open_device().map_err(|error| format!("/dev/net/tun: {error}"))?;
            ip("link set lo up")?;
            ip(&format!("address add {}/32 dev {DEVICE}", site.ip))?;
            ip(&format!("link set {DEVICE} up mtu {MTU} txqueuelen 10000"))?;
            ip(&format!("route add 10.9.0.0/24 dev {DEVICE} congctl {congestion}"))?;
            Ok(device)
        })?;
        Ok((site, device))
    }

    /// Runs `work` in this site's namespace. The sockets, threads and processes that it creates stay there.
    pub fn within<T>(&self, work: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        let home = File::open(OWN_NAMESPACE)?;
        setns(&self.namespace, CloneFlags::CLONE_NEWNET)?;
        let done = work();
        setns(home, CloneFlags::CLONE_NEWNET)?;
        done
    }
}

impl Link {
    /// Creates a link with the TCP congestion control `congestion` and large TCP buffers at both ends.
    pub fn new(shape: Shape, congestion: &str, seed: u64) -> Result<Link, Failure> {
        let link = Link::untuned(shape, congestion, seed)?;
        for site in [&link.near, &link.far] {
            for limit in ["rmem", "wmem"] {
                site.within(|| Ok(fs::write(format!("/proc/sys/net/ipv4/tcp_{limit}"), TCP_BUFFERS)?))?;
            }
        }
        Ok(link)
    }

    /// As [`Link::new`], with the host's limits for TCP buffers.
    pub(super) fn untuned(shape: Shape, congestion: &str, seed: u64) -> Result<Link, Failure> {
        let ((near, one), (far, other)) = (Site::new(1, congestion)?, Site::new(2, congestion)?);
        let state = Arc::new(Mutex::new(State {
            shape,
            reordered: 0.0,
            mtu: MTU,
            payload_bytes: [0; 2],
            udp_bytes: 0,
            is_stopping: false,
            forwarded: (0, 0),
        }));
        let shared = Arc::clone(&state);
        Ok(Link {
            near,
            far,
            state,
            forwarder: Some(std::thread::spawn(move || forward(&[one, other], &shared, seed))),
        })
    }

    /// Changes the link's properties.
    pub fn set(&self, shape: Shape) {
        lock(&self.state).shape = shape;
    }

    /// Delays this share of the packets from now on, so that others overtake them.
    pub(super) fn reorder(&self, share: f64) {
        lock(&self.state).reordered = share;
    }

    pub(super) fn shrink_mtu(&self, shrink: Shrink) -> Result<(), Failure> {
        if shrink == Shrink::Interfaces {
            for site in [&self.near, &self.far] {
                site.within(|| ip(&format!("link set {DEVICE} mtu {MTU_SHRUNK}")))?;
            }
        }
        lock(&self.state).mtu = MTU_SHRUNK;
        Ok(())
    }

    /// Observes the link for `time`, and blocks meanwhile.
    pub(super) fn observe(&self, time: Duration) -> Observed {
        let take = || {
            let mut state = lock(&self.state);
            (Instant::now(), std::mem::take(&mut state.payload_bytes), std::mem::take(&mut state.udp_bytes))
        };
        let ((start, ..), ticks, _) = (take(), Ticks::now(), self.take_late_share());
        std::thread::sleep(time);
        let (end, bytes, udp_bytes) = take();
        Observed {
            window: start..end,
            payload_rates: bytes.map(|bytes| bytes as f64 / (end - start).as_secs_f64()),
            udp_share: udp_bytes as f64 / (bytes[0] + bytes[1]) as f64,
            late_share: self.take_late_share(),
            host_busy: Ticks::now().shares_since(&ticks).0,
        }
    }

    /// The share of the packets since the last call that came over a millisecond late.
    pub fn take_late_share(&self) -> f64 {
        let (all, late) = std::mem::take(&mut lock(&self.state).forwarded);
        late as f64 / all.max(1) as f64
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        lock(&self.state).is_stopping = true;
        self.forwarder.take().map(JoinHandle::join);
    }
}

fn forward(devices: &[File; 2], state: &Mutex<State>, seed: u64) {
    // A real link never waits for a CPU, so raise the priority. If that fails, the share of late packets shows it.
    // SAFETY: a call with integers alone; 0 is this thread.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, -20) };
    let (began, mut buffer) = (Instant::now(), [0; 2048]);
    let mut directions = [seed, !seed].map(|seed| (Direction::new(seed), VecDeque::<(Duration, Vec<u8>)>::new()));
    loop {
        let mut state = lock(state);
        if state.is_stopping {
            return;
        }
        for (side, (direction, in_flight)) in directions.iter_mut().enumerate() {
            while let Ok(bytes @ 1..) = (&devices[side]).read(&mut buffer) {
                if bytes <= state.mtu
                    && let Some(at) = direction.send(&state.shape, began.elapsed(), bytes)
                {
                    let at = if direction.draw(state.reordered) { at + REORDER_DELAY } else { at };
                    in_flight
                        .insert(in_flight.partition_point(|(other, _)| *other <= at), (at, buffer[..bytes].to_vec()));
                }
            }
            let now = began.elapsed();
            while let Some((at, packet)) = in_flight.pop_front_if(|(at, _)| *at <= now) {
                state.forwarded =
                    (state.forwarded.0 + 1, state.forwarded.1 + u64::from(now - at > Duration::from_millis(1)));
                let is_udp = packet.get(9) == Some(&(libc::IPPROTO_UDP as u8));
                let payload_bytes = packet.len().saturating_sub(if is_udp { UDP_HEADERS } else { TCP_HEADERS });
                state.payload_bytes[side] += payload_bytes;
                state.udp_bytes += if is_udp { payload_bytes } else { 0 };
                // A packet that the other end does not accept is dropped.
                let _ = (&devices[1 - side]).write(&packet);
            }
        }
        drop(state);
        std::thread::sleep(TICK);
        let next = directions
            .iter()
            .filter_map(|(_, in_flight)| in_flight.front())
            .map(|(at, _)| at.saturating_sub(began.elapsed()))
            .min();
        let mut waits = [0, 1].map(|side| PollFd::new(devices[side].as_fd(), PollFlags::POLLIN));
        let _ = ppoll(&mut waits, Some(next.unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL).into()), None);
    }
}

/// Opens the TUN device without offloads, so that packets have their on-the-wire size.
fn open_device() -> io::Result<File> {
    let file = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open("/dev/net/tun")?;
    // SAFETY: all zeros is a valid ifreq.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name.iter_mut().zip(DEVICE.bytes()).for_each(|(to, byte)| *to = byte as libc::c_char);
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: the kernel reads and writes the ifreq, which lives across the call.
    if unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(file)
}

fn ip(line: &str) -> Result<(), Failure> {
    let output =
        Command::new("ip").args(line.split(' ')).output().map_err(|error| format!("ip, of iproute2: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("ip {line}: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use skips::Need;
    use std::net::UdpSocket;

    #[test]
    fn a_datagram_takes_half_a_round_trip() {
        let ip = Need::Program { name: "ip", package: "iproute2" };
        if ![Need::NetworkNamespace, Need::Tun, ip].into_iter().all(skips::require) {
            return;
        }
        let shape =
            Shape { round_trip: Duration::from_millis(200), bytes_per_s: 1e6, loss: 0.0, burst: 1.0, is_down: false };
        let link = Link::new(shape, "reno", 1).unwrap();
        let [near, far] =
            [&link.near, &link.far].map(|site| site.within(|| Ok(UdpSocket::bind((site.ip, 7))?)).unwrap());
        let began = Instant::now();
        near.send_to(b"x", (link.far.ip, 7)).unwrap();
        far.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        assert_eq!(far.recv_from(&mut [0; 9]).unwrap(), (1, (link.near.ip, 7).into()));
        assert!(began.elapsed() >= shape.round_trip / 2);
    }
}
