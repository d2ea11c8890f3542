//! Logs the errors of reads. Clients retry a failed read many times per second, so each error is logged once per interval.

/// The interval in which each error is logged at most once, in milliseconds.
pub(in crate::partition) const ERROR_INTERVAL_MS: u64 = 60_000;

/// The maximum number of errors that are logged in one interval.
const ERRORS_LOGGED_MAX: usize = 100;

#[derive(Debug, Default)]
pub(in crate::partition) struct ErrorLog {
    /// The errors that are not logged again before `logged_until_ms`.
    logged: Vec<String>,
    logged_until_ms: u64,
}

impl ErrorLog {
    /// Whether to log `message` now.
    pub(in crate::partition) fn admit(&mut self, message: &str, now_ms: u64) -> bool {
        if now_ms >= self.logged_until_ms {
            (self.logged, self.logged_until_ms) = (Vec::new(), now_ms + ERROR_INTERVAL_MS);
        }
        let is_admitted = self.logged.len() < ERRORS_LOGGED_MAX && !self.logged.iter().any(|it| it == message);
        if is_admitted {
            self.logged.push(message.to_owned());
        }
        is_admitted
    }
}
