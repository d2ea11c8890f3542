//! The first connection of a command. Later ones are retried by the client, or by the wait of a step.

use cli::progress::Progress;
use client::{Cause, Client, Error, Settings, Unreachable};
use std::time::Instant;

/// Connects, and retries for up to the request timeout while a broker times out.
///
/// All addresses share the connect timeout, so each of three brokers gets one second by default. A Kafka that has just
/// started can take longer for its first handshake, while its JVM loads classes. Refused connections fail at once, and
/// so does a connect timeout that the operator has changed.
pub(super) fn with_retries(settings: Settings) -> Result<Client, Error> {
    if settings.connect_timeout != Settings::default().connect_timeout {
        return Client::connect(settings);
    }

    let started = Instant::now();
    let mut progress = None;
    loop {
        match Client::connect(settings.clone()) {
            Err(Error::Unreachable(failed)) if is_slow(&failed) && started.elapsed() < settings.request_timeout => {
                progress
                    .get_or_insert_with(|| Progress::begin(settings.signs, "no broker has responded yet; retrying"));
            }
            outcome => return outcome,
        }
    }
}

/// Whether a broker timed out, and none rejected the TLS or SASL settings.
fn is_slow(failed: &Unreachable) -> bool {
    let causes = || failed.attempts.iter().map(|(_, cause)| cause);
    causes().any(|cause| matches!(cause, Cause::Timeout(_)))
        && !causes().any(|cause| matches!(cause, Cause::Security(_)))
}
