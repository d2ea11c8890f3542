//! The audit log, in the format of Kafka's `kafka.authorizer.logger`: denials at INFO, and allowed operations at DEBUG.
//! A denied client may retry a hundred times per second, so each distinct line is written once per ten seconds, with a
//! count.

use super::java_address;
use protocol::ApiKey;
use security::acl::{Operation, Requester, Resource, Verdict};
use security::printable;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The window in which duplicate lines are suppressed, in milliseconds.
const WINDOW_MS: u64 = 10_000;
/// The most distinct lines that a shard writes in one window.
const LINES_MAX: usize = 1_000;

/// One shard's audit log: the current window, and the total number of denials.
#[derive(Debug, Default)]
pub(crate) struct Audit(RefCell<Window>, Cell<u64>);

#[derive(Debug, Default)]
struct Window {
    until_ms: u64,
    /// How often each line was suppressed.
    lines: BTreeMap<String, u64>,
    /// Denials that were not logged because the window had too many distinct lines.
    dropped: u64,
}

/// The operation that is authorized, with its principal and resource.
#[derive(Clone, Copy)]
pub(super) struct Action<'a> {
    pub(super) requester: Requester<'a>,
    pub(super) key: ApiKey,
    pub(super) operation: Operation,
    pub(super) resource: Resource,
    pub(super) name: &'a str,
}

impl Audit {
    pub(super) fn logs_allowed() -> bool {
        tracing::enabled!(tracing::Level::DEBUG)
    }

    pub(super) fn record(&self, action: Action<'_>, verdict: Verdict<'_>, now_ms: u64) {
        if verdict.allows() {
            return tracing::debug!("{}", line(action, verdict));
        }
        self.1.update(|count| count + 1);
        self.handle_timers(now_ms);
        let (window, line) = (&mut *self.0.borrow_mut(), line(action, verdict));
        if window.lines.is_empty() {
            window.until_ms = now_ms + WINDOW_MS;
        }
        let is_full = window.lines.len() >= LINES_MAX;
        match window.lines.get_mut(&line) {
            Some(count) => *count += 1,
            None if is_full => window.dropped += 1,
            None => {
                tracing::info!("{line}");
                window.lines.insert(line, 0);
            }
        }
    }

    pub(crate) fn denials(&self) -> u64 {
        self.1.get()
    }

    /// When counts are due, in monotonic milliseconds.
    pub(crate) fn deadline(&self) -> Option<u64> {
        Some(self.0.borrow()).filter(|window| !window.lines.is_empty()).map(|window| window.until_ms)
    }

    /// Writes the counts that are due.
    pub(crate) fn handle_timers(&self, now_ms: u64) {
        if self.deadline().is_some_and(|ms| ms <= now_ms) {
            let Window { lines, dropped, .. } = self.0.take();
            lines
                .iter()
                .filter(|(_, count)| **count > 0)
                .for_each(|(line, count)| tracing::info!("{line} ({count} more times)"));
            if dropped > 0 {
                tracing::warn!("{dropped} more requests were denied but not logged");
            }
        }
    }
}

fn line(Action { requester, key, operation, resource, name }: Action<'_>, verdict: Verdict<'_>) -> String {
    let rule = match verdict {
        Verdict::Rule(acl) => format!(
            "MatchingAcl(acl=StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, operation={}, permissionType={}])",
            acl.resource,
            printable(&acl.name),
            acl.pattern,
            printable(&acl.principal),
            printable(&acl.host),
            acl.operation,
            acl.permission
        ),
        other => format!("{other:?}"),
    };
    format!(
        "Principal = {} is {} operation = {operation} from host = {} on resource = {}:LITERAL:{} for request = {} with resourceRefCount = 1 based on rule {rule}",
        printable(requester.principal),
        if verdict.allows() { "Allowed" } else { "Denied" },
        java_address(requester.host),
        resource.title(),
        printable(name),
        key.name(),
    )
}
