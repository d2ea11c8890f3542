//! Finds the commit of a checkout, for the build script. It reads `.git` itself: `cargo install --git` works without
//! the `git` program, and `git` would report an enclosing repository for an unpacked source archive.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const DIGITS: usize = 8;

/// The abbreviated commit that is checked out in `root`. `watch` gets existing paths, one of which changes when the
/// commit does.
pub(crate) fn of_checkout(root: &Path, mut watch: impl FnMut(&Path)) -> Option<String> {
    // In a linked worktree, `.git` is a file that names the directory, and the branches are in the common directory.
    let git = follow(root, ".git", "gitdir: ").unwrap_or_else(|| root.join(".git"));
    let common = follow(&git, "commondir", "").unwrap_or_else(|| git.clone());

    let head = fs::read_to_string(git.join("HEAD")).ok()?;
    watch(&git.join("HEAD"));
    let Some(branch) = head.trim().strip_prefix("ref: ") else { return abbreviate(head.trim()) };

    // Only git reads the reftable format. Every update of a reference rewrites the list of tables.
    if common.join("reftable").is_dir() {
        for directory in [&git, &common] {
            watch(&directory.join("reftable/tables.list"));
        }
        let output = Command::new("git").arg("--git-dir").arg(&git).args(["rev-parse", "HEAD"]).output().ok()?;
        return abbreviate(String::from_utf8_lossy(&output.stdout).trim());
    }

    let loose = common.join(branch);
    if let Ok(hash) = fs::read_to_string(&loose) {
        watch(&loose);
        return abbreviate(hash.trim());
    }

    // The next commit on a packed branch creates its file.
    loose.ancestors().find(|path| path.is_dir()).into_iter().for_each(watch);
    let packed = fs::read_to_string(common.join("packed-refs")).ok()?;
    abbreviate(packed.lines().find_map(|line| line.strip_suffix(branch)?.strip_suffix(' '))?)
}

/// The first digits of a hash, or `None` if the text is not one.
pub(crate) fn abbreviate(hash: &str) -> Option<String> {
    let is_hash = hash.len() >= DIGITS - 1 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| hash[..hash.len().min(DIGITS)].to_ascii_lowercase())
}

/// The path that the file `name` in `directory` holds after `prefix`.
fn follow(directory: &Path, name: &str, prefix: &str) -> Option<PathBuf> {
    Some(directory.join(fs::read_to_string(directory.join(name)).ok()?.trim().strip_prefix(prefix)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "0123456789abcdef0123456789abcdef01234567\n";
    const ON_MAIN: &str = "ref: refs/heads/main\n";

    fn check(files: &[(&str, &str)], commit: Option<&str>, watched: &[&str]) {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::create_dir_all(root.path().join(name).parent().unwrap()).unwrap();
            fs::write(root.path().join(name), text).unwrap();
        }

        let mut paths = Vec::new();
        assert_eq!(of_checkout(root.path(), |path| paths.push(path.canonicalize().unwrap())).as_deref(), commit);
        assert_eq!(paths, Vec::from_iter(watched.iter().map(|name| root.path().join(name).canonicalize().unwrap())));
    }

    #[test]
    fn a_branch_or_a_detached_head() {
        let branch = ".git/refs/heads/main";
        check(&[(".git/HEAD", ON_MAIN), (branch, HASH)], Some("01234567"), &[".git/HEAD", branch]);
        check(&[(".git/HEAD", HASH)], Some("01234567"), &[".git/HEAD"]);
    }

    #[test]
    fn a_packed_branch() {
        let packed = "# sorted\nffffffffff refs/remotes/refs/heads/main\n0123456789 refs/heads/main\n";
        let files = [(".git/HEAD", ON_MAIN), (".git/packed-refs", packed), (".git/refs/heads/other", HASH)];
        check(&files, Some("01234567"), &[".git/HEAD", ".git/refs/heads"]);
    }

    #[test]
    fn a_linked_worktree() {
        let (head, branch) = ("repo/worktrees/a/HEAD", "repo/refs/heads/main");
        let files = [
            (".git", "gitdir: repo/worktrees/a\n"),
            ("repo/worktrees/a/commondir", "../..\n"),
            (head, ON_MAIN),
            (branch, HASH),
        ];
        check(&files, Some("01234567"), &[head, branch]);
    }

    #[test]
    fn a_reftable_that_git_cannot_read() {
        let list = ".git/reftable/tables.list";
        check(&[(".git/HEAD", "ref: refs/heads/.invalid\n"), (list, "")], None, &[".git/HEAD", list, list]);
    }

    #[test]
    fn a_source_archive_or_a_corrupt_checkout() {
        check(&[("Cargo.toml", "")], None, &[]);
        check(&[(".git/HEAD", "not a hash")], None, &[".git/HEAD"]);
    }
}
