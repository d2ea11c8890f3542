//! Measures OffsetCommit from many connections, once the coordinator is ready.

use super::produce::TOPIC;
use super::{Job, MeasureError, wait_until};
use crate::frames::{self, ResponseError};
use crate::load::{RequestKind, send_request};
use crate::peers::Broker;
use serde_json::Value;
use std::time::Duration;

/// How long a broker may take to create and load `__consumer_offsets`, in seconds.
const COORDINATOR_TIMEOUT_S: u64 = 60;

pub(super) fn run(job: &Job<'_>, connections: usize, depth: usize) -> Result<Value, MeasureError> {
    let broker = job.start()?;
    job.topic(&broker, TOPIC, 1, None)?;
    for conn in 0..connections {
        wait_for_coordinator(&broker, &RequestKind::group(conn), TOPIC)?;
    }
    job.measure(&broker, &format!("commit --topic {TOPIC} --connections {connections} --depth {depth}"), "writes")
}

/// Waits until the group's coordinator accepts offset commits.
pub(super) fn wait_for_coordinator(broker: &Broker, group: &str, topic: &str) -> Result<(), MeasureError> {
    let (find, commit) = (frames::find_coordinator(group)?, frames::commit(group, topic, 0, 0)?);
    wait_until(&format!("a coordinator for group '{group}'"), COORDINATOR_TIMEOUT_S, Duration::from_millis(20), || {
        let failed = |error| MeasureError::Io { what: format!("the coordinator of group '{group}'"), error };
        let found = frames::coordinator_found(&send_request(broker.address, &find).map_err(failed)?);
        let served = match found {
            Ok(()) => frames::committed(&send_request(broker.address, &commit).map_err(failed)?),
            Err(error) => Err(error),
        };
        match served {
            Ok(()) => Ok(Some(())),
            // COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR are retriable.
            Err(ResponseError::Code(14..=16)) => Ok(None),
            Err(error) => Err(MeasureError::Refused { what: format!("a commit of group '{group}'"), error }),
        }
    })
}
