//! Remembers which parts have passed on which sources, for `--resume`.

use super::runner::Outcome;
use super::tiers::Part;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;

/// The parts that passed without a skip: one file each, with the fingerprint of the sources.
pub(super) struct Passed<'a> {
    logs: &'a Path,
    /// `None` outside a git checkout, where nothing is resumed.
    fingerprint: Option<String>,
}

impl<'a> Passed<'a> {
    pub(super) fn new(root: &Path, logs: &'a Path) -> Passed<'a> {
        Passed { logs, fingerprint: fingerprint(root) }
    }

    pub(super) fn contains(&self, part: &Part) -> bool {
        self.fingerprint.is_some() && fs::read_to_string(part.file(self.logs, "passed")).ok() == self.fingerprint
    }

    pub(super) fn record(&self, part: &Part, outcome: &Outcome) {
        let passed_on = self.fingerprint.as_deref().filter(|_| outcome.succeeded && outcome.skips.is_empty());
        let path = part.file(self.logs, "passed");
        if let Err(error) = fs::write(&path, passed_on.unwrap_or_default()) {
            eprintln!("{}: {error}", path.display());
        }
    }
}

/// A hash of every file that git does not ignore.
fn fingerprint(root: &Path) -> Option<String> {
    let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let listed = Command::new("git").args(list).current_dir(root).output().ok().filter(|it| it.status.success())?;
    let mut hasher = DefaultHasher::new();
    for name in String::from_utf8_lossy(&listed.stdout).split_terminator('\0') {
        (name, fs::read(root.join(name)).ok()).hash(&mut hasher);
    }
    Some(format!("{:016x}", hasher.finish()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::{skipped, tiers::QUICK};

    #[test]
    fn only_a_complete_pass_on_the_same_sources_counts() {
        let (root, logs, part) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), &QUICK[0]);
        crate::check::run(root.path(), "git", &["init", "--quiet"], &[]).unwrap();
        let passed = || Passed::new(root.path(), logs.path());
        for (succeeded, skips, counts) in
            [(true, "", true), (false, "", false), (true, "a\tb", false), (true, "", true)]
        {
            passed().record(part, &Outcome { succeeded, skips: skipped::parse(skips), ..Outcome::default() });
            assert_eq!(passed().contains(part), counts);
        }

        fs::write(root.path().join("new.rs"), "").unwrap();
        assert!(!passed().contains(part));
    }
}
