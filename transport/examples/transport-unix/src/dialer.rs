//! The dialing side. The drivers connect only to IP addresses, so each link has two threads with blocking I/O, and
//! wakes its shard.

use engine::io::Waker;
use engine::shard::Io;
use engine::time::Mono;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;
use transport::limits::RESPONSE_BYTES_MAX;
use transport::{Dial, Dialer, LinkId, Sink};

/// Without this timeout, a frozen peer would block the threads of a closed link forever.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct UnixDialer {
    dir: PathBuf,
    waker: Arc<dyn Waker>,
    links: BTreeMap<LinkId, Link>,
}

struct Link {
    /// Dropping it ends the writer, which shuts the socket down and so ends the reader.
    requests: Sender<Vec<u8>>,
    responses: Receiver<io::Result<Vec<u8>>>,
    sink: Sink,
}

impl UnixDialer {
    pub(crate) fn new(io: &Io, dir: PathBuf) -> UnixDialer {
        UnixDialer { dir, waker: io.with_driver(|driver| driver.waker()), links: BTreeMap::new() }
    }
}

impl Dialer for UnixDialer {
    fn connect(&mut self, link: LinkId, Dial { to, tls, sink, .. }: Dial) {
        if tls.is_some() {
            return sink(Err(io::Error::other("its listener requires TLS, which the Unix transport lacks")));
        }

        let ((requests, unsent), (received, responses)) = (channel(), channel());
        let (path, waker) = (crate::socket_path(&self.dir, to.port), Arc::clone(&self.waker));
        let deliver = move |item| {
            if received.send(item).is_ok() {
                waker.wake();
            }
        };
        let reader = move || run(&path, unsent, |frame| deliver(Ok(frame))).map_err(|error| deliver(Err(error)));
        if let Err(error) = thread::Builder::new().spawn(reader) {
            return sink(Err(error));
        }
        self.links.insert(link, Link { requests, responses, sink });
    }

    fn send(&mut self, link: LinkId, frame: Vec<u8>) {
        // If the writer has ended, the reader reports why.
        let _ = self.links.get(&link).map(|link| link.requests.send(frame));
    }

    fn close(&mut self, link: LinkId) {
        self.links.remove(&link);
    }

    fn tick(&mut self, _: Mono) {
        for Link { responses, sink, .. } in self.links.values() {
            responses.try_iter().for_each(|item| sink(item.map(Into::into)));
        }
    }
}

/// Connects, starts the writer, and reads responses until an error.
fn run(path: &Path, unsent: Receiver<Vec<u8>>, deliver: impl Fn(Vec<u8>)) -> io::Result<()> {
    let mut reader = UnixStream::connect(path)?;
    let mut writer = reader.try_clone()?;
    writer.set_write_timeout(Some(WRITE_TIMEOUT))?;
    thread::Builder::new().spawn(move || {
        let _ = unsent.iter().try_for_each(|frame| writer.write_all(&frame));
        writer.shutdown(Shutdown::Both)
    })?;

    loop {
        let mut prefix = [0; 4];
        reader.read_exact(&mut prefix)?;
        let len = u32::from_be_bytes(prefix) as usize;
        if len > RESPONSE_BYTES_MAX {
            return Err(io::Error::other(format!("a response of {len} bytes is too long")));
        }
        let mut frame = vec![0; len];
        reader.read_exact(&mut frame)?;
        deliver(frame);
    }
}
