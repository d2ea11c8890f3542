//! The primary denies its follower's nodes all access to the cluster resource, by their addresses.

use super::{ids, image};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use broker::metadata::region::TROUBLE;
use protocol::messages::create_acls::AclCreation;
use protocol::messages::delete_acls::DeleteAclsFilter;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use security::acl::{CLUSTER, Operation, Pattern, Permission, Resource};

/// Returns once the follower reports the denial.
pub(super) async fn deny(me: &mut Actor, primary: usize) -> Checked {
    let hosts = ids(&me.scene, 1 - primary).into_iter().map(|id| me.scene.node(id).machine.address().to_string());
    let acls = [("*".to_owned(), Permission::Allow)].into_iter().chain(hosts.map(|host| (host, Permission::Deny)));
    let creations = acls.map(|(host, permission)| AclCreation {
        resource_type: Resource::Cluster as i8,
        resource_name: CLUSTER.into(),
        resource_pattern_type: Pattern::Literal as i8,
        principal: "User:*".into(),
        host: host.into(),
        operation: Operation::All as i8,
        permission_type: permission as i8,
    });
    let request = CreateAclsRequest { creations: creations.collect() };
    let reply = me.call(ids(&me.scene, primary)[0], 2, &request).await?.ok_or("stuck: CreateAcls has no response")?;
    let results = reply.read().results;
    ensure!(results.iter().all(|it| it.error_code == 0), "stuck: CreateAcls returns {results:?}");

    me.until(WAIT_TIMEOUT_MS, |scene| {
        let image = image(scene, 1 - primary).unwrap_or_default();
        let trouble = image.region_value(TROUBLE);
        ensure!(trouble.is_some_and(|it| it.contains("denies access")), "a refusal is reported as {trouble:?}");
        Ok(())
    })
    .await
}

pub(super) async fn allow(me: &mut Actor, primary: usize) -> Checked {
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: Resource::Cluster as i8,
        resource_name_filter: None,
        pattern_type_filter: Pattern::Literal as i8,
        principal_filter: None,
        host_filter: None,
        operation: Operation::All as i8,
        permission_type: Permission::Deny as i8,
    }];
    me.call(ids(&me.scene, primary)[0], 2, &DeleteAclsRequest { filters }).await.map(drop)
}
