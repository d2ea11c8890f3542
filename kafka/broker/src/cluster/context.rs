//! What a state machine that talks to other nodes borrows from its shard for the duration of one call.

use super::links::{Call, Channel};
use crate::io::Now;
use crate::limits::CONTROLLER_WAIT_MS;
use crate::metadata::MetadataImage;
use crate::settings::BrokerSettings;
use raft::Address;

/// `P` is the state machine's tag for a request, which is returned with the response.
pub(crate) struct Context<'a, P> {
    pub(crate) now: Now,
    pub(crate) image: &'a MetadataImage,
    pub(crate) settings: &'a BrokerSettings,
    pub(crate) links: &'a mut dyn Outbound<P>,
    /// When the shard next drives its state machines, in monotonic milliseconds.
    pub(crate) wake_ms: &'a mut u64,
}

impl<P> Context<'_, P> {
    /// Makes the shard drive its state machines again immediately.
    pub(crate) fn wake(&mut self) {
        *self.wake_ms = 0;
    }

    /// Sends a request to the active controller. Returns false if none is known.
    pub(crate) fn call_controller(&mut self, call: Call, purpose: P) -> bool {
        let Some(to) = self.image.controller_address() else { return false };
        // The response waits for the commits of all earlier changes, and a retry would queue behind them again.
        let wait_ms = if self.image.health().is_slow { 12 * CONTROLLER_WAIT_MS } else { CONTROLLER_WAIT_MS };
        self.links.call(to, Channel::BrokerToController, call, purpose, self.now.mono_ms + wait_ms);
        self.wake();
        true
    }
}

/// The sending side of the shard's [`Links`](super::links::Links). It lets state machines with different tags share
/// connections.
pub(crate) trait Outbound<P> {
    fn call(&mut self, to: &Address, channel: Channel, call: Call, purpose: P, deadline_ms: u64);
    fn send_one_way(&mut self, to: &Address, channel: Channel, call: Call) -> bool;
    fn fail_unroutable(&mut self, purpose: P);
    fn disconnect(&mut self, unwanted: &dyn Fn(&Address, Channel) -> bool);
    fn fault(&self, to: &Address) -> Option<&str>;
    fn is_rejected(&self, to: &Address, since_ms: u64) -> bool;
    /// Whether the last attempt to connect to `to` was refused, which means that no process listens there.
    fn is_connection_refused(&self, to: &Address) -> bool;
}
