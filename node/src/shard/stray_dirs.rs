//! Lists and deletes stray directories for the broker.

use super::Shard;
use crate::store::{EngineChunk, EngineStore};
use broker::internal::{Storage, StrayTask};
use engine::internal::{list_strays, remove_stray};
use engine::shard::Io;
use protocol::strays::Stray;
use std::cell::Cell;
use std::rc::Rc;

/// Where the running task leaves its result.
pub(super) type StrayResult = Rc<Cell<Option<Result<Vec<Stray>, String>>>>;

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Passes the result of a completed task to the broker, and starts the next one.
    pub(super) fn drive_stray_dir_task(&mut self) {
        if let Some(result) = self.stray_result.take() {
            self.broker.stray_task_done(result);
        }
        if let Some(task) = self.broker.poll_stray_task() {
            let (io, result) = (self.io.clone(), Rc::clone(&self.stray_result));
            self.io.spawn(async move { result.set(Some(run(&io, task).await)) });
        }
    }
}

async fn run(io: &Io, task: StrayTask) -> Result<Vec<Stray>, String> {
    let mut strays = Vec::new();
    match task {
        StrayTask::Delete(path) => {
            remove_stray(io, &path).await.map_err(|error| format!("Cannot delete {}: {error}", path.display()))?;
        }
        StrayTask::List(dirs) => {
            for dir in dirs {
                let found = list_strays(io, &dir).await;
                let found = found.map_err(|error| format!("Cannot list {}: {error}", dir.display()))?;
                strays.extend(found.iter().filter_map(|(path, bytes)| Stray::new(path.to_str()?, *bytes)));
            }
        }
    }
    Ok(strays)
}
