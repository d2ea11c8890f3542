//! The statuses in a heartbeat response: why a member does not get the tasks that it expects.

/// Kafka's status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) code: StatusCode,
    /// For the application's log, in Kafka's words.
    pub(crate) detail: String,
}

impl StatusCode {
    pub(super) fn with(self, detail: impl Into<String>) -> Status {
        Status { code: self, detail: detail.into() }
    }
}

/// The first three items, and how many `others` there are.
pub(super) fn summarize(items: impl IntoIterator<Item = impl ToString>, others: &str) -> String {
    let mut items = items.into_iter();
    let shown = items.by_ref().take(3).map(|item| item.to_string()).collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => shown,
        count => format!("{shown} and {count} {others}"),
    }
}
