//! A controller's listeners. It accepts connections on all of `controller.listener.names`, and makes its own over the first, which is
//! in [`ClusterSettings`](super::ClusterSettings). The node resolves the others, and adds them to its static settings.

use super::{BrokerSettings, ControllerListener, ListenerSettings};
use crate::config::Values;
use raft::Address;
use std::net::SocketAddr;

impl ControllerListener {
    /// Followed by a listener's name, among the static settings: its bound address, then its advertised port and host.
    #[doc(hidden)]
    pub const PREFIX: &'static str = "internal.controller.listener.";

    /// The static setting that makes this the additional listener `name`.
    #[doc(hidden)]
    pub fn setting(&self, name: &str) -> (String, String) {
        let Address { host, port } = &self.advertised;
        ([Self::PREFIX, name].concat(), format!("{} {port} {host}", self.bind))
    }

    /// The additional listeners among `statics`, with their names.
    #[doc(hidden)]
    pub fn additional(statics: &Values) -> impl Iterator<Item = (&str, ControllerListener)> {
        let from_prefix = statics.range(Self::PREFIX.to_owned()..);
        let named = from_prefix.map_while(|(key, value)| Some((key.strip_prefix(Self::PREFIX)?, value)));
        named.filter_map(|(name, value)| {
            let (bind, advertised) = value.split_once(' ')?;
            let (port, host) = advertised.split_once(' ')?;
            let advertised = Address { host: host.to_owned(), port: port.parse().ok()? };
            Some((name, ControllerListener { bind: bind.parse().ok()?, advertised }))
        })
    }
}

impl BrokerSettings {
    /// This node's controller listeners with their names, the first of `controller.listener.names` first.
    #[doc(hidden)]
    pub fn controller_listeners(&self) -> impl Iterator<Item = (&str, ControllerListener)> {
        let cluster = self.cluster();
        let first = cluster.controller.clone().map(|first| (cluster.controller_listener_name.as_str(), first));
        first.into_iter().chain(ControllerListener::additional(&self.statics))
    }

    /// The name of the controller listener that accepted a connection at `local`.
    pub(crate) fn controller_listener_at(&self, local: SocketAddr) -> &str {
        let accepted = ControllerListener::additional(&self.statics).find(|(_, listener)| {
            ListenerSettings { name: String::new(), bind: listener.bind, advertised: None }.accepted_at(local, &[])
        });
        accepted.map_or(self.cluster().controller_listener_name.as_str(), |(name, _)| name)
    }
}
