//! The primary denies its follower's nodes all access to the cluster resource, by their addresses.

use super::{ids, image};
use crate::actor::{Actor, PATIENCE_MS};
use crate::checks::{Checked, ensure};
use broker::metadata::region::TROUBLE;
use protocol::messages::create_acls::AclCreation;
use protocol::messages::delete_acls::DeleteAclsFilter;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest};

// Kafka's codes.
const CLUSTER: i8 = 4;
const LITERAL: i8 = 3;
const ALL: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Returns once the follower reports it.
pub(super) async fn deny(me: &mut Actor, primary: usize) -> Checked {
    let denied =
        ids(&me.scene, 1 - primary).into_iter().map(|id| (me.scene.node(id).machine.address().to_string(), DENY));
    let creations = [("*".to_owned(), ALLOW)].into_iter().chain(denied).map(|(host, permission_type)| AclCreation {
        resource_type: CLUSTER,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: LITERAL,
        principal: "User:*".into(),
        host: host.into(),
        operation: ALL,
        permission_type,
    });
    let request = CreateAclsRequest { creations: creations.collect() };
    let answer = me.ask(ids(&me.scene, primary)[0], 2, &request).await?.ok_or("stuck: CreateAcls has no response")?;
    let results = answer.read().results;
    ensure!(results.iter().all(|it| it.error_code == 0), "stuck: CreateAcls returns {results:?}");

    me.until(PATIENCE_MS, |scene| {
        let image = image(scene, 1 - primary).unwrap_or_default();
        let trouble = image.region_value(TROUBLE);
        ensure!(trouble.is_some_and(|it| it.contains("denies access")), "a refusal is reported as {trouble:?}");
        Ok(())
    })
    .await
}

pub(super) async fn allow(me: &mut Actor, primary: usize) -> Checked {
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: CLUSTER,
        resource_name_filter: None,
        pattern_type_filter: LITERAL,
        principal_filter: None,
        host_filter: None,
        operation: ALL,
        permission_type: DENY,
    }];
    me.ask(ids(&me.scene, primary)[0], 2, &DeleteAclsRequest { filters }).await.map(drop)
}
