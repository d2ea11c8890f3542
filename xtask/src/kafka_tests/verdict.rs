//! Compares the outcomes of a class with the expected failures, and counts them. No I/O.

use super::expected::{Entry, Expected};
use super::outcome::{Outcome, Status};
use super::selection::Selection;
use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug, Default)]
pub(super) struct Verdict {
    counts: BTreeMap<Count, usize>,
    /// The run succeeds only if there is none.
    pub(super) problems: Vec<String>,
}

/// In the order of the summary.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    Passed,
    Unit,
    Disabled,
    Expected(&'static str),
}

impl Verdict {
    pub(super) fn of(selection: &Selection, outcomes: &[Outcome], expected: &Expected) -> Self {
        let class = selection.name();
        let entries: Vec<&Entry> = expected.entries.iter().filter(|entry| entry.class() == class).collect();
        let mut verdict = Self::default();
        for outcome in outcomes {
            match judge(outcome, &entries) {
                Ok(count) => *verdict.counts.entry(count).or_default() += 1,
                Err(problem) => verdict.problems.push(problem),
            }
        }

        if outcomes.is_empty() {
            verdict.problems.push(format!("NO TESTS {class}"));
        }
        for method in selection.methods.iter().map(|method| format!("{class}#{method}")) {
            if !outcomes.iter().any(|outcome| outcome.method() == method) {
                verdict.problems.push(format!("NOT RUN {method}"));
            }
        }

        // Only a complete run of the class shows that an entry matches nothing.
        if selection.methods.is_empty() && outcomes.iter().all(|outcome| outcome.status != Status::Broken) {
            for entry in entries {
                if !outcomes.iter().any(|outcome| outcome.status != Status::Disabled && entry.covers(outcome)) {
                    verdict.problems.push(format!("STALE ENTRY {}: matches no test that ran", entry.pattern));
                }
            }
        }
        verdict
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (kind, count) in other.counts {
            *self.counts.entry(kind).or_default() += count;
        }
        self.problems.extend(other.problems);
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, count) in &self.counts {
            match kind {
                Count::Passed => write!(f, "{count} passed, "),
                Count::Unit => write!(f, "{count} passed without a cluster, "),
                Count::Disabled => write!(f, "{count} disabled by Kafka, "),
                Count::Expected(category) => write!(f, "{count} failed as expected ({category}), "),
            }?;
        }
        write!(f, "{} unexpected", self.problems.len())
    }
}

fn judge(outcome: &Outcome, entries: &[&Entry]) -> Result<Count, String> {
    let Outcome { status, test, message } = outcome;
    match (status, entries.iter().find(|entry| entry.covers(outcome))) {
        (Status::Passed, None) => Ok(Count::Passed),
        (Status::Unit, None) => Ok(Count::Unit),
        (Status::Disabled, _) => Ok(Count::Disabled),
        (Status::Failed, Some(entry)) if message.contains(&entry.message) => Ok(Count::Expected(entry.category)),
        (Status::Failed, Some(entry)) => {
            Err(format!("FAILED DIFFERENTLY {test}: expected `{}`, got {message}", entry.message))
        }
        (Status::Failed, None) => Err(format!("FAILED {test}: {message}")),
        (Status::Broken, _) => Err(format!("BROKEN {test}: {message}")),
        (Status::Passed | Status::Unit, Some(entry)) => {
            Err(format!("UNEXPECTED PASS {test}: remove or narrow `{}`", entry.pattern))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka_tests::selection::resolve;

    /// Outcomes are `STATUS TEST MESSAGE`. Problems are compared up to their colon.
    #[track_caller]
    fn check(selected: &str, entry: &str, outcomes: &[&str], problems: &[&str]) -> Verdict {
        let classes = "p.A\np.B";
        let expected = Expected::parse(&format!("[Java plug-in] Why.\n{entry}"), classes).unwrap();
        let outcomes: Vec<_> = outcomes.iter().map(|line| Outcome::parse(&line.replace(' ', "\t")).unwrap()).collect();
        let verdict = Verdict::of(&resolve(classes, selected.split(' ')).unwrap()[0], &outcomes, &expected);
        let got: Vec<_> = verdict.problems.iter().map(|problem| problem.split(':').next().unwrap()).collect();
        assert_eq!(got, problems);
        verdict
    }

    #[test]
    fn counts_add_up_over_classes() {
        let mut total = check("A", "A#a => boom", &["failed A#a[1] kaboom", "passed A#ab ", "unit A#c "], &[]);
        total.merge(check("B", "A#a => boom", &["passed B#a ", "disabled B#b ", "failed B#c x"], &["FAILED B#c"]));
        assert_eq!(
            total.to_string(),
            "2 passed, 1 passed without a cluster, 1 disabled by Kafka, 1 failed as expected (Java plug-in), 1 unexpected"
        );
    }

    #[test]
    fn an_entry_excuses_only_its_variant_and_its_message() {
        check("A", "A#a[1] => boom", &["failed A#a[1] boom", "failed A#a[2] boom"], &["FAILED A#a[2]"]);
        check("A", "A#a => boom", &["failed A#a timeout"], &["FAILED DIFFERENTLY A#a"]);
    }

    #[test]
    fn every_test_under_an_entry_must_fail() {
        check("A", "A#* => boom", &["failed A#a boom", "passed A#b "], &["UNEXPECTED PASS A#b"]);
    }

    #[test]
    fn an_entry_is_stale_when_the_whole_class_ran_without_it() {
        check("A", "A#b => boom", &["passed A#a "], &["STALE ENTRY A#b"]);
        check("A", "A#b => boom", &["disabled A#b "], &["STALE ENTRY A#b"]);
        check("A#a", "A#b => boom", &["passed A#a "], &[]);
    }

    #[test]
    fn a_crash_cannot_be_listed() {
        check("A", "A#a => panicked", &["broken A#a panicked"], &["BROKEN A#a"]);
    }

    #[test]
    fn a_class_or_method_without_tests_fails() {
        check("A", "", &[], &["NO TESTS A"]);
        check("A#a A#typo", "", &["passed A#a[1] "], &["NOT RUN A#typo"]);
    }
}
