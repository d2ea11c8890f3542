//! An example transport: each listener is also served at `DIR/PORT.sock`, and links to other nodes go there. This file
//! binds the sockets. `listener` is the server side, and `dialer` the client side.

mod dialer;
mod listener;

use engine::shard::Io;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};
use transport::{Binding, Dialer, ListenContext, Listener, Plugin, TransportSet};

/// The plugin.
pub struct UnixSockets {
    /// The directory with the sockets of all nodes of the cluster. Its permissions decide who can connect.
    pub dir: PathBuf,
}

impl Plugin for UnixSockets {
    fn bind(&self, listeners: &[Listener], shard_count: usize) -> io::Result<Vec<Box<dyn Binding>>> {
        let mut sockets = Vec::new();
        for listener in listeners.iter().filter(|listener| !listener.requires_tls) {
            let path = socket_path(&self.dir, listener.address.port());
            // A socket's file outlives its process.
            if UnixStream::connect(&path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
                fs::remove_file(&path)?;
            }
            let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
            sockets.push((listener.clone(), Arc::new(UnixListener::bind(&path).map_err(named)?.into())));
        }

        let binding = |_| Box::new(UnixBinding { dir: self.dir.clone(), sockets: sockets.clone() }) as _;
        Ok((0..shard_count).map(binding).collect())
    }
}

struct UnixBinding {
    dir: PathBuf,
    /// All shards accept from the same sockets.
    sockets: Vec<(Listener, Arc<OwnedFd>)>,
}

impl Binding for UnixBinding {
    fn listen(&mut self, context: &ListenContext, transports: &mut TransportSet) -> io::Result<()> {
        let mut listeners = Vec::new();
        for (listener, socket) in self.sockets.iter().filter(|(listener, _)| listener.role == context.role) {
            // The driver only needs the descriptor of a listening stream socket.
            let id = context.io.with_driver(|driver| driver.adopt_listener(socket.try_clone()?.into()))?;
            listeners.push((id, listener.address));
        }
        transports.add(listener::UnixTransport::new(context, listeners));
        Ok(())
    }

    fn dialer(&mut self, io: &Io) -> io::Result<Option<Box<dyn Dialer>>> {
        Ok(Some(Box::new(dialer::UnixDialer::new(io, self.dir.clone()))))
    }
}

fn socket_path(dir: &Path, port: u16) -> PathBuf {
    dir.join(format!("{port}.sock"))
}
