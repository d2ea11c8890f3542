//! Runs the controller's balancer, jobs and maintenance mode during the faults, and checks that a last rebalance ends.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::scene::Scene;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

pub(crate) const JOB: &str = "balancer.job";
const ENABLE: &str = "balancer.enable";
const MAINTENANCE: &str = "maintenance.brokers";

pub(crate) async fn operate(mut me: Actor) -> Checked {
    while !me.scene.is_ending.get() {
        if !me.scene.are_faults_paused.get() {
            me.scene.disruption_count.update(|count| count + 1);
            while !me.scene.are_faults_paused.get() && !me.scene.is_ending.get() {
                change(&mut me).await?;
                me.sleep_about(700).await;
            }

            // The faults that destroy a copy count on replicas staying where they are.
            alter_with_retries(&mut me, &[(ENABLE, None), (JOB, None), (MAINTENANCE, None)]).await?;
            me.scene.disruption_count.update(|count| count - 1);
        }
        me.sleep(100).await;
    }
    Ok(())
}

/// A forwarded request without a response may have enabled the balancer after [`operate`] had disabled it.
pub(crate) async fn disable_again(me: &mut Actor) -> Checked {
    let is_enabled = me.scene.image().layers().cluster.get(ENABLE).is_some_and(|value| value == "true");
    if is_enabled { alter_with_retries(me, &[(ENABLE, None)]).await } else { Ok(()) }
}

/// Submits the last rebalance, whatever the disks hold.
pub(crate) async fn rebalance(me: &mut Actor) -> Checked {
    let limits = ["balancer.disk.low.percent", "balancer.disk.high.percent"].map(|key| (key, Some("100")));
    // A forwarded request without a response may have overtaken the one that ended maintenance.
    alter_with_retries(me, &[(JOB, None), (MAINTENANCE, None), limits[0], limits[1]]).await?;
    alter_with_retries(me, &[(JOB, Some("rebalance"))]).await
}

/// Whether the job has ended.
pub(crate) fn check_done(scene: &Scene) -> Checked {
    let job = scene.image().layers().cluster.get(JOB).cloned();
    ensure!(job.is_none(), "the job {job:?} does not end");
    Ok(())
}

/// Alters cluster-wide configs, and retries until a node confirms it.
pub(crate) async fn alter_with_retries(me: &mut Actor, values: &[(&str, Option<&str>)]) -> Checked {
    let end = me.now().plus_millis(4 * WAIT_TIMEOUT_MS);
    while !alter(me, values).await? {
        ensure!(me.now() < end, "stuck: {values:?} cannot be set");
        me.sleep(200).await;
    }
    Ok(())
}

async fn change(me: &mut Actor) -> Checked {
    let topics = Vec::from_iter(me.scene.image().topics().map(|topic| topic.name.to_string()));
    let (key, value) = match me.rng.below(8) {
        0 | 1 => (ENABLE, me.pick(&["true", "true", "false"]).to_owned()),
        2 => (MAINTENANCE, me.any_node().to_string()),
        3 => (MAINTENANCE, String::new()),
        4 | 5 if !topics.is_empty() => {
            (JOB, format!("replication-factor {} {} throttle=500000", me.pick(&topics), me.pick(&[2, 3])))
        }
        _ => (JOB, me.pick(&["rebalance", "cancel"]).to_owned()),
    };
    let values = [
        (key, Some(&*value)),
        ("balancer.interval.ms", Some("1000")),
        ("balancer.dead.broker.timeout.ms", Some("500")),
    ];
    alter(me, &values).await.map(drop)
}

async fn alter(me: &mut Actor, values: &[(&str, Option<&str>)]) -> Checked<bool> {
    tracing::info!("the cluster is to have {values:?}");
    let configs = values.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: value.is_none().into(),
        value: value.map(Into::into),
    });
    let resources =
        vec![AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs: configs.collect() }];
    let (to, request) = (me.any_node(), IncrementalAlterConfigsRequest { resources, validate_only: false });
    let Some(reply) = me.call(to, 1, &request).await? else { return Ok(false) };
    Ok(reply.read().responses.iter().all(|it| it.error_code == 0))
}
