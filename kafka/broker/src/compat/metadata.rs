//! Released methods and constants of the metadata and the controller.

use crate::cluster::Predecessors;
use crate::controller::Controller;
use crate::metadata::quorum::QuorumState;
use crate::metadata::replay::{Replay, ReplayError};
use crate::metadata::{CoordinatorType, MetadataImage, PartitionImage};

impl Replay {
    /// An alias of [`Self::supports_all_records`].
    #[doc(hidden)]
    #[deprecated(note = "use `supports_all_records`")]
    pub fn is_understood(&self) -> bool {
        self.supports_all_records()
    }

    /// An alias of [`Self::check_no_unknown_records`].
    #[doc(hidden)]
    #[deprecated(note = "use `check_no_unknown_records`")]
    pub fn check_known(&self) -> Result<(), ReplayError> {
        self.check_no_unknown_records()
    }
}

impl Predecessors {
    /// An alias of [`Self::last_epoch_if_no_data_lost`].
    #[doc(hidden)]
    #[deprecated(note = "use `last_epoch_if_no_data_lost`")]
    pub fn vouches_for(&self, image: &MetadataImage, directory_ids: &[protocol::Uuid]) -> Option<i64> {
        self.last_epoch_if_no_data_lost(image, directory_ids)
    }
}

impl Controller {
    /// An alias of [`Self::uncommitted_image`].
    #[doc(hidden)]
    #[deprecated(note = "use `uncommitted_image`")]
    pub fn newest(&self) -> &std::sync::Arc<MetadataImage> {
        self.uncommitted_image()
    }

    /// An alias of [`Self::last_pending_change`].
    #[doc(hidden)]
    #[deprecated(note = "use `last_pending_change`")]
    pub fn last_unfinished(&self) -> Option<crate::controller::ChangeTicket> {
        self.last_pending_change()
    }

    /// An alias of [`Self::adopt_committed_image`].
    #[doc(hidden)]
    #[deprecated(note = "use `adopt_committed_image`")]
    pub fn follow(&mut self, committed: &crate::metadata::MetadataImage) {
        self.adopt_committed_image(committed);
    }

    /// Publishes the image, and registers the broker of a single node.
    #[doc(hidden)]
    #[deprecated(note = "a controller is activated when its node is elected")]
    pub fn start(&mut self) {
        self.start_without_quorum();
    }
}

impl CoordinatorType {
    /// The kinds that clients talk to.
    #[doc(hidden)]
    #[deprecated(note = "use `KINDS`")]
    pub const ALL: [CoordinatorType; 2] = [CoordinatorType::Groups, CoordinatorType::Transactions];

    /// An alias of [`Self::partition_for`].
    #[doc(hidden)]
    #[deprecated(note = "use `partition_for`")]
    pub fn home<'a>(self, image: &'a MetadataImage, name: &str) -> Option<&'a PartitionImage> {
        self.partition_for(image, name)
    }
}

impl QuorumState {
    /// An alias of [`Self::single_voter`].
    #[doc(hidden)]
    #[deprecated(note = "use `single_voter`")]
    pub fn alone(node: i32, directory: protocol::Uuid, listener: &str, host: &str, port: u16) -> Self {
        Self::single_voter(node, directory, listener, host, port)
    }

    /// An alias of [`Self::last_election_voters`].
    #[doc(hidden)]
    #[deprecated(note = "use `last_election_voters`")]
    pub fn electorate(&self) -> &[i32] {
        self.last_election_voters()
    }
}

impl MetadataImage {
    /// An alias of [`Self::has_only_node`].
    #[doc(hidden)]
    #[deprecated(note = "use `has_only_node`")]
    pub fn is_cluster_of(&self, node_id: i32) -> bool {
        self.has_only_node(node_id)
    }

    /// An alias of [`Self::end_offset`].
    #[doc(hidden)]
    #[deprecated(note = "use `end_offset`")]
    pub fn version(&self) -> i64 {
        self.end_offset()
    }

    /// An alias of [`Self::is_unfenced`].
    #[doc(hidden)]
    #[deprecated(note = "use `is_unfenced`")]
    pub fn is_alive(&self, id: i32) -> bool {
        self.is_unfenced(id)
    }

    /// Whether the node has no controller listener and no configured quorum.
    #[doc(hidden)]
    #[deprecated(note = "negate `BrokerSettings::has_inter_broker_listener`, or `has_peers` for the current state")]
    pub fn is_alone(&self) -> bool {
        !self.settings().has_inter_broker_listener()
    }
}
