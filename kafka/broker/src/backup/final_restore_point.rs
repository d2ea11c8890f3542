//! The restore point that a node requests when it is told to stop. It comes before the controlled shutdown, while the node
//! still votes and leads, so a cluster whose nodes all stop at once gets one too. Clients are served meanwhile.
//!
//! What they write after it only reaches the [stream](super::stream), for which each shard waits before it closes its logs.

use crate::Chunk;
use crate::cluster::links::{Call, Outcome};
use crate::config::alter::Operation;
use crate::config::resource::ResourceType;
use crate::io::Timer;
use crate::metadata::MetadataImage;
use crate::metadata::backup::{PROBLEM, REQUESTED, RESOURCE, SERVED};
use crate::region::error_name;
use protocol::ErrorCode;
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

type Context<'a> = crate::cluster::context::Context<'a, PointRequest>;

/// The longest wait.
const WAIT_MS_MAX: u64 = 10_000;
/// The longest wait without a controller's response, or with an offline partition: enough for an election.
const DEGRADED_WAIT_MS_MAX: u64 = 3_000;
/// The pause after another node's request has taken the number.
const CONFLICT_PAUSE_MS: u64 = 10;
/// The pause after a request that no controller has served.
const RETRY_PAUSE_MS: u64 = 100;

/// The number of a request in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PointRequest(u64);

/// The wait for the final restore point. Call [`FinalRestorePoint::drive`] after a new image, after a response, and
/// when the timer is due. Times are monotonic milliseconds.
#[derive(Debug)]
pub(crate) struct FinalRestorePoint {
    since_ms: u64,
    stage: Stage,
    has_reached_controller: bool,
}

#[derive(Debug)]
enum Stage {
    /// Another shard makes the request.
    Passive,
    DueAt(u64),
    InFlight,
    Accepted(u64),
    Refused(String),
}

impl FinalRestorePoint {
    /// The wait of shard 0.
    pub(crate) fn requesting(now_ms: u64) -> FinalRestorePoint {
        FinalRestorePoint { since_ms: now_ms, stage: Stage::DueAt(now_ms), has_reached_controller: false }
    }

    /// The wait of another shard. It only bounds the time until shard 0 lets it stop.
    pub(crate) fn passive(now_ms: u64) -> FinalRestorePoint {
        FinalRestorePoint { stage: Stage::Passive, ..FinalRestorePoint::requesting(now_ms) }
    }

    /// Returns true once the wait is over, and has then logged its result.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>, timer: &mut Timer) -> bool {
        let image = cx.image;
        if let Stage::Passive = self.stage {
            return timer.is_due(self.since_ms + WAIT_MS_MAX);
        }

        // Other nodes that are stopping need this one for their requests.
        let is_served = matches!(self.stage, Stage::Accepted(number) if image.backup_number(SERVED) >= Some(number));
        let obstacle = self.obstacle(image, cx.now.wall_ms, timer);
        if is_served && (image.pending_point_request().is_none() || obstacle.is_some()) {
            tracing::info!("the backup has a restore point of this stop, after {} ms", timer.now_ms - self.since_ms);
            return true;
        }
        if let Some(obstacle) = obstacle {
            let age_s = image.backup_age_ms(cx.now.wall_ms).unwrap_or(0).div_ceil(1_000);
            tracing::warn!(
                "stopping without a new restore point: {obstacle}. The backup lacks the topics, settings, group offsets and \
                 transactions of the last {age_s} s"
            );
            return true;
        }

        if matches!(self.stage, Stage::DueAt(due_ms) if timer.is_due(due_ms)) {
            let number = image.backup_number(REQUESTED).unwrap_or(0_u64) + 1;
            let is_sent = cx.call_controller(Call::of(request(number)), PointRequest(number));
            self.stage = if is_sent { Stage::InFlight } else { Stage::DueAt(timer.after(RETRY_PAUSE_MS)) };
        }
        false
    }

    pub(crate) fn handle_response(&mut self, request: PointRequest, outcome: &Outcome<impl Chunk>, now_ms: u64) {
        let response = outcome.read(IncrementalAlterConfigsResponse::decode).unwrap_or_default();
        let Some(result) = response.responses.first() else {
            self.stage = Stage::DueAt(now_ms + RETRY_PAUSE_MS);
            return;
        };
        self.stage = match ErrorCode::try_from(result.error_code) {
            Ok(ErrorCode::None) => {
                self.has_reached_controller = true;
                Stage::Accepted(request.0)
            }
            Ok(ErrorCode::InvalidUpdateVersion) => {
                self.has_reached_controller = true;
                Stage::DueAt(now_ms + CONFLICT_PAUSE_MS)
            }
            Ok(code) if code.is_retriable() => Stage::DueAt(now_ms + RETRY_PAUSE_MS),
            // A controller of release 0.4 does not know the request.
            _ => Stage::Refused(format!("the controller refuses the request with {}", error_name(result.error_code))),
        };
    }

    /// Why waiting any longer is of no use.
    fn obstacle(&self, image: &MetadataImage, wall_ms: i64, timer: &mut Timer) -> Option<String> {
        if let Stage::Refused(reason) = &self.stage {
            return Some(reason.clone());
        }
        if image.running_backup().is_none() {
            return Some(image.backup_value(PROBLEM).unwrap_or("the backup has been disabled").to_owned());
        }
        // A lasting failure must not slow down every stop of a rolling restart.
        if let Some(problem) = image.lasting_backup_problem(wall_ms) {
            return Some(problem);
        }

        if !timer.is_due(self.since_ms + DEGRADED_WAIT_MS_MAX) {
            None
        } else if !self.has_reached_controller || image.controller_address().is_none() {
            Some("there is no active controller".to_owned())
        } else if image.partitions().any(|partition| partition.leader < 0) {
            Some("a partition is offline".to_owned())
        } else {
            let delay = image.point_request_delay();
            timer.is_due(self.since_ms + WAIT_MS_MAX).then(|| delay.to_owned())
        }
    }
}

fn request(number: u64) -> IncrementalAlterConfigsRequest<'static> {
    let (name, value) = (REQUESTED.into(), Some(number.to_string().into()));
    let resource = AlterConfigsResource {
        resource_type: ResourceType::Broker as i8,
        resource_name: RESOURCE.into(),
        configs: vec![AlterableConfig { name, config_operation: Operation::Set as i8, value }],
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}
