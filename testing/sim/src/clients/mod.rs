//! The workload: scripts that speak the Kafka protocol to any number of nodes, and report to the checks.

pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod balancing;
pub(crate) mod configs;
pub(crate) mod consumer;
pub(crate) mod describe;
pub(crate) mod finalize;
pub(crate) mod guest;
pub(crate) mod ledger;
pub(crate) mod legacy;
pub(crate) mod log_dirs;
pub(crate) mod member;
pub(crate) mod offsets;
pub(crate) mod operator;
pub(crate) mod producer;
pub(crate) mod router;
pub(crate) mod share;
pub(crate) mod tiering;
pub(crate) mod transactor;
pub(crate) mod zones;

use crate::actor::Actor;
use crate::plan::Feature;
use std::rc::Rc;

/// Starts the clients of the plan. `admin` starts group members as topics appear.
pub(crate) fn spawn(me: &mut Actor) {
    let scene = &Rc::clone(&me.scene);
    let plan = &scene.plan;
    let has_idempotent = plan.has(Feature::Idempotent) || !plan.is_single();
    for n in 0..plan.clients.div_ceil(2) {
        if plan.has(Feature::Plain) && (n % 2 == 1 || !has_idempotent) {
            Actor::spawn(scene, &format!("producer {n}"), |me| producer::plain(me, &[0, 1, 1, -1, -1, -1]));
        } else {
            Actor::spawn(scene, &format!("producer {n}"), producer::idempotent);
        }
    }
    if plan.has(Feature::Tails) {
        Actor::spawn(scene, "the hasty producer", |me| producer::plain(me, &[1]));
    }
    if plan.has(Feature::SequenceReuse) {
        Actor::spawn(scene, "the careless producer", producer::careless::produce);
    }
    if plan.has(Feature::Consumers) || !plan.is_single() {
        (0..(plan.clients / 4).max(1))
            .for_each(|n| Actor::spawn(scene, &format!("consumer {n}"), consumer::consume_randomly));
    }
    if plan.has(Feature::Tiered) {
        Actor::spawn(scene, "the reader of history", tiering::read_history);
        Actor::spawn(scene, "the late producer", producer::late::produce);
    }
    if plan.has(Feature::Backup) {
        Actor::spawn(scene, "the rehearsal of a restore", backup::verify_periodically);
    }
    if plan.is_single() {
        Actor::spawn(scene, "the auditor", consumer::read_after_restarts);
    }

    Actor::spawn(scene, "the administrator", admin::administer);
    Actor::spawn(scene, "the operator", operator::operate);
    if plan.has(Feature::Zones) {
        Actor::spawn(scene, "the operator of the zones", zones::switch_paths);
    } else {
        Actor::spawn(scene, "the upgrader", finalize::raise_ringlog_version);
    }
    if plan.has(Feature::Balancer) {
        Actor::spawn(scene, "the capacity planner", balancing::operate);
    }
    if plan.has(Feature::Operator) {
        Actor::spawn(scene, "the monitor", describe::monitor);
    }
    if plan.has(Feature::Commits) || plan.has(Feature::Operator) {
        Actor::spawn(scene, "the committer", offsets::commit_and_delete);
    }
    if plan.has(Feature::Acls) {
        Actor::spawn(scene, "the host", guest::manage_acls);
    }
    if plan.has(Feature::Transactions) {
        let twins = transactor::IDS.into_iter().flat_map(|id| [(id, "first"), (id, "second")]);
        for (id, twin) in twins.take(me.pick(&[1, 3, 4])) {
            Actor::spawn(scene, &format!("the {twin} {id} producer"), |me| transactor::produce(me, id));
        }
        Actor::spawn(scene, "the reader of committed records", ledger::consume_randomly);
    }
}
