//! Nodes on a virtual network and clock. Every message is encoded and decoded. Scripted tests and the simulation both
//! use it.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{Reader, Uuid};

use super::truth::Truth;
use super::*;

/// A request that a node has sent, whether it arrived or not.
pub(crate) struct Sent {
    pub(crate) from: i32,
    pub(crate) to: i32,
    pub(crate) id: RequestId,
    pub(crate) request: Request<'static>,
    /// Identifies the sender's process by its seed, which differs for each start.
    incarnation: u64,
}

/// The numbers are indexes into `sent`.
enum Event {
    Request(usize, Vec<u8>),
    Response(usize, Result<Vec<u8>, Failure>),
    Disk { id: i32, incarnation: u64 },
}

pub(crate) struct Cluster {
    pub(crate) now: Now,
    pub(crate) random: Random,
    pub(crate) nodes: BTreeMap<i32, Node>,
    pub(crate) down: BTreeMap<i32, (Config, Files)>,
    /// The blocked links, as (from, to). Nothing arrives over them.
    pub(crate) cuts: BTreeSet<(i32, i32)>,
    /// The operations that never complete on each node's disk.
    pub(crate) stalls: BTreeMap<i32, fn(&DiskOp) -> bool>,
    pub(crate) loss_percent: u64,
    pub(crate) delay_ms_max: u64,
    pub(crate) disk_ms_max: u64,
    /// The exact duration of each flush on a node.
    pub(crate) flush_ms: BTreeMap<i32, u64>,
    pub(crate) version: fn(ApiKey) -> i16,
    pub(crate) sent: Vec<Sent>,
    /// The responses to the test's own requests.
    pub(crate) replies: BTreeMap<ReplyTo, Reply>,
    /// Requests without a response yet: the receiver, and the index into `sent` unless the test sent the request.
    pub(crate) pending_requests: BTreeMap<ReplyTo, (i32, Option<usize>)>,
    pub(crate) truth: Truth,
    pub(crate) reached: BTreeSet<&'static str>,
    events: BTreeMap<(u64, u64), Event>,
    serial: u64,
}

impl Cluster {
    /// Voters from id 1, followed by observers. No node is running yet.
    pub(crate) fn formatted(kraft_version: i16, voter_count: i32, observer_count: i32) -> Self {
        let voter = |id| match kraft_version {
            0 => Voter {
                key: ReplicaKey { id, directory_id: Uuid::ZERO },
                endpoints: endpoints(id),
                kraft_versions: 0..=0,
            },
            _ => Voter { key: key(id), endpoints: endpoints(id), kraft_versions: KRAFT_VERSIONS },
        };
        let voters = VoterSet::new((1..=voter_count).map(voter).collect()).unwrap();
        let ids = 1..=voter_count + observer_count;
        let node = |id| {
            let bootstrap_servers = ids.clone().map(|id| Address { host: "node".into(), port: id as u16 }).collect();
            let static_voters = if kraft_version == 0 { voters.clone() } else { VoterSet::default() };
            let files =
                if kraft_version == 1 && id <= voter_count { Files::formatted(&voters) } else { Files::default() };
            (id, (Config { bootstrap_servers, static_voters, ..config(id) }, files))
        };
        Cluster {
            now: Now { mono_ms: 0, wall_ms: 1_700_000_000_000 },
            random: Random(1),
            nodes: BTreeMap::new(),
            down: ids.clone().map(node).collect(),
            cuts: BTreeSet::new(),
            stalls: BTreeMap::new(),
            loss_percent: 0,
            delay_ms_max: 1,
            disk_ms_max: 1,
            flush_ms: BTreeMap::new(),
            version: |key| versions_of(key).max,
            sent: Vec::new(),
            replies: BTreeMap::new(),
            pending_requests: BTreeMap::new(),
            truth: Truth::default(),
            reached: BTreeSet::new(),
            events: BTreeMap::new(),
            serial: 0,
        }
    }

    /// With `kraft.version` 1, running, and led by node 1 in epoch 1.
    pub(crate) fn new(voter_count: i32, observer_count: i32) -> Self {
        Self::formatted(1, voter_count, observer_count).led_by_first()
    }

    pub(crate) fn led_by_first(mut self) -> Self {
        self.start(1);
        self.until(|it| it[1].quorum.state() != State::Unattached);
        self.heal();
        self.settle();
        assert_eq!(self[1].quorum.leader(), LeaderAndEpoch { leader_id: Some(1), epoch: 1 });
        self
    }

    pub(crate) fn leader(&self) -> Option<i32> {
        self.nodes
            .values()
            .filter(|node| node.leads())
            .max_by_key(|node| node.quorum.leader().epoch)
            .map(|node| node.config.local.id)
    }

    pub(crate) fn voter_ids(&self, id: i32) -> Vec<i32> {
        self[id].quorum.voters().iter().map(|voter| voter.key.id).collect()
    }

    pub(crate) fn start(&mut self, id: i32) {
        let (config, files) = self.down.remove(&id).unwrap();
        let seed = self.random.below(1 << 30) << 32 | self.next_serial();
        self.nodes.insert(id, Node::start(self.now, Config { seed, ..config }, files));
        self.on(id, |_, _| {});
    }

    /// Kills the process. Its files stay as they are, flushed or not.
    pub(crate) fn kill(&mut self, id: i32) -> &mut (Config, Files) {
        let node = self.nodes.remove(&id).unwrap();
        assert_eq!(node.alarms, []);
        self.stalls.remove(&id);
        self.pending_requests.retain(|_, (receiver, _)| *receiver != id);
        self.down.entry(id).or_insert((node.config, node.files))
    }

    pub(crate) fn crash(&mut self, id: i32) {
        self.kill(id).1.cut_power(0);
    }

    /// Stops the node, and gives it an empty disk with a new directory id.
    pub(crate) fn wipe(&mut self, id: i32) -> &mut Config {
        let directory_id = Uuid((1000 + u128::from(self.next_serial())).to_be_bytes());
        let (config, files) = self.kill(id);
        (config.local.directory_id, *files) = (directory_id, Files::default());
        config
    }

    pub(crate) fn isolate(&mut self, id: i32) {
        self.cuts.extend(self.nodes.keys().chain(self.down.keys()).flat_map(|other| [(id, *other), (*other, id)]));
    }

    /// Ends every fault and starts every node.
    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
        self.stalls.clear();
        (self.loss_percent, self.delay_ms_max, self.disk_ms_max) = (0, 1, 1);
        while let Some(&id) = self.down.keys().next() {
            self.start(id);
        }
    }

    /// Appends values that no other batch has.
    pub(crate) fn append(&mut self, id: i32) -> Result<i64, AppendError> {
        let values = vec![self.next_serial().to_be_bytes().to_vec(); 1 + self.random.below(2) as usize];
        self.on(id, |node, now| node.append(now, &values))
    }

    /// Delivers a request to a node without waiting. The response arrives in `replies`.
    pub(crate) fn submit(&mut self, id: i32, request: &Request<'_>) -> ReplyTo {
        self.deliver(id, request, None)
    }

    pub(crate) fn round_trip(&mut self, id: i32, request: &Request<'_>) -> Reply {
        let reply_to = self.submit(id, request);
        self.until(|it| it.replies.contains_key(&reply_to));
        self.replies.remove(&reply_to).unwrap()
    }

    /// Runs until one node sends another a request of this API.
    pub(crate) fn next_request(&mut self, from: i32, to: i32, key: ApiKey) -> RequestId {
        let seen = self.sent.len();
        let find = |it: &Self| {
            it.sent[seen..].iter().find(|it| (it.from, it.to, it.request.key()) == (from, to, key)).map(|it| it.id)
        };
        self.until(|it| find(it).is_some());
        find(self).unwrap()
    }

    pub(crate) fn respond(&mut self, id: i32, request: RequestId, response: Response<'_>) {
        self.on(id, |node, now| node.quorum.handle_response(now, request, Ok(response)));
    }

    pub(crate) fn run(&mut self, ms: u64) {
        let end_ms = self.now.mono_ms + ms;
        while self.step(end_ms) {}
    }

    /// Runs until the condition holds, and returns the elapsed milliseconds. Fails after a minute.
    #[track_caller]
    pub(crate) fn until(&mut self, holds: impl Fn(&Self) -> bool) -> u64 {
        let start_ms = self.now.mono_ms;
        while !holds(self) {
            assert!(self.step(start_ms + 60_000), "no progress:\n{}", self.summary());
        }
        self.now.mono_ms - start_ms
    }

    /// Runs until all running nodes follow one leader and have committed its whole log. Returns that leader.
    #[track_caller]
    pub(crate) fn settle(&mut self) -> i32 {
        self.until(|it| {
            let Some(leader) = it.leader().map(|id| &it[id].quorum) else { return false };
            it.nodes
                .values()
                .all(|node| node.committed == leader.log_end().offset && node.quorum.leader() == leader.leader())
        });
        self.leader().unwrap()
    }

    /// Applies `act` to a node, then executes all of the node's effects.
    pub(crate) fn on<T>(&mut self, id: i32, act: impl FnOnce(&mut Node, Now) -> T) -> T {
        let result = act(self.nodes.get_mut(&id).unwrap(), self.now);
        loop {
            let node = self.nodes.get_mut(&id).unwrap();
            let (committed, incarnation) = (node.committed, node.config.seed);
            match node.poll(self.now) {
                None => break self.truth.check_leader(node),
                Some(Effect::Committed(_)) => self.truth.check_committed(node, committed),
                Some(Effect::LoadSnapshot(snapshot)) => self.truth.check_snapshot(node, snapshot),
                Some(Effect::Send { id: request_id, to, request }) => {
                    self.send(Sent { from: id, to: to.port.into(), id: request_id, request, incarnation })
                }
                Some(Effect::Reply(to, reply)) => self.reply(to, reply),
                Some(Effect::Disk(op)) => {
                    self.reached.extend(match op {
                        DiskOp::Truncate(_) => Some("a log was cut"),
                        DiskOp::FinishSnapshot(_) => Some("a snapshot was fetched"),
                        _ => None,
                    });
                    let flushes = match op {
                        DiskOp::SaveState(_) => 2,
                        DiskOp::Flush => 1,
                        _ => 0,
                    };
                    if let Some(&ms) = self.flush_ms.get(&id) {
                        let at = (self.now.mono_ms + flushes * ms, self.next_serial());
                        self.events.insert(at, Event::Disk { id, incarnation });
                    } else {
                        self.schedule(self.disk_ms_max, Event::Disk { id, incarnation });
                    }
                }
                Some(Effect::Leader(_) | Effect::Alarm(_) | Effect::Stopped) => {}
            }
        }
        result
    }

    /// Runs the next timer or event, unless it is after `end_ms`.
    fn step(&mut self, end_ms: u64) -> bool {
        let timer = self.nodes.iter().filter_map(|(id, node)| Some((node.quorum.deadline_ms()?, *id))).min();
        let event_ms = self.events.first_key_value().map_or(u64::MAX, |((ms, _), _)| *ms);
        let next_ms = timer.map_or(end_ms, |(ms, _)| ms).min(event_ms).min(end_ms);
        self.now = Now { mono_ms: next_ms, wall_ms: self.now.wall_ms + (next_ms - self.now.mono_ms) as i64 };
        match timer {
            Some((ms, id)) if ms == next_ms => self.on(id, |node, now| node.quorum.handle_timeout(now)),
            _ if event_ms == next_ms => {
                let (_, event) = self.events.pop_first().unwrap();
                self.handle_event(event);
            }
            _ => return false,
        }
        true
    }

    fn handle_event(&mut self, event: Event) {
        let is_running = |id, incarnation| self.nodes.get(&id).is_some_and(|node| node.config.seed == incarnation);
        match event {
            Event::Disk { id, incarnation } if !is_running(id, incarnation) => {}
            Event::Disk { id, .. }
                if self.stalls.get(&id).is_some_and(|stalls| stalls(self[id].op.as_ref().unwrap())) =>
            {
                self.schedule(50, event)
            }
            Event::Disk { id, .. } => self.on(id, Node::finish_op),
            Event::Request(index, bytes) => {
                let (from, to, key) = (self.sent[index].from, self.sent[index].to, self.sent[index].request.key());
                if self.is_lost(from, to) {
                    return;
                }
                if !self.nodes.contains_key(&to) {
                    return self.schedule(self.delay_ms_max, Event::Response(index, Err(Failure::Unreachable)));
                }
                self.deliver(
                    to,
                    &Request::decode(&mut Reader::new(&bytes), key, (self.version)(key)).unwrap(),
                    Some(index),
                );
            }
            Event::Response(index, bytes) => {
                let Sent { from, to, id, incarnation, ref request } = self.sent[index];
                let (key, version) = (request.key(), (self.version)(request.key()));
                if is_running(from, incarnation) && !self.is_lost(to, from) {
                    let response =
                        bytes.as_ref().map(|it| Response::decode(&mut Reader::new(it), key, version).unwrap());
                    self.on(from, |node, now| node.quorum.handle_response(now, id, response.map_err(|it| *it)));
                }
            }
        }
    }

    fn send(&mut self, sent: Sent) {
        let event = match encoded(|w| sent.request.clone().encode(w, (self.version)(sent.request.key()))) {
            Some(bytes) => Event::Request(self.sent.len(), bytes),
            None => Event::Response(self.sent.len(), Err(Failure::UnsupportedVersion)),
        };
        self.sent.push(sent);
        self.schedule(self.delay_ms_max, event);
    }

    fn deliver(&mut self, id: i32, request: &Request<'_>, index: Option<usize>) -> ReplyTo {
        let reply_to = ReplyTo(self.next_serial());
        self.pending_requests.insert(reply_to, (id, index));
        self.on(id, |node, now| node.quorum.handle_request(now, reply_to, LISTENER, request));
        reply_to
    }

    fn reply(&mut self, to: ReplyTo, reply: Reply) {
        let (_, Some(index)) = self.pending_requests.remove(&to).expect("one response per request") else {
            return drop(self.replies.insert(to, reply));
        };
        let bytes = encoded(|w| reply.encode(w, (self.version)(self.sent[index].request.key()))).unwrap();
        self.schedule(self.delay_ms_max, Event::Response(index, Ok(bytes)));
    }

    fn is_lost(&mut self, from: i32, to: i32) -> bool {
        self.cuts.contains(&(from, to)) || self.random.below(100) < self.loss_percent
    }

    /// Most delays are short; one in eight takes up to `ms_max`.
    fn schedule(&mut self, ms_max: u64, event: Event) {
        let ms_max = if self.random.below(8) == 0 { ms_max } else { ms_max.min(30) };
        let at = (self.now.mono_ms + 1 + self.random.below(ms_max), self.next_serial());
        self.events.insert(at, event);
    }

    pub(crate) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn summary(&self) -> String {
        let line = |(id, Node { quorum, committed, alarms, config, .. }): (&i32, &Node)| {
            let votes = quorum.voters().contains(config.local);
            let facts = (quorum.state(), quorum.leader(), quorum.log_end());
            format!(
                "{id}: {facts:?}, committed {committed}, voters {:?} (itself: {votes}), {alarms:?}\n",
                self.voter_ids(*id)
            )
        };
        self.nodes.iter().map(line).collect()
    }
}

impl std::ops::Index<i32> for Cluster {
    type Output = Node;

    fn index(&self, id: i32) -> &Node {
        &self.nodes[&id]
    }
}
