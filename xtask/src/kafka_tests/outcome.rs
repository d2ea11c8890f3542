//! The result of one test as a line of text, which `Report.java` prints and `--resume` reads back.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Status {
    Passed,
    /// Passed without a cluster, so it says nothing about the broker.
    Unit,
    /// By Kafka itself: `@Disabled` or `@Flaky`.
    Disabled,
    /// Includes a failed assumption, which the broker may have caused.
    Failed,
    /// A node or the JVM crashed or hung. This is never an expected failure.
    Broken,
}

impl Status {
    const ALL: [Self; 5] = [Self::Passed, Self::Unit, Self::Disabled, Self::Failed, Self::Broken];

    fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Unit => "unit",
            Self::Disabled => "disabled",
            Self::Failed => "failed",
            Self::Broken => "broken",
        }
    }
}

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) status: Status,
    /// `Class#method[variant]`, or `Class` when the class as a whole failed.
    pub(super) test: String,
    pub(super) message: String,
}

impl Outcome {
    pub(super) fn parse(line: &str) -> Option<Self> {
        let (word, rest) = line.split_once('\t')?;
        let (test, message) = rest.split_once('\t')?;
        let status = Status::ALL.into_iter().find(|status| status.word() == word)?;
        Some(Self { status, test: test.to_owned(), message: message.to_owned() })
    }

    /// The test's name without its variant.
    pub(super) fn method(&self) -> &str {
        self.test.split_once('[').map_or(&self.test, |(method, _)| method)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\t{}\t{}", self.status.word(), self.test, self.message)
    }
}
