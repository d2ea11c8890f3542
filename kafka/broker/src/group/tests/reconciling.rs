//! A seeded model of a consumer group. Members join, leave and time out, topics grow, the disk stalls and fails, and
//! the broker crashes. No partition ever has two live owners, and once the faults end every partition has one.

use super::consumers::{Beat, Client, SESSION, check_disjoint, partition_record};
use super::model::Rng;
use super::*;

const STEPS: usize = 250;
const ALL_TOPICS: [&[&str]; 3] = [&["t"], &["t", "u"], &["u"]];

/// A client, the send time of its last acknowledged heartbeat, and its heartbeat in flight with that one's send time.
type ClientState = (Client, u64, Option<(RequestTicket, u64)>);

struct Model {
    scene: Scene,
    rng: Rng,
    clients: Vec<ClientState>,
    next: u32,
    partitions: [i32; 2],
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut scene = Scene::with_topics(&[("t", 3), ("u", 2)]);
        let mut rng = Rng::of(seed);
        scene.set_assignment_interval(rng.below(2) * 1_000);
        Model { scene, rng, clients: Vec::new(), next: 0, partitions: [3, 2] }
    }

    fn step(&mut self) {
        match self.rng.below(100) {
            0..8 if self.clients.len() < 6 => self.add_client(),
            8..12 => self.remove_client(),
            12..14 => self.crash(),
            14..17 => self.scene.disk(Disk::Stalled),
            17..25 => self.scene.disk(Disk::Fine),
            25..27 => self.scene.disk(Disk::Failing(ErrorCode::KafkaStorageError)),
            27..29 if self.partitions[0] < 8 => self.grow(),
            29..31 => self.scene.wait(self.rng.below(SESSION)),
            31..45 => self.scene.wait(self.rng.below(1_500)),
            _ => self.beat(),
        }
        self.read_replies();
        let now = self.scene.now.mono_ms;

        // A client whose session has passed without a response stops consuming by itself.
        self.clients.retain(|(_, acked_ms, _)| acked_ms + SESSION > now);
        check_disjoint(self.clients.iter().map(|(client, _, _)| client));
    }

    fn add_client(&mut self) {
        let mut client = Client::new(&format!("m{}", self.next));

        // A member that is fenced for not revoking in time keeps consuming until it finds out. The model avoids that
        // case.
        client.rebalance_ms = 10 * REBALANCE_MS;
        client.names = ALL_TOPICS[self.rng.below(3) as usize];
        self.next += 1;
        self.clients.push((client, self.scene.now.mono_ms, None));
    }

    fn remove_client(&mut self) {
        if self.clients.is_empty() {
            return;
        }
        let (client, ..) = self.clients.swap_remove(self.rng.below(self.clients.len() as u64) as usize);

        // Otherwise it disappears without leaving.
        if self.rng.below(2) == 0 {
            self.scene.beat(Beat::at(&client.id, -1));
        }
    }

    fn crash(&mut self) {
        self.scene.waiting.clear();
        self.scene.restart();
        self.scene.disk = Disk::Fine;
        for (client, _, ticket) in &mut self.clients {
            client.missed |= ticket.take().is_some();
        }
    }

    fn grow(&mut self) {
        let record = partition_record("t", self.partitions[0]);
        self.partitions[0] += 1;
        self.scene.change_topics(&[record]);
    }

    fn beat(&mut self) {
        if self.clients.is_empty() {
            return;
        }
        let at = self.rng.below(self.clients.len() as u64) as usize;
        if self.clients[at].2.is_none() {
            let ticket = self.scene.beat(self.clients[at].0.beat());
            self.clients[at].2 = Some((ticket, self.scene.now.mono_ms));
        }
    }

    /// Applies the responses that have arrived.
    fn read_replies(&mut self) {
        for (client, acked_ms, ticket) in &mut self.clients {
            let Some((pending, sent)) = ticket.filter(|(pending, _)| !self.scene.is_waiting(*pending)) else {
                continue;
            };
            *ticket = None;
            match self.scene.beat_reply(pending) {
                Ok(reply) => {
                    client.apply(&reply);
                    *acked_ms = sent;
                }
                // It abandons all its partitions, and rejoins under a new id.
                Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound) => {
                    client.epoch = 0;
                    client.owned = Default::default();
                    client.id = format!("{}+", client.id);
                    *acked_ms = sent;
                }
                Err(ErrorCode::NotCoordinator) => client.missed = true,
                Err(other) => panic!("{} got {other:?}", client.id),
            }
        }
    }

    /// Ends the faults, and sends heartbeats until the group converges. Every subscribed partition must then have an
    /// owner.
    fn end(&mut self) {
        self.scene.disk(Disk::Fine);
        for _ in 0..60 {
            self.scene.wait(1_000);
            for at in 0..self.clients.len() {
                if self.clients[at].2.is_none() {
                    let ticket = self.scene.beat(self.clients[at].0.beat());
                    self.clients[at].2 = Some((ticket, self.scene.now.mono_ms));
                }
                self.read_replies();
                check_disjoint(self.clients.iter().map(|(client, _, _)| client));
            }
        }
        let reads = |name: &str| self.clients.iter().any(|(client, ..)| client.names.contains(&name));
        let wanted = [("t", self.partitions[0]), ("u", self.partitions[1])];
        let wanted: i32 = wanted.iter().filter(|(name, _)| reads(name)).map(|(_, count)| count).sum();
        let owned: usize = self.clients.iter().map(|(client, ..)| client.count()).sum();
        assert_eq!(owned, wanted as usize, "partitions without an owner");
        if !self.clients.is_empty() {
            assert_eq!(self.scene.consumer_state(), "Stable");
        }
    }
}

fn run(seed: u64) {
    let mut model = Model::new(seed);
    (0..STEPS).for_each(|_| model.step());
    model.end();
}

#[test]
fn no_partition_has_two_owners_and_all_are_eventually_assigned() {
    for seed in 0..150 {
        let outcome = std::panic::catch_unwind(|| run(seed));
        assert!(outcome.is_ok(), "seed {seed}");
    }
}

/// Each planted bug of consumer groups is caught by the model, or by the test of the behavior that it breaks.
#[cfg(planted)]
#[test]
fn planted_bugs_are_caught() {
    let model = || (0..150).for_each(run);
    let epochs = super::consumer_heartbeats::epochs_are_fenced;
    let commits = super::consumer_heartbeats::commits_need_the_epoch_in_which_the_partition_was_assigned;
    let waits = super::holding::held_heartbeats_report_a_rebalance_when_it_begins;
    let checks: [(&'static str, &dyn Fn()); 6] = [
        ("broker: treat a partition as revoked before its owner confirms", &model),
        ("broker: assign a partition that another member holds", &model),
        ("broker: forget assignments at startup", &model),
        ("broker: accept a stale member epoch", &epochs),
        ("broker: accept a commit of a former owner", &commits),
        ("broker: never complete a held heartbeat", &waits),
    ];
    for (bug, check) in checks {
        marks::plant(Some(bug));
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(check));
        marks::plant(None);
        assert!(outcome.is_err(), "{bug} was not caught");
    }
}
