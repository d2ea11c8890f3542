//! A consumer group's only partition passes from its owner to a successor, or the group from one coordinator to
//! another.

use super::steps::{await_coordinator, create, rejoin, run};
use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use crate::clients::offsets::fetch_one;
use crate::faults::nemesis::ENOMEM;
use crate::plan::Feature;
use engine::io::sim::OpKind;
use protocol::messages::ApiVersionsRequest;
use protocol::messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};

const GROUP: &str = "g";

pub(crate) fn revocation_waits_for_the_owner() -> Checked {
    run(&[Feature::Groups], async |mut me| {
        let mut members = join(&mut me).await?;
        members[0].is_subscribed = false;
        members[0].is_slow_to_revoke = true;
        settle(&mut me, &mut members).await?;
        ensure!(!members[1].owns, "two holders: the successor has a partition that its owner still uses");

        members[0].owns = false;
        settle(&mut me, &mut members).await?;
        ensure!(members[1].owns, "the successor does not get the revoked partition");
        Ok(())
    })
}

pub(crate) fn held_heartbeat_returns_the_new_assignment() -> Checked {
    run(&[Feature::Groups], async |mut me| {
        let [owner, mut successor] = join(&mut me).await?;
        let (client_software_name, client_software_version) = ("apache-kafka-java".into(), "4.3.1".into());
        me.disconnect();
        me.call(successor.coordinator, 3, &ApiVersionsRequest { client_software_name, client_software_version })
            .await?;

        Actor::spawn(&me.scene, "the owner", async move |mut me| {
            me.sleep(200).await;
            Member { epoch: -1, ..owner }.heartbeat(&mut me).await
        });
        successor.heartbeat(&mut me).await?;
        ensure!(successor.owns, "a held heartbeat has missed the owner's departure");
        Ok(())
    })
}

pub(crate) fn coordinator_that_cannot_read_hands_over() -> Checked {
    run(&[Feature::Groups], async |mut me| {
        create(&mut me, &[1], &[]).await?;
        let first = await_coordinator(&mut me, GROUP, 0).await?;
        me.call(first, 8, &requests::offset_commit(GROUP, "t0", 0, 7)).await?;
        let image = me.scene.image();
        let partitions = &image.topic("__consumer_offsets").ok_or("no offsets topic")?.partitions;
        let next = partitions.iter().find(|it| it.leader == first).ok_or("no leader")?.replicas[1];

        // After a restart, and once its read cache has expired, the next in line has to read its records from disk.
        me.stop(&[next]).await?;
        rejoin(&me, next).await?;
        me.sleep(65_000).await;
        // Another error would count as damage, for which a replica steps down anyway.
        let machine = me.scene.node(next).machine.clone();
        (1..1_000).for_each(|nth| machine.faults(|faults| faults.fail_nth(OpKind::Read, nth, ENOMEM)));

        me.stop(&[first]).await?;
        for _ in 0..50 {
            me.sleep(300).await;
            let Some(to) = me.find_coordinator(GROUP, 0).await? else { continue };
            if fetch_one(&mut me, to, &requests::offset_fetch(GROUP, "t0", 0)).await? == Some(7) {
                ensure!(to != next, "the script tests nothing: node {next} loaded the group without a read");
                return Ok(());
            }
        }
        Err(format!("node {next} keeps a group that it cannot load").into())
    })
}

#[derive(Clone, Copy, Default)]
struct Member {
    id: &'static str,
    coordinator: i32,
    epoch: i32,
    is_subscribed: bool,
    owns: bool,
    is_slow_to_revoke: bool,
}

/// Returns the owner and the successor in a stable group.
async fn join(me: &mut Actor) -> Checked<[Member; 2]> {
    create(me, &[1], &[]).await?;
    let coordinator = await_coordinator(me, GROUP, 0).await?;
    let mut members =
        ["owner", "successor"].map(|id| Member { id, coordinator, is_subscribed: true, ..Member::default() });

    settle(me, &mut members).await?;
    ensure!(members[0].owns && !members[1].owns, "the first member does not keep the partition");
    Ok(members)
}

/// Sends heartbeats for more than two assignment intervals.
async fn settle(me: &mut Actor, members: &mut [Member]) -> Checked {
    for _ in 0..10 {
        for member in &mut *members {
            member.heartbeat(me).await?;
        }
        me.sleep(250).await;
    }
    Ok(())
}

impl Member {
    async fn heartbeat(&mut self, me: &mut Actor) -> Checked {
        let owned = TopicPartitions { topic_id: me.scene.partitions()[0].topic, partitions: vec![0] };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if self.epoch == 0 { 60_000 } else { -1 },
            subscribed_topic_names: Some(Vec::from_iter(self.is_subscribed.then(|| "t0".into()))),
            topic_partitions: Some(Vec::from_iter(self.owns.then_some(owned))),
            ..Default::default()
        };
        let reply = me.call(self.coordinator, 1, &request).await?.ok_or("no response")?;
        let response = reply.read();
        ensure!(response.error_code == 0, "the {} gets {response:?}", self.id);

        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment.filter(|_| !self.is_slow_to_revoke) {
            self.owns = assignment.topic_partitions.iter().any(|topic| !topic.partitions.is_empty());
        }
        Ok(())
    }
}
