//! ACLs and quotas that the broker must look up, but that never deny or throttle a request.

use super::frame;
use protocol::EncodeError;
use protocol::messages::alter_client_quotas::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use security::acl::{ANONYMOUS, Operation, Pattern, Permission, Resource};

/// A CreateAcls request for the ACLs with these `numbers`. Number 0 allows the load generator to use `topic`. The
/// others are for other users, with literal and prefixed names that resemble it.
pub fn create_acls(topic: &str, numbers: std::ops::Range<usize>) -> Result<Vec<u8>, EncodeError> {
    let acl = |n: usize| AclCreation {
        resource_type: Resource::Topic as i8,
        resource_name: if n == 0 { topic.into() } else { format!("{}{n}", &topic[..n % (topic.len() + 1)]).into() },
        resource_pattern_type: if n.is_multiple_of(2) { Pattern::Literal } else { Pattern::Prefixed } as i8,
        principal: if n == 0 { ANONYMOUS.into() } else { format!("User:{}", n % 500).into() },
        host: "*".into(),
        operation: Operation::All as i8,
        permission_type: Permission::Allow as i8,
    };
    frame(1, &CreateAclsRequest { creations: numbers.map(acl).collect() })
}

/// An AlterClientQuotas request for default user quotas that are too high to reach.
pub fn unreachable_quotas() -> Result<Vec<u8>, EncodeError> {
    let quotas = [("producer_byte_rate", 1e11), ("consumer_byte_rate", 1e11), ("request_percentage", 1e5)];
    let ops = quotas.map(|(key, value)| OpData { key: key.into(), value, remove: false }).into();
    let entity = vec![EntityData { entity_type: "user".into(), entity_name: None }];
    frame(0, &AlterClientQuotasRequest { entries: vec![EntryData { entity, ops }], validate_only: false })
}
