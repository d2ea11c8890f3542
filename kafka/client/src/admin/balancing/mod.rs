//! Jobs that the controller runs (rebalance, decommission, replication factor), and maintenance mode.
//!
//! [`preview`] a job, [`submit`] it, and poll [`status`] and [`reassignments`] for its progress.

mod preview;
mod progress;

pub use balancer::job::{DEFAULT_THROTTLE, Job, Task};
pub use balancer::status::Status;
pub use balancer::{Move, Obstacle, Plan, State};
pub use preview::preview;
pub use progress::{Reassignment, reassignments};

use crate::admin::configs::resource::BROKER_DEFAULTS;
use crate::{Client, Error};
use balancer::job::{DECOMMISSIONED, JOB, LAST_JOB, MAINTENANCE, MANUAL_MOVES, parse_ids};
use protocol::ErrorCode;
use protocol::internal::calls::PrivateCall;
use protocol::messages::incremental_alter_configs::AlterableConfig;

/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// What the active controller reports. Fails with `UnsupportedVersion` if it, or the broker that forwards the request,
/// has no balancer.
pub fn status(client: &mut Client) -> Result<Status, Error> {
    let request = PrivateCall::Balancer.request(None);
    let reply = client.active(&request, |response| response.results.first().map_or(0, |it| it.error_code))?;
    let response = reply.read();

    let what = || "the balancer".to_owned();
    let unsupported = || Error::Refused {
        what: what(),
        code: ErrorCode::UnsupportedVersion,
        message: Some("a node runs Kafka or another release of Ringlog; upgrade all nodes first".to_owned()),
    };
    let result = response.results.first().ok_or_else(|| Error::omitted(what()))?;
    if result.error_code == ErrorCode::InvalidRequest.code() {
        return Err(unsupported());
    }
    Error::check(result.error_code, result.error_message.as_deref(), what)?;
    Status::decode(result.configs.iter().map(|entry| &*entry.name)).ok_or_else(unsupported)
}

/// The nodes in maintenance and the decommissioned ones, according to one broker. Unlike [`status`], it needs no
/// controller. The lists are empty if the broker does not report them.
pub fn withdrawn_nodes(client: &mut Client, broker: i32) -> (Vec<i32>, Vec<i32>) {
    let timeout = client.settings().connect_timeout;
    let ids = |key| {
        BROKER_DEFAULTS.value_on(client, broker, key, timeout).and_then(|list| parse_ids(&list)).unwrap_or_default()
    };
    [MAINTENANCE, DECOMMISSIONED].map(ids).into()
}

/// Hands a job to the controller, which refuses it while another runs. Submitting the running task again changes its
/// options.
pub fn submit(client: &mut Client, job: &Job) -> Result<(), Error> {
    // An earlier job's outcome must not be mistaken for this one's.
    let is_stale = status(client)?.last_job.is_some_and(|last| last.task == job.task);
    if is_stale {
        alter(client, LAST_JOB, DELETE, "")?;
    }
    alter(client, JOB, SET, &job.to_string())
}

/// Has the next [`Task::Cancel`] also revert the reassignments that no job started.
pub fn forget_manual_moves(client: &mut Client) -> Result<(), Error> {
    alter(client, MANUAL_MOVES, DELETE, "")
}

/// Has the controller move a broker's leaderships away, and keep them away.
pub fn begin_maintenance(client: &mut Client, broker: i32) -> Result<(), Error> {
    alter(client, MAINTENANCE, APPEND, &broker.to_string())
}

/// Lets a broker lead again, from the next preferred leader election on.
pub fn end_maintenance(client: &mut Client, broker: i32) -> Result<(), Error> {
    alter(client, MAINTENANCE, SUBTRACT, &broker.to_string())
}

/// Lets a decommissioned node, or a new one with its id, have replicas and a vote again.
pub fn recommission(client: &mut Client, node: i32) -> Result<(), Error> {
    alter(client, DECOMMISSIONED, SUBTRACT, &node.to_string())
}

/// All operations are idempotent, so they are retried across a controller failover.
fn alter(client: &mut Client, key: &str, config_operation: i8, value: &str) -> Result<(), Error> {
    let configs = vec![AlterableConfig { name: key.into(), config_operation, value: Some(value.into()) }];
    let request = BROKER_DEFAULTS.alter_request(configs, false);
    client.retrying(|client| {
        let reply = client.any(&request)?;
        let response = reply.read();
        let result = response.responses.first().ok_or_else(|| Error::omitted(key.to_owned()))?;
        Error::check(result.error_code, result.error_message.as_deref(), || key.to_owned())
    })
}
