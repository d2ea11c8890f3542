//! Released methods and constants of the metadata and the controller.

use crate::controller::Controller;
use crate::metadata::{Coordinated, MetadataImage};

impl Controller {
    /// Publishes the image, and registers the broker of a single node.
    #[doc(hidden)]
    #[deprecated(note = "a controller is activated when its node is elected")]
    pub fn start(&mut self) {
        self.start_without_quorum();
    }
}

impl Coordinated {
    /// The kinds that clients talk to.
    #[doc(hidden)]
    #[deprecated(note = "use `KINDS`")]
    pub const ALL: [Coordinated; 2] = [Coordinated::Groups, Coordinated::Transactions];
}

impl MetadataImage {
    /// Whether the node has no controller listener and no configured quorum.
    #[doc(hidden)]
    #[deprecated(note = "negate `BrokerSettings::has_inter_broker_listener`, or `has_peers` for the current state")]
    pub fn is_alone(&self) -> bool {
        !self.settings().has_inter_broker_listener()
    }
}
