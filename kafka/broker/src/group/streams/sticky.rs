//! The sticky task assignor, a pure function. It guarantees:
//!
//! - Every task is active on one member, and the members' numbers of active tasks differ by at most one.
//! - Within that balance a task stays where it was, or else goes to a member that has its state.
//! - A stateful task has the configured number of standbys, as far as there are processes. No process has a task twice.
//! - A standby moves only to a member that has at least two tasks fewer.

use super::tasks::{Role, Task, Tasks};
use crate::group::limits::STANDBY_BALANCE_PASSES_MAX;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

/// Kafka's name of this assignor.
pub(crate) const NAME: &str = "sticky";

/// A member, as the assignor sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) process: &'a str,
    /// Its previous target.
    pub(crate) before: &'a Tasks,
    /// The state that it has on disk, as sums of changelog offsets.
    pub(crate) offsets: &'a [(Task, i64)],
}

/// The target of each member, in order. `tasks` are sorted and have the number of standbys wanted.
pub(crate) fn assign(members: &[Candidate<'_>], tasks: &[(Task, usize)]) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }

    let mut placements = histories(members, tasks);
    let mut loads = Loads::new(members);
    place_actives(&mut placements, &mut loads);
    place_standbys(&mut placements, &mut loads);
    balance_standbys(&mut placements, &mut loads);

    let mut targets = vec![Tasks::new(); members.len()];
    for placement in placements {
        for (rank, member) in placement.holders.into_iter().enumerate() {
            targets[member].insert(placement.task.clone(), if rank == 0 { Role::Active } else { Role::Standby });
        }
    }
    targets
}

/// Why a member is a good place for a task, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Active,
    Standby,
    /// It reports state on disk up to this offset.
    State(Reverse<i64>),
}

/// One task. Members are indexes.
struct Placement<'a> {
    task: &'a Task,
    standbys: usize,
    /// Sorted.
    claims: Vec<(Claim, usize)>,
    /// The active member, then the standbys.
    holders: Vec<usize>,
}

fn histories<'a>(members: &[Candidate<'_>], tasks: &'a [(Task, usize)]) -> Vec<Placement<'a>> {
    let new = |(task, standbys): &'a (Task, usize)| Placement {
        task,
        standbys: *standbys,
        claims: Vec::new(),
        holders: Vec::new(),
    };
    let mut placements: Vec<Placement<'a>> = tasks.iter().map(new).collect();

    for (index, member) in members.iter().enumerate() {
        let held = member
            .before
            .iter()
            .map(|(task, role)| (task, if *role == Role::Active { Claim::Active } else { Claim::Standby }));
        let stored = member.offsets.iter().map(|(task, offset)| (task, Claim::State(Reverse(*offset))));
        for (task, claim) in held.chain(stored) {
            if let Ok(at) = tasks.binary_search_by(|(other, _)| other.cmp(task)) {
                placements[at].claims.push((claim, index));
            }
        }
    }
    placements.iter_mut().for_each(|placement| placement.claims.sort_unstable());
    placements
}

fn place_actives(placements: &mut [Placement<'_>], loads: &mut Loads) {
    let quota = placements.len() / loads.of_member.len();
    let mut extras = placements.len() % loads.of_member.len();

    // In partition order, a member above its quota sheds tasks of every subtopology instead of one subtopology as a
    // whole.
    placements.sort_unstable_by_key(|it| (it.task.partition, it.task));
    for weakest in [Claim::Active, Claim::Standby, Claim::State(Reverse(i64::MIN))] {
        for placement in placements.iter_mut().filter(|it| it.holders.is_empty()) {
            let load_max = quota + usize::from(extras > 0);
            let eligible = placement
                .claims
                .iter()
                .filter(|(claim, member)| *claim <= weakest && loads.of_member[*member] < load_max);
            if let Some(&(_, member)) = eligible.min_by_key(|(claim, member)| (*claim, loads.of_member[*member])) {
                extras -= usize::from(loads.of_member[member] == quota);
                loads.place(placement, member);
            }
        }
    }

    // In subtopology order, the rest of each subtopology is dealt out over all members.
    placements.sort_unstable_by_key(|it| it.task);
    for placement in placements.iter_mut().filter(|it| it.holders.is_empty()) {
        let Some(member) = loads.least_loaded(&[]) else { unreachable!("there is a member") };
        loads.place(placement, member);
    }
}

fn place_standbys(placements: &mut [Placement<'_>], loads: &mut Loads) {
    for placement in placements.iter_mut() {
        for (_, member) in std::mem::take(&mut placement.claims) {
            if placement.holders.len() <= placement.standbys
                && !loads.is_among(loads.process_of[member], &placement.holders)
            {
                loads.place(placement, member);
            }
        }
    }

    for placement in placements {
        while placement.holders.len() <= placement.standbys
            && let Some(member) = loads.least_loaded(&placement.holders)
        {
            loads.place(placement, member);
        }
    }
}

/// Moves standbys until no move improves the balance. An unchanged group therefore keeps its assignment.
fn balance_standbys(placements: &mut [Placement<'_>], loads: &mut Loads) {
    for _ in 0..STANDBY_BALANCE_PASSES_MAX {
        let mut has_moved = false;
        for Placement { holders, .. } in placements.iter_mut() {
            for rank in 1..holders.len() {
                let from = holders.remove(rank);
                let to = loads.least_loaded(holders).filter(|to| loads.of_member[*to] + 1 < loads.of_member[from]);
                holders.insert(rank, to.unwrap_or(from));
                if let Some(to) = to {
                    loads.change(from, -1);
                    loads.change(to, 1);
                    has_moved = true;
                }
            }
        }
        if !has_moved {
            return;
        }
    }
}

/// Task counts, indexed so that the least loaded member is found in logarithmic time.
struct Loads {
    of_member: Vec<usize>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// Invariant: exactly the [`Process::offer`] of each process.
    offers: BTreeSet<Offer>,
}

#[derive(Default)]
struct Process {
    /// Task count and index of each member.
    members: BTreeSet<(usize, usize)>,
    tasks: usize,
}

/// The least loaded member of a process.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Offer {
    member_tasks: usize,
    process_tasks_per_1000_members: usize,
    member: usize,
}

impl Process {
    fn offer(&self) -> Offer {
        let Some(&(member_tasks, member)) = self.members.first() else { unreachable!("a process has a member") };
        Offer { member_tasks, process_tasks_per_1000_members: self.tasks * 1000 / self.members.len(), member }
    }
}

impl Loads {
    fn new(members: &[Candidate<'_>]) -> Self {
        let mut indexes = HashMap::new();
        let mut processes: Vec<Process> = Vec::new();
        let mut process_of = Vec::new();
        for (member, candidate) in members.iter().enumerate() {
            let process = *indexes.entry(candidate.process).or_insert(processes.len());
            processes.resize_with(indexes.len(), Process::default);
            processes[process].members.insert((0, member));
            process_of.push(process);
        }

        let mut offers = BTreeSet::new();
        offers.extend(processes.iter().map(Process::offer));
        Loads { of_member: vec![0; members.len()], process_of, processes, offers }
    }

    fn is_among(&self, process: usize, holders: &[usize]) -> bool {
        holders.iter().any(|holder| self.process_of[*holder] == process)
    }

    /// The least loaded member outside the processes of `holders`.
    fn least_loaded(&self, holders: &[usize]) -> Option<usize> {
        self.offers.iter().map(|offer| offer.member).find(|member| !self.is_among(self.process_of[*member], holders))
    }

    fn place(&mut self, placement: &mut Placement<'_>, member: usize) {
        placement.holders.push(member);
        self.change(member, 1);
    }

    fn change(&mut self, member: usize, by: isize) {
        let (process, load) = (&mut self.processes[self.process_of[member]], &mut self.of_member[member]);
        self.offers.remove(&process.offer());
        process.members.remove(&(*load, member));

        *load = load.saturating_add_signed(by);
        process.tasks = process.tasks.saturating_add_signed(by);

        process.members.insert((*load, member));
        self.offers.insert(process.offer());
    }
}
