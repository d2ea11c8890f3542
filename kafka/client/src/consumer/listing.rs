//! A group membership that only makes a consumer visible, as Kafka's console consumer is under a generated group id.
//!
//! The consumer reads all its partitions without waiting for the assignment, and commits nothing. It therefore also
//! works without a coordinator or a group ACL.

use super::member::{Event, GroupSettings, Member};
use super::{Consumer, PAUSE};
use crate::Settings;
use crate::progress::ProgressMode;
use std::time::{Duration, Instant};

/// How long the first record waits for the coordinator to know the group.
const JOIN_WAIT: Duration = Duration::from_secs(2);

/// A membership that only lists the consumer in a group.
pub(super) struct Listing {
    pub(super) member: Member,
    pub(super) settings: GroupSettings,
    /// The topics of the last join.
    topics: Vec<String>,
}

impl Listing {
    pub(super) fn start(settings: GroupSettings, client: &Settings) -> Self {
        let quiet = Settings { signs: ProgressMode::None, ..client.clone() };
        Listing { member: Member::start(settings.clone(), quiet), settings, topics: Vec::new() }
    }
}

impl Consumer<'_> {
    /// Joins, and waits until the coordinator has issued a member id. The rebalance may take longer.
    pub(super) fn await_listing(&mut self) {
        let deadline = Instant::now() + JOIN_WAIT;
        self.poll_listing();
        while self.listing.as_ref().is_some_and(|it| !it.topics.is_empty() && it.member.id().is_empty())
            && Instant::now() < deadline
        {
            std::thread::sleep(PAUSE / 10);
            self.poll_listing();
        }
    }

    /// Joins again after a rebalance or a change of topics.
    pub(super) fn poll_listing(&mut self) {
        let Some(listing) = &mut self.listing else { return };
        let mut must_join = listing.topics != self.subscribed;
        while let Some(event) = listing.member.poll() {
            match event {
                Event::Assigned(places) => listing.member.set_owned(places),
                Event::Rebalance | Event::Lost(_) => must_join = true,
                Event::Committed(_) => {}
                Event::Failed(error) => {
                    self.sink.notice(format!("reading without a group: {error}"));
                    self.listing = None;
                    return;
                }
            }
        }
        if must_join {
            listing.topics.clone_from(&self.subscribed);
            listing.member.join(self.subscribed.clone(), Vec::new());
        }
    }
}
