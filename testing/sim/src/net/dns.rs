//! The name server that one node uses. The host `10.0.0.1.test` has the address `10.0.0.1`.

use node::cluster::dial::Resolver;
use std::cell::Cell;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;

pub(crate) const SUFFIX: &str = ".test";

#[derive(Default)]
pub(crate) struct Dns {
    pub(crate) latency_ms: Cell<u64>,
    /// Every lookup fails.
    pub(crate) is_down: Cell<bool>,
    pub(crate) lookup_count: Cell<u64>,
}

impl Dns {
    /// The resolver of a new process.
    pub(crate) fn resolver(self: Rc<Self>) -> Resolver {
        Resolver::new(move |io, host| {
            self.lookup_count.update(|count| count + 1);
            let ip: Option<IpAddr> = host.strip_suffix(SUFFIX).and_then(|ip| ip.parse().ok());
            let (ip, at) = (ip.filter(|_| !self.is_down.get()), io.now().plus_millis(self.latency_ms.get()));
            Box::pin(async move {
                io.sleep_until(at).await;
                ip.map(|ip| vec![ip]).ok_or_else(|| io::Error::other("no name server responds"))
            })
        })
    }
}
