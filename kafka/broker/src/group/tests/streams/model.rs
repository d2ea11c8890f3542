//! Random histories by seed: threads join and leave, responses are lost, appends fail, the log is compacted and the
//! broker restarts. No task is ever active twice or twice in a process, and once the faults end every thread has its
//! target.

use super::*;
use crate::group::tests::model::Rng;

fn beat(scene: &mut Scene, thread: &mut Thread) {
    match thread.send(scene) {
        Ok(reply) => thread.apply(&reply),
        Err(ErrorCode::FencedMemberEpoch) => {
            *thread = Thread { is_legacy: thread.is_legacy, ..Thread::new(&thread.id) }
        }
        Err(ErrorCode::CoordinatorNotAvailable) => thread.has_reported = false,
        Err(error) => panic!("{error:?} for {thread:?}"),
    }
}

fn run(seed: u64) {
    let (mut scene, mut rng) = (Scene::for_streams(7), Rng::of(seed));
    let mut threads = vec![Thread::new("a")];
    for step in 0..150 {
        let at = rng.below(threads.len() as u64) as usize;
        match rng.below(100) {
            0..8 if threads.len() < 6 => {
                threads.push(Thread { is_legacy: step % 2 == 0, ..Thread::new(&format!("{}-{step}", rng.below(3))) });
            }
            8..13 if threads.len() > 1 => _ = scene.streams(threads.remove(at).at_epoch(-1)),
            13..16 => scene.set_streams("num.standby.replicas", &rng.below(3).to_string()),
            16..19 => scene.disk(Disk::Failing(ErrorCode::NotEnoughReplicas)),
            19..30 => scene.disk(Disk::Fine),
            30..33 => scene.compact_log(),
            33..37 => scene.restart(),
            37..45 => {
                _ = threads[at].send(&mut scene);
                threads[at].has_reported = false;
            }
            _ => beat(&mut scene, &mut threads[at]),
        }
        check_exclusive(&threads);
    }

    // Long enough for the sessions of members whose departure was not stored, and too short for a rebalance timeout.
    scene.disk(Disk::Fine);
    for _ in 0..29 {
        threads.iter_mut().for_each(|thread| beat(&mut scene, thread));
        check_exclusive(&threads);
        scene.wait(2_000);
    }

    scene.restart();
    let group = scene.streams_group();
    assert_eq!((group.state, group.members.len()), ("Stable", threads.len()));
    threads.sort_by(|a, b| a.id.cmp(&b.id));
    threads.iter().zip(&group.members).for_each(|(thread, (_, member))| assert_eq!(thread.owned, *member.target));
    assert_eq!(threads.iter().flat_map(|it| it.partitions(Role::Active)).count(), 7);
}

#[test]
fn tasks_stay_exclusive_and_converge() {
    for seed in 0..200 {
        assert!(std::panic::catch_unwind(|| run(seed)).is_ok(), "seed {seed}");
    }
}
