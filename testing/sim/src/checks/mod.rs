//! The invariants. Clients report what they send and receive, and two observations that contradict each other are a
//! violation.

mod catalog;
mod compaction;
mod group;
mod log;
mod oracle;
mod record;
mod share;
mod tier;
mod violation;

pub(crate) use catalog::{Alteration, Catalog, Config, Resource, Topic, TopicState};
pub(crate) use group::Group;
pub(crate) use log::Log;
pub(crate) use oracle::{Oracle, key_of};
pub use record::BatchKey;
pub(crate) use record::RecordId;
pub(crate) use share::{DELIVERY_LIMIT, Exchange, LOCK_MS, SharePartition};
pub(crate) use tier::Tier;
pub(crate) use violation::name_of;
pub use violation::{TopicPartition, Violation};

/// The error is a [`Violation`], or the text of a [`Violation::Invariant`].
pub(crate) type Checked<T = ()> = Result<T, Box<dyn std::error::Error>>;

macro_rules! ensure {
    ($holds:expr, $text:literal $($arguments:tt)*) => {
        $crate::checks::ensure!($holds, format!($text $($arguments)*));
    };
    ($holds:expr, $violation:expr) => {
        let holds: bool = $holds;
        if !holds {
            return Err($violation.into());
        }
    };
}
pub(crate) use ensure;
