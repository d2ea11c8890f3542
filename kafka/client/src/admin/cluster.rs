//! Calls on the cluster as a whole. Its controllers' voter set is in [`quorum`](super::quorum).

use crate::{Client, Error};
use protocol::messages::DescribeClusterRequest;
use security::acl::Operation;

/// Whether the client's principal has this permission on the cluster; false if the broker does not report permissions.
pub fn allows(client: &mut Client, operation: Operation) -> Result<bool, Error> {
    let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    let allowed = client.any(&request)?.read().cluster_authorized_operations;
    Ok(allowed > 0 && allowed >> operation as u32 & 1 == 1)
}
