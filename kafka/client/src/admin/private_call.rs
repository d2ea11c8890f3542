//! Sends one of Ringlog's [private calls](protocol::internal::calls) to a broker.

use crate::{Client, Error};
use protocol::ErrorCode;
use protocol::internal::calls::PrivateCall;
use std::time::Duration;

/// Sends a request of at most one line, and returns the lines of the response.
pub(super) fn call_broker(
    client: &mut Client,
    broker: i32,
    call: PrivateCall,
    line: Option<String>,
    timeout: Duration,
) -> Result<Vec<String>, Error> {
    let request = call.request(line.map(|line| vec![line]));
    let reply = client.broker_within(broker, &request, timeout)?;
    let response = reply.read();

    let what = || format!("broker {broker}");
    let result = response.results.first().ok_or_else(|| Error::omitted(what()))?;
    if result.error_code == ErrorCode::InvalidRequest.code() {
        let message = Some("it runs Kafka, or Ringlog before 0.4".to_owned());
        return Err(Error::Refused { what: what(), code: ErrorCode::UnsupportedVersion, message });
    }
    Error::check(result.error_code, result.error_message.as_deref(), what)?;
    Ok(result.configs.iter().map(|entry| entry.name.to_string()).collect())
}
