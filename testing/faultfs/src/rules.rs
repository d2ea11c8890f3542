//! Fault injection rules, which a test adds and removes while a program runs on the file system. `serve` and `file`
//! apply the faults.

use crate::lock;
use std::path::Path;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

/// Maximum time for which an operation is stuck.
const STUCK_MAX: Duration = Duration::from_secs(30);

/// The kinds of operations that a rule can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the system call of that name")]
pub enum OpKind {
    Open,
    Create,
    Read,
    Write,
    Sync,
    Allocate,
    SetLen,
    Rename,
    Unlink,
    MakeDir,
    RemoveDir,
    SyncDir,
    List,
    FreeSpace,
}

/// A fault to inject into an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Fails with this errno and does nothing.
    Fails(i32),
    /// Writes the first half of the data, then fails with this errno.
    Torn(i32),
    /// A sync fails with this errno and discards the unsynced data, as a page cache does. The file reverts to its last
    /// successful sync, and the next sync succeeds.
    LosesUnsynced(i32),
    /// A sync reports success but makes nothing durable. The data is lost at the next
    /// [`cut_power`](crate::FaultFs::cut_power).
    Lies,
    /// A short read or write of at most this many bytes.
    Short(usize),
    /// A read in which a bit of the file's byte `at` is flipped; nothing happens to reads of other bytes.
    Flips {
        /// Position in the file, in bytes.
        at: u64,
        /// Which bit, from 0 to 7.
        bit: u8,
    },
    /// Proceeds normally after this delay.
    Slow(Duration),
    /// Proceeds normally once the rule is lifted, or after 30 seconds. A process that waits for its disk cannot be
    /// killed, so without the timeout a test that fails before lifting the rule would hang.
    Stuck,
}

/// Identifies a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleId(usize);

struct Rule {
    id: RuleId,
    kind: OpKind,
    pattern: String,
    fault: Fault,
    /// How many more times the rule fires; `None` means until it is lifted.
    left: Option<u32>,
}

/// The faults selected for one operation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Strike {
    /// Delays the operation by this time.
    pub(crate) delay: Option<Duration>,
    /// Blocks the operation until this rule is lifted.
    pub(crate) until_lifted: Option<RuleId>,
    /// The fault to apply after any wait.
    pub(crate) fault: Option<Fault>,
}

impl Strike {
    pub(crate) fn waits(&self) -> bool {
        self.delay.is_some() || self.until_lifted.is_some()
    }
}

#[derive(Default)]
struct Book {
    rules: Vec<Rule>,
    /// Indexed by [`RuleId`].
    struck: Vec<u64>,
}

/// All rules of one file system.
#[derive(Default)]
pub(crate) struct Rules {
    book: Mutex<Book>,
    changed: Condvar,
}

impl Rules {
    pub(crate) fn add(&self, kind: OpKind, pattern: &str, fault: Fault, times: Option<u32>) -> RuleId {
        let mut book = lock(&self.book);
        let id = RuleId(book.struck.len());
        book.rules.push(Rule { id, kind, pattern: pattern.to_owned(), fault, left: times });
        book.struck.push(0);
        id
    }

    pub(crate) fn lift(&self, id: RuleId) {
        lock(&self.book).rules.retain(|rule| rule.id != id);
        self.changed.notify_all();
    }

    pub(crate) fn lift_all(&self) {
        lock(&self.book).rules.clear();
        self.changed.notify_all();
    }

    /// How many operations a rule has affected. Remains available after the rule is lifted.
    pub(crate) fn struck(&self, id: RuleId) -> u64 {
        lock(&self.book).struck.get(id.0).copied().unwrap_or(0)
    }

    /// Selects at most one delay and one other fault for an operation on `path`, each from the oldest matching rule.
    pub(crate) fn strike(&self, kind: OpKind, path: &Path) -> Strike {
        let mut book = lock(&self.book);
        let Book { rules, struck } = &mut *book;
        let mut strike = Strike::default();
        for rule in rules {
            if rule.kind != kind || rule.left == Some(0) || !matches(&rule.pattern, &path.to_string_lossy()) {
                continue;
            }
            match rule.fault {
                Fault::Slow(time) if strike.delay.is_none() => strike.delay = Some(time),
                Fault::Stuck if strike.until_lifted.is_none() => strike.until_lifted = Some(rule.id),
                Fault::Slow(_) | Fault::Stuck => continue,
                fault if strike.fault.is_none() => strike.fault = Some(fault),
                _ => continue,
            }
            rule.left = rule.left.map(|left| left - 1);
            struck[rule.id.0] += 1;
        }
        strike
    }

    /// Blocks until the rule is lifted or [`STUCK_MAX`] has elapsed.
    pub(crate) fn wait_until_lifted(&self, id: RuleId) {
        let is_there = |book: &mut Book| book.rules.iter().any(|rule| rule.id == id);
        // The operation proceeds in either case, so a timeout needs no handling.
        drop(self.changed.wait_timeout_while(lock(&self.book), STUCK_MAX, is_there));
    }
}

/// True if `text` fits `pattern`, in which `*` is any number of any characters, slashes too.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(tail) = text.strip_prefix(head) else { return false };
    let starts = tail.char_indices().map(|(at, _)| at).chain([tail.len()]);
    starts.into_iter().any(|at| matches(rest, &tail[at..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_characters() {
        for (pattern, text, expect) in [
            ("a-0/*.log", "a-0/00.log", true),
            ("a-0/*.log", "a-0/00.log.tmp", false),
            ("*", "", true),
            ("*a-0/*", "data/a-0/x", true),
            ("*a-0/*", "data/a-1/x", false),
            ("exact", "exact", true),
            ("exact", "exactly", false),
        ] {
            assert_eq!(matches(pattern, text), expect, "{pattern} {text}");
        }
    }

    #[test]
    fn a_rule_fires_for_its_operation_and_path_up_to_its_count() {
        let rules = Rules::default();
        let id = rules.add(OpKind::Write, "a/*", Fault::Fails(5), Some(1));
        assert!(rules.strike(OpKind::Read, Path::new("a/x")).fault.is_none());
        assert!(rules.strike(OpKind::Write, Path::new("b/x")).fault.is_none());
        assert_eq!(rules.strike(OpKind::Write, Path::new("a/x")).fault, Some(Fault::Fails(5)));
        assert!(rules.strike(OpKind::Write, Path::new("a/x")).fault.is_none(), "once");
        assert_eq!(rules.struck(id), 1);
    }

    #[test]
    fn a_delay_combines_with_another_fault() {
        let rules = Rules::default();
        rules.add(OpKind::Sync, "*", Fault::Fails(5), None);
        let stuck = rules.add(OpKind::Sync, "*", Fault::Stuck, None);
        let strike = rules.strike(OpKind::Sync, Path::new("x"));
        assert_eq!((strike.fault, strike.until_lifted), (Some(Fault::Fails(5)), Some(stuck)));
        rules.lift(stuck);
        rules.wait_until_lifted(stuck);
    }
}
