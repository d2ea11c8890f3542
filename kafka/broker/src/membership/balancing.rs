//! Connects the active controller's [balancer](crate::controller::balancer) to the quorum and to the brokers.

use super::ClusterMember;
use crate::cluster::context::Context;
use crate::cluster::links::{Call, Channel};
use crate::controller::Controller;
use crate::controller::balancer::Measurement;
use crate::io::Timer;
use crate::limits::CONTROLLER_WAIT_MS;
use crate::settings::ClusterSettings;
use protocol::messages::DescribeLogDirsRequest;
use raft::Address;

impl ClusterMember {
    /// Runs the balancer, and sends its DescribeLogDirs requests. Returns whether the controller or the quorum may have
    /// new output.
    pub(crate) fn balance(
        &mut self,
        cx: &mut Context<'_, Measurement>,
        controller: &mut Controller,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) -> bool {
        let has_run = controller.balance(timer, &mut |id| self.replica.quorum.retire_voter(cx.now.into(), id));

        while let Some(measurement) = controller.balancer.poll_measurement() {
            let Some(at) =
                controller.uncommitted_image().endpoint(measurement.broker, &cluster.inter_broker_listener_name)
            else {
                controller.handle_measurement(measurement, None);
                continue;
            };
            let (to, call) =
                (Address { host: at.host, port: at.port }, Call::of(DescribeLogDirsRequest { topics: None }));
            cx.links.call(&to, Channel::Balancer, call, measurement, timer.now_ms + CONTROLLER_WAIT_MS);
        }
        has_run
    }
}
