//! A majority of the voters lose their disks, and the operator runs `ringlog cluster recover` on any survivor: a voter
//! or a broker, with the newest metadata or not. Committed metadata and records must survive.
//!
//! `story` calls this while all replicas are in sync and no other fault is active.

use super::disasters::blackout;
use super::last_copy::{reassign, restart};
use super::metadata_loss::{await_registrations, interrupt, leave_behind, run_command};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure, key_of};
use crate::cluster::process::DATA;
use crate::scene::Scene;
use broker::settings::ControllerListener;
use engine::io::sim::End;
use engine::shard::Io;
use node::cluster::lost_quorum::Survivor;
use protocol::client::Api;
use protocol::messages::RemoveRaftVoterRequest;
use protocol::messages::add_raft_voter::{AddRaftVoterRequest, Listener};
use raft::{Address, Endpoints, KRAFT_VERSIONS, ReplicaKey, Voter};
use std::net::SocketAddr;
use std::path::Path;

/// Picks the survivor and the lost voters. Partitions that would lose their last copy are reassigned first.
pub(crate) async fn lose_quorum(me: &mut Actor) -> Checked {
    let (survivor, voter_count) = (me.any_node(), me.scene.plan.voters);
    let mut lost = Vec::from_iter((1..=voter_count as i32).filter(|id| *id != survivor));
    if lost.len() > voter_count / 2 + 1 && me.rng.coin() {
        me.take_any(&mut lost);
    }

    // The survivor may have been down, if other nodes have everything.
    let mut intact_nodes = Vec::from_iter(me.scene.ids().into_iter().filter(|id| !lost.contains(id)));
    let is_stale = intact_nodes.len() > 1 && me.rng.below(4) > 0;
    intact_nodes.retain(|id| !is_stale || *id != survivor);
    let has_intact_node = |ids: &[i32]| ids.iter().any(|id| intact_nodes.contains(id));
    loop {
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        let image = me.scene.image();
        let Some(state) = image.partitions().find(|it| !has_intact_node(&it.replicas)) else { break };
        let mut target = state.replicas.clone();
        me.take_any(&mut target);
        target.push(me.pick(&intact_nodes));
        reassign(me, key_of(state), &target).await?;
    }

    if is_stale {
        leave_behind(me, survivor).await?;
        me.sleep_about(3_000).await;
        me.scene.count_fault("StaleSurvivor".to_owned());
        let are_in_sync = |scene: &Scene| scene.image().partitions().all(|it| has_intact_node(&it.isr));
        me.wait_for(WAIT_TIMEOUT_MS, "the nodes that keep their disks are not in sync", are_in_sync).await?;
        await_metadata(me, survivor).await?;
    }
    recover_on(me, survivor, &lost).await
}

/// Returns at a moment when all nodes but `absent` have the newest metadata.
pub(crate) async fn await_metadata(me: &Actor, absent: i32) -> Checked {
    me.wait_for(WAIT_TIMEOUT_MS, "the metadata does not reach all nodes", |scene| {
        scene.ids().into_iter().all(|id| id == absent || scene.node(id).version() == scene.image().end_offset())
    })
    .await
}

/// All machines lose power, and the voters `lost` their disks. The operator recovers the quorum, finishes the recovery,
/// and gives every node its former role.
pub(crate) async fn recover_on(me: &mut Actor, survivor: i32, lost: &[i32]) -> Checked {
    blackout(me).await?;
    tracing::info!("the disks of {lost:?} are lost, and the quorum is recovered on node {survivor}");
    for id in lost {
        let mut node = me.scene.node(*id);
        node.wipe();
        // A real node learns this when it joins.
        node.cluster_settings()?.voters_are_in_log = true;
    }
    let voters = me.scene.node(survivor).cluster_settings()?.voters.clone();
    let is_broker = !voters.contains_key(&survivor);
    if is_broker {
        me.scene.count_fault("BrokerSurvivor".to_owned());
        add_controller_role(&me.scene, survivor)?;
    }

    // The operator repeats the command until it reports success. From then on a power cut must not undo it.
    let machine = me.scene.node(survivor).machine.clone();
    loop {
        machine.end_after(1 + me.rng.below(50), me.pick(&[End::Kill, End::PowerCut]));
        let has_succeeded = recover(me, survivor, lost).await?;
        let outcome = if has_succeeded { "RecoverSucceeded" } else { "RecoverInterrupted" };
        tracing::info!("{outcome}");
        me.scene.count_fault(outcome.to_owned());
        if has_succeeded {
            break;
        }
    }
    machine.end_not();
    machine.crash();

    me.start_within(me.scene.ids(), 3_000);
    // Meanwhile the survivor may be replacing its log.
    if me.scene.plan.nodes > lost.len() + 1 {
        interrupt(me, &machine, 10).await;
    }
    await_registrations(me).await?;
    finish(me).await?;

    for id in voters.keys().filter(|id| **id != survivor && !lost.contains(*id)) {
        me.scene.count_fault("SecondSurvivingVoter".to_owned());
        add_voter(me, *id).await?;
    }
    if is_broker {
        remove_voter(me, survivor).await?;
        me.stop(&[survivor]).await?;
        for node in me.scene.nodes.borrow_mut().iter_mut() {
            let cluster = node.cluster_settings()?;
            (cluster.voters, cluster.bootstrap_servers) = (voters.clone(), Vec::new());
        }
        me.scene.node(survivor).cluster_settings()?.controller = None;
        restart(me, &[survivor]).await?;
    }
    Ok(())
}

/// Gives a broker a controller listener, and lists that among the bootstrap servers of all nodes.
fn add_controller_role(scene: &Scene, id: i32) -> Checked {
    let port = scene.node(id).cluster_settings()?.voters[&1].port;
    let listener = scene.node(id).setup.broker.listeners[0].clone();
    let ip = listener.bind.ip();
    let advertised = Address { host: listener.advertised.map_or(ip.to_string(), |(host, _)| host), port };

    for node in scene.nodes.borrow_mut().iter_mut() {
        let cluster = node.cluster_settings()?;
        cluster.bootstrap_servers = std::mem::take(&mut cluster.voters).into_values().collect();
        cluster.bootstrap_servers.push(advertised.clone());
    }
    scene.node(id).cluster_settings()?.controller =
        Some(ControllerListener { bind: SocketAddr::new(ip, port), advertised });
    Ok(())
}

/// Runs the core of `ringlog cluster recover` on a stopped node; false if its process was ended meanwhile.
async fn recover(me: &Actor, id: i32, lost: &[i32]) -> Checked<bool> {
    let (key, name, at) = controller_of(&me.scene, id)?;
    let endpoints = Endpoints::new([(name.as_str(), at.host.as_str(), at.port)])?;
    let (voter, lost) = (Voter { key, endpoints, kraft_versions: KRAFT_VERSIONS }, lost.to_vec());

    let machine = me.scene.node(id).machine.clone();
    let command = async move |io: Io| Survivor::read(&io, Path::new(DATA[0])).await?.force(&io, voter, &lost).await;
    run_command(me, &machine, command).await
}

/// The request of `ringlog cluster recover --finish`.
async fn finish(me: &mut Actor) -> Checked {
    const BROKER: i8 = 4;
    const DELETE: i8 = 1;
    let mut request = requests::set_configs(BROKER, "", &[(broker::internal::RECOVERY_KEY, "")]);
    request.resources[0].configs[0].config_operation = DELETE;

    ensure!(me.scene.image().is_recovering(), "retention is not suspended");
    repeat(me, 1, &request, "the recovery cannot be finished", |scene| !scene.image().is_recovering()).await
}

/// `kafka-metadata-quorum add-controller`, for a voter that has kept its disk and returns as an observer.
async fn add_voter(me: &mut Actor, id: i32) -> Checked {
    let (key, name, at) = controller_of(&me.scene, id)?;
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 2_000,
        voter_id: id,
        voter_directory_id: key.directory_id,
        listeners: vec![Listener { name: name.into(), host: at.host.into(), port: at.port }],
        ack_when_committed: true,
    };
    repeat(me, 0, &request, "a surviving voter cannot be added", |scene| votes(scene, id)).await
}

/// `kafka-metadata-quorum remove-controller`, once all former voters vote again.
async fn remove_voter(me: &mut Actor, id: i32) -> Checked {
    let all_vote = |scene: &Scene| (1..=scene.plan.voters as i32).all(|id| votes(scene, id));
    me.wait_for(WAIT_TIMEOUT_MS, "the empty nodes do not become voters", all_vote).await?;

    let voter_directory_id = me.scene.node(id).directories[0];
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id };
    repeat(me, 0, &request, "the survivor cannot leave the voters", |scene| !votes(scene, id)).await
}

/// Sends a request to random nodes until it has taken effect. `failure` is the error message if it times out.
async fn repeat<Q: Api>(
    me: &mut Actor,
    version: i16,
    request: &Q,
    failure: &str,
    is_done: impl Fn(&Scene) -> bool,
) -> Checked {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while !is_done(&me.scene) {
        ensure!(me.now() < deadline, "stuck: {failure}");
        let to = me.any_node();
        me.call(to, version, request).await?;
        me.sleep(200).await;
    }
    Ok(())
}

fn votes(scene: &Scene, id: i32) -> bool {
    let directory_id = scene.node(id).directories[0];
    scene.image().quorum().voters().contains(&(id, directory_id))
}

/// A controller's identity, and the name and address of its listener.
fn controller_of(scene: &Scene, id: i32) -> Checked<(ReplicaKey, String, Address)> {
    let mut node = scene.node(id);
    let key = ReplicaKey { id, directory_id: node.directories[0] };
    let cluster = node.cluster_settings()?;
    let listener = cluster.controller.as_ref().ok_or("a node is no controller")?;
    Ok((key, cluster.controller_listener_name.clone(), listener.advertised.clone()))
}
