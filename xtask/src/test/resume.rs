//! Remembers which parts have passed on which sources, for `--resume`.

use super::runner::Outcome;
use super::tiers::Part;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;

/// The parts that passed without a skip: one file each, with the fingerprint of the sources.
pub(super) struct Passed<'a> {
    root: &'a Path,
    logs: &'a Path,
    /// `None` outside a git checkout, where nothing is resumed.
    fingerprint: Option<String>,
    /// A hash of the modification times at the start of the run.
    modified: Option<String>,
}

impl<'a> Passed<'a> {
    pub(super) fn new(root: &'a Path, logs: &'a Path) -> Passed<'a> {
        Passed { root, logs, modified: modified(root), fingerprint: hash_sources(root, |path| fs::read(path).ok()) }
    }

    pub(super) fn contains(&self, part: &Part) -> bool {
        self.fingerprint.is_some() && fs::read_to_string(part.file(self.logs, "passed")).ok() == self.fingerprint
    }

    pub(super) fn record(&self, part: &Part, outcome: &Outcome) {
        let passed_on = self.fingerprint.as_deref().filter(|_| outcome.succeeded && outcome.skips.is_empty());
        // After an edit during the run, it is unknown which sources the part has tested.
        let passed_on = passed_on.filter(|_| modified(self.root) == self.modified);
        let path = part.file(self.logs, "passed");
        if let Err(error) = fs::write(&path, passed_on.unwrap_or_default()) {
            eprintln!("{}: {error}", path.display());
        }
    }
}

fn modified(root: &Path) -> Option<String> {
    hash_sources(root, |path| path.metadata().and_then(|it| it.modified()).ok())
}

/// A hash of the name and a property of every file that git does not ignore.
fn hash_sources<T: Hash>(root: &Path, property: impl Fn(&Path) -> T) -> Option<String> {
    let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let listed = Command::new("git").args(list).current_dir(root).output().ok().filter(|it| it.status.success())?;
    let mut hasher = DefaultHasher::new();
    for name in String::from_utf8_lossy(&listed.stdout).split_terminator('\0') {
        (name, property(&root.join(name))).hash(&mut hasher);
    }
    // Git lists nothing for a copy in an ignored directory of another repository.
    (!listed.stdout.is_empty()).then(|| format!("{:016x}", hasher.finish()))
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
        assert_eq!(passed().fingerprint, None);

        fs::write(root.path().join("old.rs"), "").unwrap();
        for (succeeded, skips, counts) in
            [(true, "", true), (false, "", false), (true, "a\tb", false), (true, "", true)]
        {
            passed().record(part, &Outcome { succeeded, skips: skipped::parse(skips), ..Outcome::default() });
            assert_eq!(passed().contains(part), counts);
        }

        let run = passed();
        fs::write(root.path().join("new.rs"), "").unwrap();
        assert!(!passed().contains(part));

        // The part passes with the edit, which is then reverted.
        run.record(part, &Outcome { succeeded: true, ..Outcome::default() });
        fs::remove_file(root.path().join("new.rs")).unwrap();
        assert!(!passed().contains(part));
    }
}
