//! Who may write a backup's head, and what a restore reads after any failure of a write.

use super::rig::{Rig, partition};
use super::world::Fault;
use crate::backup::{
    Backup, Checkpoint, Cipher, Claim, Denial, GroupCheckpoint, NewPoint, Operation, Outcome, Snapshot, Writer,
};
use crate::request::{Failure, Request, Response};
use std::sync::Arc;

/// Appends its password, which is enough to tell a wrong one.
#[derive(Debug)]
pub(super) struct Password(pub(super) u8);

impl Cipher for Password {
    fn encrypt(&self, _salt: &[u8], _nonce: [u8; 12], plaintext: Vec<u8>) -> Option<Vec<u8>> {
        Some([plaintext, vec![self.0]].concat())
    }

    fn decrypt(&self, _salt: &[u8], _nonce: [u8; 12], mut ciphertext: Vec<u8>) -> Option<Vec<u8>> {
        (ciphertext.pop()? == self.0).then_some(ciphertext)
    }
}

pub(super) const WRITER: Writer =
    Writer { backup_id: 1, generation: 0, controller_epoch: 5, now_ms: 0, interval_ms: 1000 };

fn checkpoint(number: u8) -> Checkpoint {
    let group = GroupCheckpoint { name: number.to_string(), is_share_group: false, offsets: Vec::new() };
    Checkpoint { partitions: Vec::new(), groups: vec![group] }
}

/// A restore point that is taken at `taken_ms`, with contents that show `number`, or with unchanged ones.
fn point(taken_ms: i64, number: Option<u8>) -> Operation {
    Operation::Write(Some(NewPoint {
        taken_ms,
        checkpoint: number.map(|number| Arc::new(checkpoint(number))),
        snapshot: number.map(|number| Arc::new(Snapshot { records: vec![vec![number]], ..Snapshot::default() })),
        cipher: Arc::new(Password(7)),
    }))
}

fn write(rig: &Rig, writer: Writer, operation: Operation) -> Result<Outcome, Failure> {
    let response = rig.request(Request::RestorePoint { cluster_id: "cluster".into(), writer, operation })?;
    let Response::RestorePoint(outcome) = response else { panic!("{response:?}") };
    Ok(outcome)
}

fn read(rig: &Rig, password: u8) -> Result<Option<Backup>, Failure> {
    rig.world.run(rig.service.read_backup("cluster", &Password(password)))
}

/// The time of the restore point, and the number of its contents.
fn contents(rig: &Rig) -> (i64, u8) {
    let backup = read(rig, 7).unwrap().unwrap();
    let number = backup.snapshot.records[0][0];
    assert_eq!(backup.checkpoint, checkpoint(number));
    (backup.taken_ms, number)
}

/// A backup with the restore point `(10, 1)`.
fn begun() -> Rig {
    let rig = Rig::new();
    assert_eq!(write(&rig, WRITER, Operation::Begin), Ok(Outcome::Begun(None)));
    assert_eq!(read(&rig, 7), Ok(None));
    assert_eq!(write(&rig, WRITER, point(10, Some(1))), Ok(Outcome::Written));
    rig
}

#[test]
fn an_idle_cluster_writes_only_the_head() {
    let rig = begun();
    for operation in [point(20, None), Operation::Write(None)] {
        rig.world.take_calls();
        assert_eq!(write(&rig, WRITER, operation), Ok(Outcome::Written));
        assert_eq!(rig.world.take_calls(), ["get", "put"]);
        assert_eq!(contents(&rig), (20, 1));
    }
    assert_eq!(rig.world.run(rig.service.list_backups()).unwrap(), ["cluster"]);
}

#[test]
fn a_head_has_the_generation_of_its_restore_point() {
    let (rig, promoted) = (begun(), Writer { generation: 2, ..WRITER });
    for (operation, generation) in [(Operation::Begin, 0), (Operation::Write(None), 0), (point(20, Some(2)), 2)] {
        write(&rig, promoted, operation).unwrap();
        assert_eq!(read(&rig, 7).unwrap().unwrap().head.writer.generation, generation);
    }
}

#[test]
fn a_wrong_password_is_distinguished_from_damage() {
    let rig = begun();
    assert!(matches!(read(&rig, 8), Err(Failure::Refused(text)) if text.contains("remote.log.backup.password")));

    let snapshot = read(&rig, 7).unwrap().unwrap().head.point.unwrap().snapshot.key;
    rig.world.store().delete_now(std::slice::from_ref(&snapshot));
    assert!(matches!(read(&rig, 8), Err(Failure::Corrupt(text)) if text.contains(&snapshot)));
}

#[test]
fn a_deposed_controller_and_another_cluster_write_nothing() {
    let (rig, successor) = (begun(), Writer { controller_epoch: 6, ..WRITER });
    assert_eq!(write(&rig, successor, Operation::Continue), Ok(Outcome::Begun(Some(checkpoint(1)))));

    let namesake = Writer { backup_id: 2, controller_epoch: 9, ..WRITER };
    for (writer, denial) in [(WRITER, Denial::Deposed), (namesake, Denial::OtherCluster)] {
        for operation in [Operation::Begin, Operation::Continue, point(20, Some(2))] {
            rig.world.take_calls();
            assert_eq!(write(&rig, writer, operation), Ok(Outcome::Denied(denial.clone())));
            assert_eq!(rig.world.take_calls(), ["get"]);
        }
    }
}

#[test]
fn a_late_write_replaces_no_newer_restore_point() {
    for fault in [Fault::LandLate, Fault::LoseResponse, Fault::Error, Fault::Race] {
        let rig = begun();
        rig.world.inject("put", &[Fault::Slow(1), Fault::Slow(1), fault]);
        assert!(write(&rig, WRITER, point(20, Some(2))).is_err());
        assert_eq!(contents(&rig), if fault == Fault::LoseResponse { (20, 2) } else { (10, 1) });

        assert_eq!(write(&rig, WRITER, point(30, Some(3))), Ok(Outcome::Written));
        rig.world.land_late_writes();
        assert_eq!((contents(&rig), rig.world.store().keys().len()), ((30, 3), 3), "{fault:?}");
    }
}

#[test]
fn a_claim_needs_a_silent_cluster_and_ends_its_backup() {
    let (rig, claim) = (begun(), Claim { cluster_id: "new".to_owned(), claimed_ms: 50 });
    let head = || read(&rig, 7).unwrap().unwrap().head;
    let outdated = head();
    assert_eq!(write(&rig, WRITER, Operation::Write(None)), Ok(Outcome::Written));
    assert_eq!(rig.world.run(rig.service.claim_backup("cluster", &outdated, &claim)), Err(Failure::Conflict));

    rig.world.inject("put", &[Fault::LoseResponse]);
    let seen = head();
    assert_eq!(rig.world.run(rig.service.claim_backup("cluster", &seen, &claim)), Ok(head()));
    for operation in [Operation::Begin, point(60, Some(2))] {
        assert_eq!(write(&rig, WRITER, operation), Ok(Outcome::Denied(Denial::Claimed(claim.clone()))));
    }
    assert_eq!(contents(&rig), (10, 1));
}

#[test]
fn a_head_without_a_claim_releases_no_manifest() {
    let rig = begun();
    let head = || read(&rig, 7).unwrap().unwrap().head;
    let resume = || rig.resume(0, 0..2, &[(0, 0)]).map(drop);
    rig.fill(1);
    for claimed_ms in [50, 60] {
        let claim = Claim { cluster_id: "new".to_owned(), claimed_ms };
        let claimed = rig.world.run(rig.service.claim_backup("cluster", &head(), &claim)).unwrap();
        rig.world.run(rig.service.claim_manifest(&partition())).unwrap();
        assert!(matches!(resume(), Err(Failure::Refused(_))));

        rig.world.inject("put", &[Fault::LoseResponse]);
        assert_eq!(rig.world.run(rig.service.release_backup("cluster", &claimed)).unwrap().claim, None);
        assert!(matches!((resume(), resume()), (Err(Failure::Refused(_)), Err(Failure::Refused(_)))));
        rig.world.run(rig.service.release_manifest(&partition())).unwrap();
        assert_eq!(resume(), Ok(()));
        assert_eq!(write(&rig, WRITER, Operation::Write(None)), Ok(Outcome::Written));
    }
}

#[test]
fn a_running_backup_does_not_continue_in_an_empty_bucket() {
    let rig = Rig::new();
    for operation in [Operation::Continue, point(10, Some(1))] {
        assert_eq!(write(&rig, WRITER, operation), Ok(Outcome::Denied(Denial::Missing)));
    }
    assert!(rig.world.store().keys().is_empty());
}
