//! The guarantees of the sticky assignor, over random histories of members.

use super::*;
use crate::group::limits::STREAMS_TASKS_MAX;
use crate::group::streams::sticky::{self, Candidate};
use crate::group::tests::model::Rng;

fn reassign(threads: &mut [Thread], tasks: &[(Task, usize)]) {
    let candidates = threads.iter().map(|it| Candidate { process: &it.id[..1], before: &it.owned, offsets: &[] });
    let targets = sticky::assign(&candidates.collect::<Vec<_>>(), tasks);
    threads.iter_mut().zip(targets).for_each(|(thread, target)| thread.owned = target);
    check_exclusive(&*threads);
}

fn stateful(count: i32, standbys: usize) -> Vec<(Task, usize)> {
    (0..count).map(|partition| (task(partition), standbys)).collect()
}

fn actives(thread: &Thread) -> BTreeSet<&Task> {
    thread.owned.iter().filter(|(_, role)| **role == Role::Active).map(|(task, _)| task).collect()
}

#[test]
fn any_history_gives_complete_balanced_and_sticky_assignments() {
    for seed in 0..200 {
        let mut rng = Rng::of(seed);
        let mut tasks = Vec::new();
        for subtopology in ["0", "1", "2"] {
            let standbys = rng.below(3) as usize;
            tasks.extend(
                (0..rng.below(9) as i32)
                    .map(|partition| (Task { subtopology: subtopology.into(), partition }, standbys)),
            );
        }

        let mut threads: Vec<Thread> = Vec::new();
        for _ in 0..12 {
            threads.retain(|_| rng.below(5) > 0);
            (0..=rng.below(2)).for_each(|_| threads.push(Thread::new(&rng.below(4).to_string())));
            let before = threads.clone();
            reassign(&mut threads, &tasks);
            check_assignment(seed, &before, &threads, &tasks);

            let mut again = threads.clone();
            reassign(&mut again, &tasks);
            assert!(again.iter().zip(&threads).all(|(a, b)| a.owned == b.owned), "seed {seed}: a move without a cause");
        }
    }
}

fn check_assignment(seed: u64, before: &[Thread], after: &[Thread], tasks: &[(Task, usize)]) {
    let processes = after.iter().map(|it| &it.id).collect::<BTreeSet<_>>().len();
    for (task, standbys) in tasks {
        let holders = |role| after.iter().filter(move |it| it.owned.get(task) == Some(&role));
        assert_eq!(holders(Role::Active).count(), 1, "seed {seed}");
        assert_eq!(holders(Role::Standby).count(), (processes - 1).min(*standbys), "seed {seed}");

        let could_take = |other: &&Thread| !after.iter().any(|it| it.id == other.id && it.owned.contains_key(task));
        for holder in holders(Role::Standby) {
            assert!(after.iter().filter(could_take).all(|it| it.owned.len() + 1 >= holder.owned.len()), "seed {seed}");
        }
    }

    let (quota, extras) = (tasks.len() / after.len(), tasks.len() % after.len());
    assert!(after.iter().all(|it| (quota..=quota + 1).contains(&actives(it).len())), "seed {seed}");

    let kept: usize = before.iter().zip(after).map(|(a, b)| actives(a).intersection(&actives(b)).count()).sum();
    let had = || before.iter().map(|it| actives(it).len());
    let optimum =
        had().map(|count| count.min(quota)).sum::<usize>() + had().filter(|count| *count > quota).count().min(extras);
    assert_eq!(kept, optimum, "seed {seed}");
}

/// KAFKA-20899.
#[test]
fn with_two_standbys_each_of_three_processes_has_each_task() {
    let mut threads = Vec::new();
    for id in ["a", "b", "c"] {
        threads.push(Thread::new(id));
        reassign(&mut threads, &stateful(9, 2));
    }
    assert!(threads.iter().all(|it| it.owned.len() == 9 && actives(it).len() == 3));
}

#[test]
fn a_task_prefers_a_standby_and_then_the_newest_state_on_disk() {
    let (none, standby) = (Tasks::new(), Tasks::from([(task(0), Role::Standby)]));
    let members = [
        Candidate { process: "a", before: &none, offsets: &[] },
        Candidate { process: "b", before: &none, offsets: &[(task(0), 5), (task(99), 9)] },
        Candidate { process: "c", before: &none, offsets: &[(task(0), 7)] },
        Candidate { process: "d", before: &standby, offsets: &[] },
    ];
    for count in 1..=members.len() {
        assert_eq!(sticky::assign(&members[..count], &stateful(1, 0))[count - 1].len(), 1, "{count}");
    }
}

#[test]
fn few_tasks_are_spread_over_processes() {
    let mut threads = ["a1", "a2", "b1", "b2"].map(Thread::new);
    reassign(&mut threads, &stateful(2, 0));
    assert_eq!(threads.map(|it| it.owned.len()), [1, 0, 1, 0]);
}

#[test]
fn the_largest_group_is_assigned() {
    let mut threads: Vec<Thread> = (0..4_096).map(|n| Thread::new(&(n % 8).to_string())).collect();
    reassign(&mut threads, &stateful(STREAMS_TASKS_MAX as i32, 2));
    assert!(threads.iter().all(|it| actives(it).len() == 8));
}
