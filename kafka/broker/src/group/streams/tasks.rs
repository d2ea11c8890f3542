//! Tasks, the unit of assignment: one partition number of one subtopology.

use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Task {
    pub(crate) subtopology: Arc<str>,
    pub(crate) partition: i32,
}

/// What a member does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It processes the input.
    Active,
    /// It replicates the state.
    Standby,
    /// It restores the state in order to take over. Requests and records have this role, but as in Kafka 4.4 it is
    /// never assigned.
    Warmup,
}

impl Role {
    /// In the order of the three lists in every message.
    pub(crate) const ALL: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];
}

/// A member's tasks. Being a map, it cannot hold a task in two roles.
pub(crate) type Tasks = BTreeMap<Task, Role>;

/// Reads the three lists of a message. A task that is in several has its first role.
pub(crate) fn from_lists<T>(lists: [&[T]; 3], parts: impl Fn(&T) -> (&str, &[i32])) -> Tasks {
    let mut tasks = Tasks::new();
    for (list, role) in lists.into_iter().zip(Role::ALL) {
        for (subtopology, partitions) in list.iter().map(&parts) {
            let subtopology: Arc<str> = subtopology.into();
            for &partition in partitions {
                tasks.entry(Task { subtopology: subtopology.clone(), partition }).or_insert(role);
            }
        }
    }
    tasks
}

/// Builds the three lists of a message, each with one entry per subtopology.
pub(crate) fn to_lists<'a, T>(tasks: &'a Tasks, entry: impl Fn(&'a str, Vec<i32>) -> T) -> [Vec<T>; 3] {
    Role::ALL.map(|role| {
        let of_role: Vec<&Task> = tasks.iter().filter(|(_, it)| **it == role).map(|(task, _)| task).collect();
        let runs = of_role.chunk_by(|a, b| a.subtopology == b.subtopology);
        runs.map(|run| entry(&run[0].subtopology, run.iter().map(|task| task.partition).collect())).collect()
    })
}
