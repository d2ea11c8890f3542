//! The releases of Kafka whose tests run, each with its own jars and its own build of the harness.

/// The only package that is taken from Kafka 4.4. Before it, these tests constructed their brokers themselves.
pub(super) const TIERED_PACKAGE: &str = "org.apache.kafka.tiered.storage.integration.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Release {
    Kafka43,
    Kafka44,
}

impl Release {
    /// The release of a class, which is named with its package.
    pub(super) fn of(class: &str) -> Self {
        if class.starts_with(TIERED_PACKAGE) { Self::Kafka44 } else { Self::Kafka43 }
    }

    pub(super) fn pom(self) -> &'static str {
        match self {
            Self::Kafka43 => "pom.xml",
            Self::Kafka44 => "pom-4.4.xml",
        }
    }

    /// What `Candidates.java` searches: a prefix of class names, and then artifacts in the order in which they run.
    pub(super) fn candidate_args(self) -> &'static [&'static str] {
        match self {
            Self::Kafka43 => &[
                "",
                "kafka_2.13",
                "kafka-server",
                "kafka-clients-integration-tests",
                "kafka-tools",
                "kafka-storage",
                "kafka-streams-integration-tests",
            ],
            Self::Kafka44 => &[TIERED_PACKAGE, "kafka-storage"],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka_tests::selection::resolve;

    #[test]
    fn the_quick_slice_needs_the_jars_of_one_release() {
        let classes = include_str!("../../../testing/kafka-tests/classes.txt");
        let quick = resolve(classes, include_str!("../../../testing/kafka-tests/quick.txt").lines()).unwrap();
        assert!(quick.iter().all(|selection| selection.release() == Release::Kafka43));
        assert!(classes.lines().any(|class| Release::of(class) == Release::Kafka44));
    }
}
