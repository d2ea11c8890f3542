//! The control thread. It owns the directory, the catalog and the shards' lifetimes, and runs one command at a time. No record passes it.

use super::catalog::{Catalog, TopicEntry};
use super::directory::Directory;
use super::limits::{DEFAULT_SHARDS_MAX, RESERVE_RETRY};
use super::recovery::Inventory;
use super::reply::{self, Pending, Reply};
use super::shard::{Request, ShardSetup, ShardThread};
use super::{Builder, Error, Partition, Result, Retention, Topic, Wait, threads};
use crate::log::{CommitPolicy, Devices, ShardDir};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};

/// `topic` is a position in the catalog. A shard sends `StartMoved` when retention begins to delete segments.
pub(super) enum Command {
    OpenTopic { name: String, partitions: usize, reply: Reply<Topic> },
    ListTopics(Reply<Vec<Topic>>),
    Retention { topic: usize, reply: Reply<Retention> },
    SetRetention { topic: usize, retention: Retention, reply: Reply<()> },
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

pub(super) fn spawn(path: PathBuf, options: Builder, opened: Reply<()>) -> io::Result<(ControlHandle, JoinHandle<()>)> {
    let (sender, commands) = mpsc::channel();
    let handle = ControlHandle(sender.clone());
    let thread = threads::spawn("control", move || match Control::open(&path, &options, handle) {
        Ok(control) => {
            opened.send(Ok(()));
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
    handle: ControlHandle,
}

impl Control {
    fn open(path: &Path, options: &Builder, handle: ControlHandle) -> Result<Control> {
        let directory = Directory::open(path)?;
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
        let scan = directory.scan()?;

        let is_new = stored.is_none();
        let catalog = stored.unwrap_or(Catalog { shards, topics: Vec::new() });
        let mut control = Control { directory, catalog, topics: Vec::new(), shards: Vec::new(), handle };
        let devices = Devices::new(shards, CommitPolicy::default());
        for index in 0..shards {
            control.shards.push(ShardThread::spawn(ShardSetup {
                index: index as u16,
                dir: ShardDir { path: path.clone(), incarnation: scan.incarnation },
                devices: devices.clone(),
                running: Arc::clone(&control.directory.running),
                ring: rings.pop(),
                options: options.clone(),
                control: control.handle.clone(),
            })?);
        }

        // Only a shard count that has worked is stored.
        if is_new {
            control.directory.store_catalog(&control.catalog)?;
        }
        control.open_logs(&Inventory::new(scan))?;
        Ok(control)
    }

    fn run(mut self, commands: Receiver<Command>) {
        while let Some(command) = self.next_command(&commands) {
            match command {
                Command::OpenTopic { name, partitions, reply } => reply.send(self.open_topic(name, partitions)),
                Command::ListTopics(reply) => reply.send(Ok(self.topics.clone())),
                Command::Retention { topic, reply } => reply.send(Ok(self.catalog.topics[topic].retention)),
                Command::SetRetention { topic, retention, reply } => reply.send(self.set_retention(topic, retention)),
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

    fn set_retention(&mut self, topic: usize, retention: Retention) -> Result<()> {
        self.update_catalog(|catalog| catalog.topics[topic].retention = retention)?;
        for ShardThread { handle, .. } in &self.shards {
            let partitions =
                self.topics[topic].partitions.iter().filter(|partition| Arc::ptr_eq(&partition.shard, handle));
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
    fn open_logs(&mut self, inventory: &Inventory) -> Result<()> {
        let (open, unopened) = self.catalog.topics.split_at(self.topics.len());

        // The rotation continues across topics, so that topics of one partition are spread too.
        let mut rotation: usize = open.iter().map(|topic| topic.partitions).sum();
        let mut opening = Vec::new();
        for topic in unopened {
            for index in 0..topic.partitions {
                let shard = Arc::clone(&self.shards[rotation % self.shards.len()].handle);
                let spec = Box::new(inventory.spec(&self.directory.path, topic, index as i32)?);
                opening.push((Arc::from(&*spec.name), shard.send(|reply| Request::Open { spec, reply })?, shard));
                rotation += 1;
            }
        }

        let mut opened = opening.into_iter().map(|(name, log, shard)| Ok(Partition { name, log: log.wait()?, shard }));
        for topic in unopened {
            let partitions = opened.by_ref().take(topic.partitions).collect::<Result<_>>()?;
            let (name, index) = (Arc::from(&*topic.name), self.topics.len());
            self.topics.push(Topic { name, index, partitions, control: self.handle.clone() });
        }
        Ok(())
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
