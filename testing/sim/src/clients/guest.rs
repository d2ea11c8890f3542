//! A SASL user on a listener of its own, whose ACLs are created and deleted. No request is served after its session has
//! expired, or because of a deleted ACL.

use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use crate::plan::{GUEST, SESSION_MS};
use crate::scene::Scene;
use engine::time::Mono;
use protocol::ErrorCode;
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use security::acl::{Operation, Pattern, Permission, Resource};
use std::cell::RefCell;
use std::rc::Rc;

/// How long to wait for an ACL change to appear in the metadata, in milliseconds.
const CHANGE_MS: u64 = 2_000;
/// The number of most recently deleted ACLs that every request tests.
const NEWEST_COUNT: usize = 8;

/// A deleted ACL that allowed describing a topic. As in Kafka, a node with stale metadata may still apply it.
#[derive(Clone)]
struct DeletedAcl {
    topic: String,
    /// The node that acknowledged the deletion.
    by: i32,
    /// A metadata version that no longer has the ACL.
    version: i64,
    /// How often each node had been started by then.
    starts: Vec<u64>,
}

/// Creates and deletes ACLs as a super user. Each is for a different topic, because a request without a response may
/// arrive at any time.
pub(crate) async fn manage_acls(mut me: Actor) -> Checked {
    let (scene, all) = (Rc::clone(&me.scene), Rc::new(RefCell::new(Vec::new())));
    let deleted_acls = Rc::clone(&all);
    Actor::spawn(&scene, "the guest", |me| run_sasl_client(me, deleted_acls));
    let (resource, pattern, operation, permission_type) =
        (Resource::Topic as i8, Pattern::Literal as i8, Operation::Describe as i8, Permission::Allow as i8);
    for topic in (0..).map(|n| format!("secret-{n}")).take_while(|_| !scene.is_ending.get()) {
        me.sleep_about(200).await;
        let creation = AclCreation {
            resource_type: resource,
            resource_name: topic.as_str().into(),
            resource_pattern_type: pattern,
            principal: format!("User:{GUEST}").into(),
            host: "*".into(),
            operation,
            permission_type,
        };
        let to = me.any_node();
        let Some(reply) = me.call(to, 3, &CreateAclsRequest { creations: vec![creation] }).await? else { continue };
        if reply.read().results[0].error_code != 0 {
            continue;
        }
        let is_there = |scene: &Scene| scene.image().clients().acls.iter().any(|(_, acl)| acl.name == topic);
        if me.wait_for(CHANGE_MS, "not yet", is_there).await.is_err() {
            continue;
        }
        me.sleep_about(300).await;
        let filter = DeleteAclsFilter {
            resource_type_filter: resource,
            resource_name_filter: Some(topic.as_str().into()),
            pattern_type_filter: pattern,
            principal_filter: None,
            host_filter: None,
            operation,
            permission_type,
        };
        let by = me.any_node();
        let Some(reply) = me.call(by, 3, &DeleteAclsRequest { filters: vec![filter] }).await? else { continue };
        if reply.read().filter_results[0].error_code == 0 {
            let starts = scene.nodes.borrow().iter().map(|node| node.starts).collect();
            let is_gone = me.wait_for(CHANGE_MS, "not yet", |scene| !is_there(scene)).await.is_ok();
            let version = if is_gone { scene.image().end_offset() } else { i64::MAX };
            all.borrow_mut().push(DeletedAcl { topic: topic.clone(), by, version, starts });
        }
    }
    Ok(())
}

async fn run_sasl_client(mut me: Actor, deleted_acls: Rc<RefCell<Vec<DeletedAcl>>>) -> Checked {
    me.uses_sasl = true;
    while !me.scene.is_ending.get() {
        me.disconnect();
        me.sleep_about(50).await;
        let to = me.any_node();
        let Some(end) = authenticate(&mut me, to).await? else { continue };
        while me.is_connected() && me.rng.below(10) > 0 {
            let (node_starts, node_version) = {
                let node = me.scene.node(to);
                (node.starts, node.version())
            };
            // The newest and a sample of the others, so that requests do not grow with the run.
            let mut all = deleted_acls.borrow().clone();
            while all.len() > 2 * NEWEST_COUNT {
                all.remove(me.rng.below((all.len() - NEWEST_COUNT) as u64) as usize);
            }
            let is_known = |it: &&DeletedAcl| {
                it.by == to || node_version >= it.version || node_starts > it.starts[to as usize - 1]
            };
            let denied = Vec::from_iter(all.iter().filter(is_known).map(|it| it.topic.clone()));
            let allowed = Vec::from_iter(me.scene.image().clients().acls.iter().map(|(_, acl)| acl.name.clone()));
            let topics = denied
                .iter()
                .chain(&allowed)
                .map(|name| MetadataRequestTopic { name: Some(name.as_str().into()), ..Default::default() });
            let request = MetadataRequest {
                topics: Some(topics.collect()),
                allow_auto_topic_creation: false,
                ..Default::default()
            };
            let sent_at = me.now();
            let Some(reply) = me.call(to, 12, &request).await? else { break };
            ensure!(sent_at <= end, "served without a session: by node {to}");
            for topic in &reply.read().topics {
                let name = topic.name.as_deref().unwrap_or_default();
                let is_served = topic.error_code != ErrorCode::TopicAuthorizationFailed.code();
                ensure!(
                    !is_served || !denied.iter().any(|it| it == name),
                    "served by a withdrawn rule: {name} at node {to}"
                );
            }
            me.sleep_about(200).await;
        }
    }
    Ok(())
}

/// Authenticates with SASL/PLAIN. Returns the latest time at which the session expires.
async fn authenticate(me: &mut Actor, to: i32) -> Checked<Option<Mono>> {
    if me.call(to, 1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).await?.is_none() {
        return Ok(None);
    }
    let request = SaslAuthenticateRequest { auth_bytes: format!("\0{GUEST}\0{GUEST}").into_bytes().into() };
    let Some(reply) = me.call(to, 2, &request).await? else { return Ok(None) };
    let code = reply.read().error_code;
    ensure!(code == 0, "login refused: {code} from node {to}");
    Ok(Some(me.now().plus_millis(SESSION_MS)))
}
