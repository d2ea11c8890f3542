//! Which cells there are, and which may run side by side. A cell is one independent measurement.

use super::clients::{Client, Role, Route};
use super::line::Shrink;
use super::{CLEAN, CONTENDERS, Contender, Failure, Link, PARTITIONS, Shape, deaths, lock, replication};
use crate::measure::Context;
use crate::peers::regions::Replicator;
use crate::streams;
use serde_json::{Value, json};
use std::sync::{Mutex, mpsc};
use std::time::Duration;

/// The groups of cells that are not named after one of the [`CONTENDERS`].
pub const GROUPS: [&str; 4] = ["clients", "mtu", "cpu", "deaths"];

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub struct Cell(Work);

#[derive(Clone, Copy, Debug)]
enum Work {
    Replication(Contender, Case),
    Client(Client),
    Cpu,
    Deaths(&'static str),
}

/// What is measured of replication.
#[derive(Clone, Copy, Debug)]
pub(super) enum Case {
    /// Goodput, and the lag of the quiet partition beside `busy` others.
    Saturated {
        impairment: Impairment,
        busy: usize,
    },
    /// The lag of the busy partitions at half the link's rate.
    HalfLoad(Impairment),
    Mtu(Shrink),
    Outage,
}

/// What the link does to packets in both directions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Impairment {
    loss: f64,
    burst: f64,
    reordered: f64,
}

/// How much of the host a cell needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Demand {
    Whole,
    /// It keeps its link busy.
    Link,
    Little,
}

impl Impairment {
    pub(super) fn loss(loss: f64) -> Impairment {
        Impairment { loss, burst: 1.0, reordered: 0.0 }
    }

    pub(super) fn apply(self, link: &Link) {
        link.set(Shape { loss: self.loss, burst: self.burst, ..CLEAN });
        link.reorder(self.reordered);
    }
}

impl Cell {
    /// The standard cells of a contender, or of one of the [`GROUPS`].
    pub fn group(name: &str) -> Vec<Cell> {
        let mut all = Vec::new();
        match name {
            "clients" => {
                for route in [Route::Gateway, Route::Tls("cubic"), Route::Tls("bbr")] {
                    for role in [Role::Producer, Role::Consumer] {
                        all.extend(
                            [1, 8].map(|partitions| Work::Client(Client { route, role, partitions, shrink: None })),
                        );
                    }
                }
            }
            "mtu" => {
                for shrink in [Shrink::Interfaces, Shrink::Path] {
                    let contenders = CONTENDERS.into_iter().filter(|it| ["quic", "tcp-bbr"].contains(&it.name));
                    all.extend(contenders.map(|it| Work::Replication(it, Case::Mtu(shrink))));
                    let client = |route| Client { route, role: Role::Producer, partitions: 1, shrink: Some(shrink) };
                    all.extend([Route::Gateway, Route::Tls("cubic")].map(client).map(Work::Client));
                }
            }
            "cpu" => all.push(Work::Cpu),
            "deaths" => all.extend(["tcp", "quic"].map(Work::Deaths)),
            _ => {
                for contender in CONTENDERS.into_iter().filter(|it| it.name == name) {
                    all.extend(cases(&contender).into_iter().map(|case| Work::Replication(contender, case)));
                }
            }
        }
        all.into_iter().map(Cell).collect()
    }

    /// A saturated link that loses this share of its packets, `burst` in a row on average.
    pub fn at_loss(contender: Contender, loss: f64, burst: f64) -> Cell {
        Cell(Work::Replication(contender, saturated(Impairment { burst, ..Impairment::loss(loss) })))
    }

    pub(super) fn outage(contender: Contender) -> Cell {
        Cell(Work::Replication(contender, Case::Outage))
    }

    /// The fields that identify its result.
    pub fn key(&self) -> Value {
        let mtu = |name: &str, shrink| json!({ "contender": name, "kind": "mtu", "silent": shrink == Shrink::Path });
        match self.0 {
            Work::Replication(Contender { name, .. }, case) => match case {
                Case::Saturated { impairment: Impairment { loss, burst, reordered }, busy } => {
                    json!({ "contender": name, "kind": "line", "loss": loss, "burst": burst, "reordered": reordered, "busy": busy })
                }
                Case::HalfLoad(impairment) => json!({ "contender": name, "kind": "half", "loss": impairment.loss }),
                Case::Mtu(shrink) => mtu(name, shrink),
                Case::Outage => json!({ "contender": name, "kind": "outage" }),
            },
            Work::Client(Client { route, role, partitions, shrink }) => {
                let name = if let Route::Tls(congestion) = route {
                    format!("java-{congestion}")
                } else {
                    "java-gateway".to_owned()
                };
                match shrink {
                    Some(shrink) => mtu(&name, shrink),
                    None => json!({ "contender": name, "kind": role.name(), "partitions": partitions }),
                }
            }
            Work::Cpu => json!({ "contender": "loopback", "kind": "cpu" }),
            Work::Deaths(transport) => json!({ "contender": transport, "kind": "death" }),
        }
    }

    pub(super) fn measure(&self, time: Duration, context: &Context) -> Result<Vec<Value>, Failure> {
        let mut result = match self.0 {
            Work::Replication(contender, case) => replication::measure(&contender, case, time, context)?,
            Work::Client(client) => client.measure(time, context)?,
            Work::Deaths(transport) => deaths(transport, context)?,
            Work::Cpu => {
                let plan = streams::Plan {
                    warm_up: Duration::from_millis(100),
                    duration: Duration::from_millis(300),
                    io: &context.tools.io,
                    receiver_cpu: context.cpus.broker.first(),
                    sender_cpu: context.cpus.load.first(),
                };
                return streams::compare(&plan, time.as_secs());
            }
        };
        for (field, value) in self.key().as_object().into_iter().flatten() {
            result[field] = value.clone();
        }
        Ok(vec![result])
    }

    fn demand(&self) -> Demand {
        match self.0 {
            Work::Cpu | Work::Replication(Contender { replicator: Replicator::Mirror(_), .. }, _) => Demand::Whole,
            Work::Client(_) | Work::Replication(_, Case::Mtu(_)) => Demand::Little,
            Work::Replication(..) | Work::Deaths(_) => Demand::Link,
        }
    }
}

/// Measures `jobs` cells at a time, or twice as many light ones, and passes on each outcome. A failed cell does not
/// stop the others.
pub fn run(
    cells: &[Cell],
    jobs: usize,
    time: Duration,
    context: &Context,
    mut done: impl FnMut(&Cell, Result<Vec<Value>, Failure>),
) {
    for (demand, threads) in [(Demand::Link, jobs), (Demand::Little, 2 * jobs), (Demand::Whole, 1)] {
        let queue = Mutex::new(cells.iter().filter(|cell| cell.demand() == demand));
        let next = || lock(&queue).next();
        let (sender, outcomes) = mpsc::channel();
        std::thread::scope(|scope| {
            for sender in vec![sender; threads] {
                scope.spawn(move || {
                    while let Some(cell) = next() {
                        let _ = sender.send((cell, cell.measure(time, context)));
                    }
                });
            }
            outcomes.into_iter().for_each(|(cell, outcome)| done(cell, outcome));
        });
    }
}

fn cases(contender: &Contender) -> Vec<Case> {
    let [clean, lossy, very_lossy] = [0.0, 0.02, 0.1].map(Impairment::loss);
    match (contender.replicator, contender.congestion) {
        (Replicator::Mirror(_), _) => vec![saturated(lossy)],
        (_, "cubic") => vec![saturated(clean), saturated(lossy)],
        _ => {
            let mut cases = vec![Case::Outage, Case::HalfLoad(lossy)];
            cases.extend([1_000, 48].map(|busy| Case::Saturated { impairment: clean, busy }));
            cases.extend([clean, lossy, very_lossy, Impairment { reordered: 0.25, ..clean }].map(saturated));
            cases
        }
    }
}

fn saturated(impairment: Impairment) -> Case {
    Case::Saturated { impairment, busy: PARTITIONS - 1 }
}
