//! The command line, and the classes and methods that it selects.

use super::release::{Release, TIERED_PACKAGE};
use std::fmt;

const USAGE: &str =
    "usage: cargo xtask kafka-tests [--quick | CLASS[#METHOD]...] [--resume] [--jobs 1..32] [--against kafka]";

/// Bounded by the ports that there are for workers.
pub(super) const JOBS_MAX: usize = 32;
/// Tests mostly wait, so there are more workers than a small machine has cores.
const JOBS: usize = 6;
/// Each JVM costs some ten CPU seconds to warm up, which matters in a short run.
const JOBS_QUICK: usize = 2;

#[derive(Debug, PartialEq)]
pub(super) struct Options<'a> {
    pub(super) scope: Scope<'a>,
    pub(super) against: Against,
    pub(super) resume: bool,
    pub(super) jobs: usize,
}

#[derive(Debug, PartialEq)]
pub(super) enum Scope<'a> {
    All,
    Quick,
    Named(Vec<&'a str>),
}

#[derive(Debug, PartialEq)]
pub(super) enum Against {
    Ringlog,
    Kafka,
}

impl<'a> Options<'a> {
    pub(super) fn parse(args: &[&'a str]) -> Result<Self, String> {
        let (mut scope, mut against, mut resume, mut jobs) = (Scope::All, Against::Ringlog, false, None);
        let mut args = args.iter().copied();
        while let Some(arg) = args.next() {
            match (arg, &mut scope) {
                ("--quick", Scope::All) => scope = Scope::Quick,
                ("--resume", _) => resume = true,
                ("--against", _) if args.next() == Some("kafka") => against = Against::Kafka,
                ("--jobs", _) => {
                    let count = args.next().and_then(|count| count.parse().ok());
                    jobs = Some(count.filter(|count| (1..=JOBS_MAX).contains(count)).ok_or(USAGE)?);
                }
                (_, Scope::All) if !arg.starts_with('-') => scope = Scope::Named(vec![arg]),
                (_, Scope::Named(names)) if !arg.starts_with('-') => names.push(arg),
                _ => return Err(USAGE.to_owned()),
            }
        }
        let jobs = jobs.unwrap_or(if scope == Scope::Quick { JOBS_QUICK } else { JOBS });
        Ok(Self { scope, against, resume, jobs })
    }
}

/// One unit of work. It displays as the line that `Worker.java` reads.
#[derive(Debug)]
pub(super) struct Selection {
    /// With its package.
    pub(super) class: String,
    /// Empty for the whole class.
    pub(super) methods: Vec<String>,
}

impl Selection {
    pub(super) fn name(&self) -> &str {
        short_name(&self.class)
    }

    pub(super) fn release(&self) -> Release {
        Release::of(&self.class)
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.class)?;
        self.methods.iter().try_for_each(|method| write!(f, " {method}"))
    }
}

/// Looks up each `CLASS[#METHOD]` in the lines of `classes`, and merges those of one class. Skips comments.
pub(super) fn resolve<'a>(classes: &str, names: impl Iterator<Item = &'a str>) -> Result<Vec<Selection>, String> {
    let mut selections: Vec<Selection> = Vec::new();
    for name in names.filter(|name| !name.is_empty() && !name.starts_with("# ")) {
        let (wanted, method) = name.split_once('#').map_or((name, None), |(class, method)| (class, Some(method)));
        let class = classes
            .lines()
            .find(|class| *class == wanted || short_name(class) == wanted)
            .ok_or_else(|| format!("{name}: no such class in {}/classes.txt", super::SUITE))?;

        let methods: Vec<String> = method.map(str::to_owned).into_iter().collect();
        match selections.iter_mut().find(|selection| selection.class == class) {
            Some(earlier) if earlier.methods.is_empty() || methods.is_empty() => earlier.methods.clear(),
            Some(earlier) => earlier.methods.extend(methods),
            None => selections.push(Selection { class: class.to_owned(), methods }),
        }
    }
    if selections.is_empty() { Err("no class is selected".to_owned()) } else { Ok(selections) }
}

/// A class name without its package. Tiered storage tests keep a part of it, because some have the names of other classes.
pub(super) fn short_name(class: &str) -> &str {
    if class.starts_with(TIERED_PACKAGE) {
        return class.trim_start_matches("org.apache.kafka.");
    }
    class.rsplit_once('.').map_or(class, |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn options_combine() {
        assert_eq!(
            Options::parse(&["A", "--against", "kafka", "B#b", "--resume", "--jobs", "3"]),
            Ok(Options { scope: Scope::Named(vec!["A", "B#b"]), against: Against::Kafka, resume: true, jobs: 3 })
        );
    }

    #[test]
    fn bad_options_are_refused() {
        for line in ["--quick A", "A --quick", "--jobs 0", "--jobs", "--against", "--against x", "--fast"] {
            assert!(Options::parse(&line.split(' ').collect::<Vec<_>>()).is_err(), "{line}");
        }
    }

    #[test]
    fn methods_of_a_class_merge_and_the_whole_class_wins() {
        let selections = resolve("p.A\np.B", ["A#x", "# comment", "B#x", "p.A#y", "B", "B#y"].into_iter()).unwrap();
        assert_eq!(selections.iter().map(Selection::to_string).collect::<Vec<_>>(), ["p.A x y", "p.B"]);
    }

    #[test]
    fn selecting_nothing_is_an_error() {
        for name in ["B", "#x", ""] {
            assert!(resolve("p.A", [name].into_iter()).is_err(), "{name}");
        }
    }

    #[test]
    fn short_names_of_candidates_are_unique() {
        let classes = include_str!("../../../testing/kafka-tests/classes.txt");
        assert_eq!(classes.lines().map(short_name).collect::<BTreeSet<_>>().len(), classes.lines().count());
    }
}
