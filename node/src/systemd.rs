//! Notifies systemd of readiness and shutdown. The protocol (`sd_notify(3)`) is one datagram to the socket that
//! `NOTIFY_SOCKET` names.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::service";

/// The states that systemd is notified of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Clients can connect.
    Ready,
    /// The broker is shutting down.
    Stopping,
}

/// Notifies the service manager, if one started this process.
pub fn notify(state: State) {
    let Ok(socket) = std::env::var("NOTIFY_SOCKET") else { return };
    let message = match state {
        State::Ready => "READY=1",
        State::Stopping => "STOPPING=1",
    };
    if let Err(error) = send(&socket, message) {
        tracing::warn!(target: LOGGER, "NOTIFY_SOCKET={socket}: cannot notify the service manager of {message}: {error}");
    }
}

/// A name that starts with `@` is in Linux's abstract socket namespace.
fn send(socket: &str, message: &str) -> io::Result<()> {
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notifies_over_path_and_abstract_sockets() {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let path = temp.path().join("notify").display().to_string();
        let name = format!("ringlog-test-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name).expect("a short name");
        for (socket, receiver) in
            [(path.clone(), UnixDatagram::bind(&path)), (format!("@{name}"), UnixDatagram::bind_addr(&abstract_name))]
        {
            send(&socket, "READY=1").expect("the receiver is bound");
            let mut bytes = [0; 16];
            let length = receiver.expect("a free name").recv(&mut bytes).expect("it was sent");
            assert_eq!(&bytes[..length], b"READY=1");
        }
        assert!(send("/no/such/socket", "READY=1").is_err());
    }
}
