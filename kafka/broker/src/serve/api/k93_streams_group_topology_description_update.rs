//! StreamsGroupTopologyDescriptionUpdate, key 93, version 0.
//!
//! Behaviour: that of Kafka without `group.streams.topology.description.plugin.class`, its default. Heartbeats never
//! solicit a description, and one that is sent anyway gets UNSUPPORTED_VERSION.
//!
//! KIPs: 1331. Deviations: none known.

use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::{StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse};

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(StreamsGroupTopologyDescriptionUpdateRequest::decode)?;
    let (error, message) = match broker.access(request).group(&body.group_id) {
        Err(denied) => (denied, denied.message()),
        Ok(()) => {
            (ErrorCode::UnsupportedVersion, "The broker has no streams group topology description plugin configured.")
        }
    };

    let response = StreamsGroupTopologyDescriptionUpdateResponse {
        throttle_time_ms: 0,
        error_code: error.code(),
        error_message: Some(message.into()),
    };

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
