//! The control thread. It owns the directory, the catalog and the shards' lifetimes, and runs one command at a time. No record passes it.

use super::builder::Access;
use super::catalog::{Catalog, TopicEntry};
use super::checkpoints;
use super::directory::Directory;
use super::limits::{DEFAULT_SHARDS_MAX, RESERVE_RETRY};
use super::recovery::Inventory;
use super::reply::{self, Pending, Reply};
use super::shard::{Request, ShardSetup, ShardThread};
use super::{Builder, Error, Finding, Partition, Result, Retention, Topic, Wait, threads};
use crate::internal::{Devices, FlushPolicy};
use crate::log::ShardDir;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};

/// A shard sends `StartMoved` when retention or truncation begins to delete segments.
pub(super) enum Command {
    OpenTopic { name: String, partitions: usize, reply: Reply<Topic> },
    DeleteTopic { name: String, reply: Reply<bool> },
    ListTopics(Reply<Vec<Topic>>),
    Retention { topic: Topic, reply: Reply<Retention> },
    SetRetention { topic: Topic, retention: Retention, reply: Reply<()> },
    StartMoved,
    Close(Reply<()>),
}

#[derive(Clone)]
pub(super) struct ControlHandle(Sender<Command>);

impl ControlHandle {
    pub(super) fn call<T>(&self, command: impl FnOnce(Reply<T>) -> Command) -> Pending<T> {
        let (reply, pending) = reply::channel();
        // A failed send drops the reply, which reports that the engine is closed.
        let _ = self.0.send(command(reply));
        pending
    }

    pub(super) fn report_start_moved(&self) {
        // The control thread outlives its shards, unless it panics.
        let _ = self.0.send(Command::StartMoved);
    }
}

pub(super) fn spawn(
    path: PathBuf,
    options: Builder,
    opened: Reply<Vec<Finding>>,
) -> io::Result<(ControlHandle, JoinHandle<()>)> {
    let (sender, commands) = mpsc::channel();
    let handle = ControlHandle(sender.clone());
    let thread = threads::spawn("control", move || match Control::open(&path, &options, handle) {
        Ok((control, findings)) => {
            opened.send(Ok(findings));
            control.run(commands);
        }
        Err(error) => opened.send(Err(error)),
    })?;
    Ok((ControlHandle(sender), thread))
}

struct Control {
    directory: Directory,
    catalog: Catalog,
    /// The handles of `catalog.topics`.
    topics: Vec<Topic>,
    shards: Vec<ShardThread>,
    /// Counts the partitions opened so far. The rotation continues across topics, so that topics of one partition are spread too.
    rotation: usize,
    handle: ControlHandle,
}

impl Control {
    fn open(path: &Path, options: &Builder, handle: ControlHandle) -> Result<(Control, Vec<Finding>)> {
        let directory = match options.access {
            Access::ReadWrite => Directory::open(path)?,
            Access::ReadOnly => Directory::open_read_only(path)?,
        };
        let path = directory.path.clone();
        let stored = directory.load_catalog()?;
        let shards = match (stored.as_ref().map(|catalog| catalog.shards), options.shards) {
            (Some(stored), Some(requested)) if stored != requested => {
                return Err(Error::ShardCountMismatch { path, stored, requested });
            }
            (Some(count), _) | (_, Some(count)) => count,
            (None, None) => thread::available_parallelism().map_or(1, |cores| cores.get().min(DEFAULT_SHARDS_MAX)),
        };
        let mut rings = options.reserve_rings(&path, shards)?;

        let is_new = stored.is_none();
        let catalog = stored.unwrap_or(Catalog::new(shards));
        let lost_checkpoints = checkpoints::findings(&path, &catalog.topics)?;
        let (scan, strays) = directory.scan(&catalog)?;
        let mut control = Control { directory, catalog, topics: Vec::new(), shards: Vec::new(), rotation: 0, handle };
        let devices = Devices::new(shards, FlushPolicy::default());
        for index in 0..shards {
            control.shards.push(ShardThread::spawn(ShardSetup {
                index: index as u16,
                dir: ShardDir { path: path.clone(), incarnation: scan.incarnation },
                devices: devices.clone(),
                disk: control.directory.disk(rings.pop()),
                options: options.clone(),
                control: control.handle.clone(),
            })?);
        }

        // Only a shard count that has worked is stored.
        if is_new {
            control.directory.store_catalog(&control.catalog)?;
        }
        if options.access == Access::ReadWrite {
            control.resume_deletions();
        }
        let mut findings = control.open_logs(&Inventory::new(scan))?;
        findings.extend(strays);
        findings.extend(lost_checkpoints);
        findings.iter().for_each(|finding| tracing::warn!("{finding}"));
        Ok((control, findings))
    }

    fn run(mut self, commands: Receiver<Command>) {
        while let Some(command) = self.next_command(&commands) {
            match command {
                Command::OpenTopic { name, partitions, reply } => reply.send(self.open_topic(name, partitions)),
                Command::DeleteTopic { name, reply } => reply.send(self.delete_topic(&name)),
                Command::ListTopics(reply) => reply.send(Ok(self.topics.clone())),
                Command::Retention { topic, reply } => {
                    reply.send(self.position(&topic).map(|index| self.catalog.topics[index].retention));
                }
                Command::SetRetention { topic, retention, reply } => reply.send(self.set_retention(&topic, retention)),
                Command::StartMoved => self.directory.expect_release(),
                Command::Close(reply) => {
                    let stopped = self.stop_shards();
                    self.directory.restore_reserve();
                    // The caller may reopen the directory as soon as it has the reply.
                    drop(self);
                    return reply.send(stopped);
                }
            }
        }
    }

    fn next_command(&self, commands: &Receiver<Command>) -> Option<Command> {
        while self.directory.poll_reserve() {
            if let Ok(command) = commands.recv_timeout(RESERVE_RETRY) {
                return Some(command);
            }
        }
        commands.recv().ok()
    }

    fn open_topic(&mut self, name: String, partitions: usize) -> Result<Topic> {
        let known = self.catalog.topics.iter().position(|topic| topic.name == name);
        let index = known.unwrap_or(self.catalog.topics.len());
        if known.is_none() {
            if self.catalog.deleted.iter().any(|topic| topic.name == name) {
                return Err(Error::DeletionIncomplete { topic: name, reason: "their removal has failed".to_owned() });
            }
            self.directory.check_unused(&name, partitions)?;
            let id = self.directory.new_topic_id();
            let entry = TopicEntry { name: name.clone(), id, partitions, retention: Retention::default() };
            self.update_catalog(|catalog| catalog.topics.push(entry))?;
            self.open_logs(&Inventory::default())?;
        }

        let stored = self.catalog.topics[index].partitions;
        if stored != partitions {
            return Err(Error::PartitionCountMismatch { topic: name, stored, requested: partitions });
        }
        // There is no handle if one of the topic's shards had panicked.
        self.topics.get(index).cloned().ok_or(Error::Closed)
    }

    /// The catalog commits the deletion, and remembers it until the files are gone.
    fn delete_topic(&mut self, name: &str) -> Result<bool> {
        let Some(index) = self.topics.iter().position(|topic| topic.name() == name) else { return Ok(false) };
        let entry = self.catalog.topics[index].clone();
        self.update_catalog(|catalog| catalog.deleted.push(catalog.topics.remove(index)))?;

        let topic = self.topics.remove(index);
        let delete =
            |partition: &Partition| partition.shard.send(|reply| Request::Delete { log: partition.log, reply });
        let deletions: Vec<_> = topic.partitions.iter().map(delete).collect::<Result<_>>()?;
        let are_gone: Vec<_> = deletions.into_iter().map(Wait::wait).collect::<Result<_>>()?;

        let incomplete = |reason| Error::DeletionIncomplete { topic: name.to_owned(), reason };
        if are_gone.contains(&false) {
            return Err(incomplete("a directory cannot be renamed, or the journal has failed".to_owned()));
        }
        self.finish_deletion(&entry).map(|()| true).map_err(|error| incomplete(error.to_string()))
    }

    /// Finishes the deletions that a crash or an error has interrupted. The other topics are usable even if that fails.
    fn resume_deletions(&mut self) {
        for topic in self.catalog.deleted.clone() {
            if let Err(error) = self.finish_deletion(&topic) {
                tracing::warn!("files of the deleted topic {} remain until the next open: {error}", topic.name);
            }
        }
    }

    /// No shard may have the topic's logs, and no journal their creation.
    fn finish_deletion(&mut self, topic: &TopicEntry) -> Result<()> {
        self.directory.remove_partitions(topic)?;
        self.update_catalog(|catalog| catalog.deleted.retain(|deleted| deleted.id != topic.id))
    }

    /// The topic's position in the catalog.
    fn position(&self, topic: &Topic) -> Result<usize> {
        let position = self.catalog.topics.iter().position(|entry| entry.id == topic.id);
        position.ok_or_else(|| Error::TopicDeleted { topic: topic.name().to_owned() })
    }

    fn set_retention(&mut self, topic: &Topic, retention: Retention) -> Result<()> {
        let index = self.position(topic)?;
        self.update_catalog(|catalog| catalog.topics[index].retention = retention)?;
        for ShardThread { handle, .. } in &self.shards {
            let partitions = topic.partitions.iter().filter(|partition| Arc::ptr_eq(&partition.shard, handle));
            let logs = partitions.map(|partition| partition.log).collect();
            handle.send(|reply| Request::SetRetention { logs, retention, reply })?.wait()?;
        }
        Ok(())
    }

    /// A change takes effect only once it is durable.
    fn update_catalog(&mut self, change: impl FnOnce(&mut Catalog)) -> Result<()> {
        let mut catalog = self.catalog.clone();
        change(&mut catalog);
        self.directory.store_catalog(&catalog)?;
        self.catalog = catalog;
        Ok(())
    }

    /// Has the shards open the logs of all topics that have no handle yet, in parallel.
    fn open_logs(&mut self, inventory: &Inventory) -> Result<Vec<Finding>> {
        let unopened = &self.catalog.topics[self.topics.len()..];
        let mut opening = Vec::new();
        for topic in unopened {
            for index in 0..topic.partitions {
                let shard = Arc::clone(&self.shards[self.rotation % self.shards.len()].handle);
                let mut spec = Box::new(inventory.spec(&self.directory.path, topic, index as i32)?);
                if self.directory.is_read_only() {
                    spec.retention = Retention::default();
                }
                opening.push((Arc::from(spec.name()), shard.send(|reply| Request::Open { spec, reply })?, shard));
                self.rotation += 1;
            }
        }

        let (mut opening, mut findings) = (opening.into_iter(), Vec::new());
        for topic in unopened {
            let mut partitions = Vec::new();
            for (index, (name, opened, shard)) in opening.by_ref().take(topic.partitions).enumerate() {
                let (log, found) = opened.wait()?;
                partitions.push(Partition { name, index, log, shard });
                findings.extend(found);
            }
            let (name, partitions) = (Arc::from(&*topic.name), Arc::from(partitions));
            self.topics.push(Topic { name, id: topic.id, partitions, control: self.handle.clone() });
        }
        Ok(findings)
    }

    fn stop_shards(&mut self) -> Result<()> {
        self.shards.iter().for_each(ShardThread::stop);
        let results: Vec<_> = self.shards.drain(..).map(ShardThread::join).collect();
        results.into_iter().collect()
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        // No shard may outlive the lock. Shards are left only if opening failed, and that error is the one to report.
        let _ = self.stop_shards();
    }
}
