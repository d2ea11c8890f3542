//! Registries on an in-memory topic that can lose responses, delay appends, compact and lose its tail.

mod access;
mod ambiguity;
mod api;
mod counting;
mod identity;
mod memory;
mod port;
mod rest;
mod shape;
mod simulation;
mod topic;

use crate::log::{Access, End, Log, Outcome, Take};
use crate::record::Record;
use crate::{ANONYMOUS, Caller, Credentials, Host, Permission, ReadOnly, Registry, Table, lock};
use client::conditional::Leader;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// What happens to an append.
#[derive(Clone, Copy, Debug)]
enum Fault {
    LostRequest,
    LostResponse,
    /// It arrives just before the next append, or at [`World::deliver`].
    Delayed,
    /// The node dies with the request in flight. Its caller gets an error.
    Crash,
    /// Just before it arrives, an unclean election leaves a log of the expected length.
    Election,
}

#[derive(Default)]
struct World {
    /// `None` while there is no topic.
    topic_id: Option<u8>,
    records: BTreeMap<i64, Record>,
    end: i64,
    /// The offsets at which batches start. A log is truncated only there.
    batches: Vec<i64>,
    /// The end at the last compaction, which covers only replicated records.
    compacted: i64,
    access: Access,
    is_down: bool,
    /// The number of requests for the end that fail before a leader is elected.
    leaderless_requests: u32,
    /// It is also the leader epoch.
    losses: i32,
    /// The losses that the nodes' metadata lacks, until they have noticed that it is behind.
    unseen_losses: i32,
    read_only: Option<ReadOnly>,
    faults: Vec<Fault>,
    in_flight: Vec<(i64, Vec<Record>)>,
    table: Arc<Table>,
    memory_bytes_max: Option<usize>,
}

/// The host and the log of every node.
#[derive(Clone, Default)]
struct Cluster(Arc<Mutex<World>>);

impl World {
    fn append(&mut self, expected_end: i64, records: &[Record]) -> Outcome {
        if expected_end != self.end {
            return Outcome::Conflict;
        }
        self.batches.push(self.end);
        for record in records {
            self.records.insert(self.end, record.clone());
            self.end += 1;
        }
        Outcome::Committed
    }

    /// Writes as another registry would.
    fn produce(&mut self, key: &str, value: Option<&str>) {
        self.topic_id.get_or_insert(1);
        self.append(self.end, &[(key.into(), value.map(Vec::from))]);
    }

    fn deliver(&mut self) {
        for (expected_end, records) in std::mem::take(&mut self.in_flight) {
            self.append(expected_end, &records);
        }
    }

    /// Keeps the last record of each key, and no tombstone.
    fn compact(&mut self) {
        let last = BTreeMap::from_iter(self.records.iter().map(|(offset, (key, _))| (key.clone(), *offset)));
        self.records.retain(|offset, (key, value)| last[&*key] == *offset && value.is_some());
        self.compacted = self.end;
    }

    /// Requests in flight die with the old leader.
    fn lose_batches(&mut self, count: usize) {
        for _ in 0..count {
            self.end = self.batches.pop_if(|start| *start >= self.compacted).unwrap_or(self.end);
        }
        let end = self.end;
        self.records.retain(|offset, _| *offset < end);
        self.in_flight.clear();
        self.losses += 1;
    }

    fn texts(&self) -> Vec<(String, Option<String>)> {
        let text = |bytes: &Vec<u8>| String::from_utf8(bytes.clone()).unwrap();
        self.records.values().map(|(key, value)| (text(key), value.as_ref().map(text))).collect()
    }
}

impl Cluster {
    fn world(&self) -> MutexGuard<'_, World> {
        lock(&self.0)
    }

    fn node(&self) -> Registry {
        self.node_with_lease(Duration::ZERO)
    }

    fn node_with_lease(&self, lease: Duration) -> Registry {
        Registry::with_log(Arc::new(self.clone()), Box::new(self.clone()), Duration::ZERO, lease)
    }
}

impl Log for Cluster {
    fn end(&mut self) -> Result<Option<End>, String> {
        let mut world = self.world();
        if world.leaderless_requests > 0 {
            world.leaderless_requests -= 1;
            return Err("no leader yet".to_owned());
        }
        let end = world.topic_id.map(|id| End {
            topic_id: [id; 16],
            leader: Leader { id: 1, epoch: world.losses },
            offset: world.end,
        });
        if world.is_down { Err("no leader".to_owned()) } else { Ok(end) }
    }

    fn read(&mut self, from: i64, take: Take<'_>) -> Result<i64, String> {
        let world = self.world();
        let next = world.batches.iter().copied().find(|start| *start > from + 5).unwrap_or(world.end);
        for (offset, (key, value)) in world.records.range(from..next) {
            take(*offset, key.as_slice(), value.as_deref());
        }
        Ok(next)
    }

    fn create(&mut self) -> Result<(), String> {
        let mut world = self.world();
        (world.topic_id, world.access.is_marked) = (Some(1), true);
        Ok(())
    }

    fn access(&mut self) -> Result<Access, String> {
        Ok(self.world().access.clone())
    }

    fn store_floor(&mut self, floor: &str) -> Result<(), String> {
        self.world().access.floor = Some(floor.to_owned());
        Ok(())
    }

    fn append(&mut self, leader: Leader, expected_end: i64, records: &[Record]) -> Outcome {
        let mut world = self.world();
        world.deliver();
        if world.faults.pop_if(|fault| matches!(fault, Fault::Election)).is_some() {
            world.lose_batches(0);
        }
        if leader.epoch != world.losses {
            return Outcome::Conflict;
        }
        let Some(fault) = world.faults.pop() else { return world.append(expected_end, records) };
        match fault {
            Fault::LostRequest | Fault::Election => {}
            Fault::LostResponse => _ = world.append(expected_end, records),
            Fault::Delayed | Fault::Crash => world.in_flight.push((expected_end, records.to_vec())),
        }
        if matches!(fault, Fault::Crash) {
            Outcome::Refused("crashed".into())
        } else {
            Outcome::Unknown("timed out".into())
        }
    }
}

impl Host for Cluster {
    fn client_settings(&self) -> Result<client::Settings, String> {
        Err("the log is in memory".to_owned())
    }

    /// The `Authorization` header is the principal, unless it is `wrong`.
    fn authenticate(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Caller, String> {
        if credentials.authorization == Some("wrong") {
            return Err("invalid password".to_owned());
        }
        Ok(Caller { principal: credentials.authorization.unwrap_or(ANONYMOUS).to_owned(), peer })
    }

    /// The keys for the header `early` are not loaded.
    fn identify(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Caller, http_server::Rejection> {
        if credentials.authorization == Some("early") {
            return Err(http_server::Rejection::NotLoaded("no keys".to_owned()));
        }
        self.authenticate(credentials, peer).map_err(http_server::Rejection::Invalid)
    }

    /// `admin` may do anything. Any other user may describe and write the topic of the same name.
    fn allows(&self, caller: &Caller, permission: Permission<'_>) -> bool {
        let user = caller.principal.as_str();
        user == "admin"
            || matches!(permission, Permission::DescribeTopic(it) | Permission::WriteTopic(it) if it == user)
    }

    fn cluster_id(&self) -> Option<String> {
        (!self.world().is_down).then(|| "cluster".to_owned())
    }

    fn read_only(&self) -> Option<ReadOnly> {
        self.world().read_only
    }

    fn history(&self) -> Option<String> {
        let world = self.world();
        Some(world.losses - world.unseen_losses).filter(|it| *it > 0).map(|it| it.to_string())
    }

    fn leader_epoch(&self) -> Option<i32> {
        let mut world = self.world();
        let unseen = std::mem::take(&mut world.unseen_losses);
        Some(world.losses - unseen)
    }

    fn memory_bytes_max(&self) -> usize {
        self.world().memory_bytes_max.unwrap_or(usize::MAX)
    }

    fn validates(&self) -> bool {
        true
    }

    fn publish(&self, table: Arc<Table>) {
        self.world().table = table;
    }
}

/// Sends `METHOD PATH`. Returns the body of a success, or of an error.
fn send_as(node: &Registry, user: &str, line: &str, body: &Value) -> Result<Value, Value> {
    let (method, path) = line.split_once(' ').unwrap();
    let caller = Caller { principal: user.to_owned(), peer: [127, 0, 0, 1].into() };
    let (status, text) = node.call(&caller, method, path, Some(&body.to_string()));
    let body: Value = serde_json::from_str(&text).unwrap();
    if status == 200 {
        return Ok(body);
    }
    assert!(body["error_code"].to_string().starts_with(&status.to_string()), "{status} {body}");
    Err(body)
}

fn send(node: &Registry, line: &str, body: &Value) -> Result<Value, Value> {
    send_as(node, "admin", line, body)
}

/// A request, its body, and what is expected of it.
type Row<'a> = (&'a str, Value, Result<Value, u64>);

/// Runs a script. An expected object names only the members that matter, and an expected error is its code.
#[track_caller]
fn check_as(node: &Registry, user: &str, script: &[Row<'_>]) {
    for (index, (line, body, expected)) in script.iter().enumerate() {
        let actual = send_as(node, user, line, body);
        let is_expected = match (&actual, expected) {
            (Ok(actual), Ok(Value::Object(members))) => members.iter().all(|(name, value)| actual[name] == *value),
            (Ok(actual), Ok(expected)) => actual == expected,
            (Err(error), Err(code)) => error["error_code"] == *code,
            _ => false,
        };
        assert!(is_expected, "row {index}, {line}: expected {expected:?}, got {actual:?}");
    }
}

#[track_caller]
fn check(node: &Registry, script: &[Row<'_>]) {
    check_as(node, "admin", script);
}

const NONE: Value = Value::Null;

/// A body with an Avro record that has these `int` fields.
fn record(fields: &[&str]) -> Value {
    let fields = Vec::from_iter(fields.iter().map(|name| format!(r#"{{"name":"{name}","type":"int"}}"#)));
    json!({ "schema": format!(r#"{{"type":"record","name":"R","fields":[{}]}}"#, fields.join(",")) })
}

fn with(mut body: Value, name: &str, value: Value) -> Value {
    body[name] = value;
    body
}

fn id(id: i32) -> Result<Value, u64> {
    Ok(json!({ "id": id }))
}
