//! Serves the private DescribeConfigs resource for [stray directories](protocol::strays). The node does the file system
//! work.
//!
//! Listing needs DESCRIBE on the cluster. Deleting needs ALTER on the cluster and DELETE on the topic, and is logged.

use super::admin_log::Requester;
use super::api::private_resources::respond_private;
use crate::controller::plan::Rejection;
use crate::io::{Origin, ShardId};
use crate::log_dirs::DirId;
use crate::metadata::health::DirHealth;
use crate::request::{Header, Request};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::internal::calls::PrivateCall;
use protocol::internal::calls::strays::Request as StraysRequest;
use protocol::strays::Stray;
use security::acl::{Operation, Resource};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};

/// The limit on a shard's pending requests, which would otherwise pile up while a disk hangs.
const REQUESTS_MAX: usize = 64;

/// File system work for a request. A shard has one task at a time, and ends it with [`Broker::stray_task_done`].
#[derive(Clone, Debug)]
pub enum StrayTask {
    /// List the stray directories in these log directories.
    List(Vec<PathBuf>),
    /// Delete this stray directory.
    Delete(PathBuf),
}

#[derive(Debug)]
struct Pending {
    origin: Origin,
    header: Header,
    task: StrayTask,
    requester: Requester,
}

/// A shard's pending requests, oldest first.
#[derive(Debug, Default)]
pub(super) struct StrayRequests {
    pending: VecDeque<Pending>,
    is_running: bool,
}

impl<S: Storage> Broker<S> {
    /// Queues a request. `line` is its first configuration key.
    pub(super) fn serve_strays(&mut self, request: &Request<S::Chunk>, line: Option<&str>) {
        let (origin, header) = (request.origin, request.header.clone());
        match self.stray_task(request, StraysRequest::decode(line)) {
            Ok(task) => {
                let requester = Requester::new(&request.client, &header);
                self.strays.pending.push_back(Pending { origin, header, task, requester });
            }
            Err(rejection) => respond_private(self, origin, &header, PrivateCall::Strays, Err(&rejection)),
        }
    }

    fn stray_task(&self, request: &Request<S::Chunk>, wanted: StraysRequest<'_>) -> Result<StrayTask, Rejection> {
        let access = self.access(request);
        if !access.may_on_cluster(if wanted == StraysRequest::List { Operation::Describe } else { Operation::Alter }) {
            return Err(ErrorCode::ClusterAuthorizationFailed.into());
        }

        if self.strays.pending.len() >= REQUESTS_MAX {
            return Err(Rejection::new(
                ErrorCode::KafkaStorageError,
                "A log directory of this broker does not respond",
            ));
        }

        let dirs = (0..).map(DirId).zip(&self.settings.log_dirs);
        let dirs = dirs.filter(|(id, dir)| !dir.is_offline && self.image.health().of(*id) != DirHealth::Failed);
        let mut dirs = dirs.map(|(_, dir)| PathBuf::from(&dir.path));
        let StraysRequest::Delete(path) = wanted else {
            // With `core.endpoints` each shard is a broker, and clients query them all.
            let is_duplicate = self.settings.has_core_endpoints() && self.shard != ShardId(0);
            return Ok(StrayTask::List(if is_duplicate { Vec::new() } else { dirs.collect() }));
        };

        let is_own = dirs.any(|dir| Path::new(path).parent() == Some(dir.as_path()));
        let Some(stray) = Stray::new(path, 0).filter(|_| is_own) else {
            return Err(Rejection::new(
                ErrorCode::LogDirNotFound,
                "Not a stray directory in a log directory of this broker",
            ));
        };

        if !access.may(Operation::Delete, Resource::Topic, &stray.topic) {
            return Err(ErrorCode::TopicAuthorizationFailed.into());
        }
        Ok(StrayTask::Delete(PathBuf::from(path)))
    }

    /// The next task, unless one is running.
    #[inline]
    #[doc(hidden)]
    pub fn poll_stray_task(&mut self) -> Option<StrayTask> {
        let next = self.strays.pending.front().filter(|_| !self.strays.is_running)?;
        self.strays.is_running = true;
        Some(next.task.clone())
    }

    /// Ends the running task with the directories that it has listed, or with its error.
    #[doc(hidden)]
    pub fn stray_task_done(&mut self, result: Result<Vec<Stray>, String>) {
        self.strays.is_running = false;
        let Some(Pending { origin, header, task, requester }) = self.strays.pending.pop_front() else { return };
        if let (StrayTask::Delete(path), Ok(_)) = (&task, &result) {
            requester.log(format_args!("Deleted the stray directory {}", path.display()));
        }

        match result {
            Ok(strays) => {
                let lines = strays.iter().map(Stray::encode).collect();
                respond_private(self, origin, &header, PrivateCall::Strays, Ok(lines));
            }
            Err(error) => {
                let rejection = Rejection::new(ErrorCode::KafkaStorageError, error);
                respond_private(self, origin, &header, PrivateCall::Strays, Err(&rejection));
            }
        }
    }
}
