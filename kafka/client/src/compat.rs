//! Released names that have been replaced. The workspace uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items. Types are re-exported, because an alias cannot
//! import variants.

use crate::address::AddressError;
use crate::admin::configs::resource::{Change, Resource, UnknownConfig};
use crate::admin::health::{ClusterSnapshot, Node};
use crate::failure::Failure;
use crate::producer::Producer;
use crate::progress::Progress;
use crate::{Answer, Api, Client, Connection, Error, Pipe, Settings, SupportedVersions};
use std::time::Duration;

pub(crate) mod in_root {
    #[deprecated(note = "use `OffsetSpec`")]
    pub use crate::OffsetSpec as At;

    #[deprecated(note = "use `Dialer`")]
    pub use crate::Dialer as Door;

    #[deprecated(note = "use `NodeInfo`")]
    pub use crate::NodeInfo as Hello;

    #[deprecated(note = "use `SupportedVersions`")]
    pub use crate::SupportedVersions as Served;

    #[deprecated(note = "use `Transport`")]
    pub use crate::Transport as Way;
}

pub(crate) mod in_resource {
    #[deprecated(note = "use `UnknownConfig`")]
    pub use crate::admin::configs::resource::UnknownConfig as Strange;
}

pub(crate) mod in_plan {
    #[deprecated(note = "use `TopicSelection`")]
    pub use crate::admin::groups::plan::TopicSelection as Asked;

    #[deprecated(note = "use `PartitionKey`")]
    pub use crate::admin::groups::plan::PartitionKey as Place;
}

pub(crate) mod in_health {
    #[deprecated(note = "use `PartitionProblem`")]
    pub use crate::admin::health::PartitionProblem as Harm;

    #[deprecated(note = "use `ClusterSnapshot`")]
    pub use crate::admin::health::ClusterSnapshot as Picture;

    #[deprecated(note = "use `QuorumRole`")]
    pub use crate::admin::health::QuorumRole as Seat;
}

pub(crate) mod in_read {
    #[deprecated(note = "use `OngoingReassignment`")]
    pub use crate::admin::topics::read::OngoingReassignment as Moving;

    #[deprecated(note = "use `PARTITIONS_PER_PAGE`")]
    pub use crate::admin::topics::read::PARTITIONS_PER_PAGE as PARTITIONS_PER_ANSWER;

    #[deprecated(note = "use `PartitionFilter`")]
    pub use crate::admin::topics::read::PartitionFilter as Trouble;
}

#[cfg(any(test, feature = "fake"))]
pub(crate) mod in_fake {
    #[deprecated(note = "use `ReceivedRequest`")]
    pub use crate::fake::ReceivedRequest as Asked;
}

pub(crate) mod in_lag {
    #[deprecated(note = "use `evaluate_group`")]
    pub use crate::lag::evaluate_group as judge_group;
}

pub(crate) mod in_rules {
    #[deprecated(note = "use `evaluate`")]
    pub use crate::lag::rules::evaluate as judge;
}

pub(crate) mod in_progress {
    #[deprecated(note = "use `ProgressMode`")]
    pub use crate::progress::ProgressMode as Signs;
}

pub(crate) mod in_quic {
    #[deprecated(note = "use `register_gateway`")]
    pub use crate::quic::register_gateway as reach_by;
}

pub(crate) mod in_record {
    #[deprecated(note = "use `ConsumerRecord`")]
    pub use crate::record::ConsumerRecord as Consumed;

    #[deprecated(note = "use `ProducerRecord`")]
    pub use crate::record::ProducerRecord as Typed;

    #[deprecated(note = "use `ProducerHeader`")]
    pub use crate::record::ProducerHeader as TypedHeader;
}

pub(crate) mod in_time {
    #[deprecated(note = "use `parse_timestamp`")]
    pub use crate::time::parse_timestamp as moment;

    #[deprecated(note = "use `parse_timestamp_or_ago`")]
    pub use crate::time::parse_timestamp_or_ago as moment_or_ago;
}

impl Client {
    /// An alias of [`Self::bootstrap_connection`].
    #[doc(hidden)]
    #[deprecated(note = "use `bootstrap_connection`")]
    pub fn home(&mut self) -> Result<&mut Connection, Error> {
        self.bootstrap_connection()
    }

    /// An alias of [`Self::send_without_response`].
    #[doc(hidden)]
    #[deprecated(note = "use `send_without_response`")]
    pub fn tell_broker<Q: Api>(&mut self, id: i32, request: &Q) -> Result<(), Error> {
        self.send_without_response(id, request)
    }
}

impl Connection {
    /// An alias of [`Self::request`].
    #[doc(hidden)]
    #[deprecated(note = "use `request`")]
    pub fn ask<Q: Api>(&mut self, request: &Q, timeout: Duration) -> Result<Answer<Q>, Error> {
        self.request(request, timeout)
    }

    /// An alias of [`Self::send_without_response`].
    #[doc(hidden)]
    #[deprecated(note = "use `send_without_response`")]
    pub fn tell<Q: Api>(&mut self, request: &Q, timeout: Duration) -> Result<(), Error> {
        self.send_without_response(request, timeout)
    }

    /// An alias of [`Self::supported_versions`].
    #[doc(hidden)]
    #[deprecated(note = "use `supported_versions`")]
    pub fn served(&self) -> &SupportedVersions {
        self.supported_versions()
    }
}

impl<Q: Api> Pipe<Q> {
    /// An alias of [`Self::in_flight_count`].
    #[doc(hidden)]
    #[deprecated(note = "use `in_flight_count`")]
    pub fn asked(&self) -> usize {
        self.in_flight_count()
    }
}

impl Settings {
    /// An alias of [`Self::set_bootstrap`].
    #[doc(hidden)]
    #[deprecated(note = "use `set_bootstrap`")]
    pub fn lead_to(&mut self, list: &str) -> Result<(), AddressError> {
        self.set_bootstrap(list)
    }
}

impl Error {
    /// An alias of [`Self::broker_message`].
    #[doc(hidden)]
    #[deprecated(note = "use `broker_message`")]
    pub fn words(&self) -> String {
        self.broker_message()
    }
}

impl Failure {
    /// An alias of [`Self::without_message`].
    #[doc(hidden)]
    #[deprecated(note = "use `without_message`")]
    #[must_use]
    pub fn already_said(self) -> Self {
        self.without_message()
    }
}

impl Producer {
    /// An alias of [`Self::pending_error`].
    #[doc(hidden)]
    #[deprecated(note = "use `pending_error`")]
    pub fn trouble(&self) -> Option<&Failure> {
        self.pending_error()
    }
}

impl Progress {
    /// An alias of [`Self::set_message`].
    #[doc(hidden)]
    #[deprecated(note = "use `set_message`")]
    pub fn say(&self, what: String) {
        self.set_message(what);
    }
}

impl ClusterSnapshot {
    /// An alias of [`Self::node_problem`].
    #[doc(hidden)]
    #[deprecated(note = "use `node_problem`")]
    pub fn ailment(&self, node: &Node) -> Option<(&'static str, String)> {
        self.node_problem(node)
    }
}

impl Resource {
    /// An alias of [`Self::unknown_configs`].
    #[doc(hidden)]
    #[deprecated(note = "use `unknown_configs`")]
    pub fn strange(&self, client: &mut Client, changes: &[Change]) -> Result<Vec<UnknownConfig>, Error> {
        self.unknown_configs(client, changes)
    }
}
