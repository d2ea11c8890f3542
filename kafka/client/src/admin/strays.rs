//! Lists and deletes the [stray directories](protocol::strays) of a broker.

pub use protocol::strays::{Cause, Stray, StrayReason};

use crate::admin::configs::resource::describe_request;
use crate::{Client, Error};
use protocol::ErrorCode;
use protocol::strays::RESOURCE_NAME;
use std::time::Duration;

/// A broker's stray directories, ordered by path. Fails with `UnsupportedVersion` for Kafka, and for Ringlog before
/// 0.4.
pub fn list(client: &mut Client, broker: i32, timeout: Duration) -> Result<Vec<Stray>, Error> {
    let lines = describe_private_resource(client, broker, RESOURCE_NAME, None, timeout)?;
    let mut strays = Vec::from_iter(lines.iter().filter_map(|line| Stray::decode(line)));
    strays.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(strays)
}

/// Deletes one of them.
pub fn delete(client: &mut Client, broker: i32, stray: &Stray) -> Result<(), Error> {
    let timeout = client.settings().request_timeout;
    describe_private_resource(client, broker, RESOURCE_NAME, Some(&stray.path), timeout).map(drop)
}

/// Sends at most one line to a private resource that each broker serves itself, and returns the lines of the response.
pub(super) fn describe_private_resource(
    client: &mut Client,
    broker: i32,
    resource: &str,
    line: Option<&str>,
    timeout: Duration,
) -> Result<Vec<String>, Error> {
    let mut request = describe_request(protocol::region::RESOURCE_TYPE, [resource]);
    request.resources[0].configuration_keys = line.map(|line| vec![line.into()]);
    let answer = client.broker_within(broker, &request, timeout)?;
    let response = answer.read();

    let what = || format!("broker {broker}");
    let result = response.results.first().ok_or_else(|| Error::omitted(what()))?;
    if result.error_code == ErrorCode::InvalidRequest.code() {
        let message = Some("it runs Kafka, or Ringlog before 0.4".to_owned());
        return Err(Error::Refused { what: what(), code: ErrorCode::UnsupportedVersion, message });
    }
    Error::check(result.error_code, result.error_message.as_deref(), what)?;
    Ok(result.configs.iter().map(|entry| entry.name.to_string()).collect())
}
