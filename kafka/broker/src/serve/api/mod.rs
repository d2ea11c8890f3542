//! The API handlers, one file per API key. Each file opens with its versions, behaviour, KIPs and deviations from
//! Kafka. `lookup` maps a key to its handler.

pub mod k00_produce;
pub mod k01_fetch;
pub mod k02_list_offsets;
pub mod k03_metadata;
pub mod k08_offset_commit;
pub mod k09_offset_fetch;
pub mod k10_find_coordinator;
pub mod k11_join_group;
pub mod k12_heartbeat;
pub mod k13_leave_group;
pub mod k14_sync_group;
pub mod k15_describe_groups;
pub mod k16_list_groups;
pub mod k17_sasl_handshake;
pub mod k18_api_versions;
pub mod k19_create_topics;
pub mod k20_delete_topics;
pub mod k21_delete_records;
pub mod k22_init_producer_id;
pub mod k23_offset_for_leader_epoch;
pub mod k24_add_partitions_to_txn;
pub mod k25_add_offsets_to_txn;
pub mod k26_end_txn;
pub mod k27_write_txn_markers;
pub mod k28_txn_offset_commit;
pub mod k29_describe_acls;
pub mod k30_create_acls;
pub mod k31_delete_acls;
pub mod k32_describe_configs;
pub mod k33_alter_configs;
pub mod k34_alter_replica_log_dirs;
pub mod k35_describe_log_dirs;
pub mod k36_sasl_authenticate;
pub mod k37_create_partitions;
pub mod k38_create_delegation_token;
pub mod k39_renew_delegation_token;
pub mod k40_expire_delegation_token;
pub mod k41_describe_delegation_token;
pub mod k42_delete_groups;
pub mod k43_elect_leaders;
pub mod k44_incremental_alter_configs;
pub mod k45_alter_partition_reassignments;
pub mod k46_list_partition_reassignments;
pub mod k47_offset_delete;
pub mod k48_describe_client_quotas;
pub mod k49_alter_client_quotas;
pub mod k50_describe_user_scram_credentials;
pub mod k51_alter_user_scram_credentials;
pub mod k56_alter_partition;
pub mod k57_update_features;
pub mod k58_envelope;
pub mod k60_describe_cluster;
pub mod k61_describe_producers;
pub mod k62_broker_registration;
pub mod k63_broker_heartbeat;
pub mod k64_unregister_broker;
pub mod k65_describe_transactions;
pub mod k66_list_transactions;
pub mod k67_allocate_producer_ids;
pub mod k68_consumer_group_heartbeat;
pub mod k69_consumer_group_describe;
pub mod k70_controller_registration;
pub mod k71_get_telemetry_subscriptions;
pub mod k72_push_telemetry;
pub mod k73_assign_replicas_to_dirs;
pub mod k74_list_config_resources;
pub mod k75_describe_topic_partitions;
pub mod k76_share_group_heartbeat;
pub mod k77_share_group_describe;
pub mod k78_share_fetch;
pub mod k79_share_acknowledge;
pub mod k83_share_group_state;
pub mod k88_streams_group_heartbeat;
pub mod k89_streams_group_describe;
pub mod k90_describe_share_group_offsets;
pub mod k91_alter_share_group_offsets;
pub mod k92_delete_share_group_offsets;
pub mod k93_streams_group_topology_description_update;
mod k94_unregister_controller;

pub(crate) mod alter_configs;
pub(crate) mod config_entries;
pub(crate) mod controller_request;
mod dedup;
mod denied;
mod effective_configs;
mod mutation_quota;
pub(crate) mod private_resources;
mod quota_order;
mod share_request;
pub mod telemetry;
mod tokens;

#[doc(hidden)]
pub use crate::compat::in_api::*;

use super::groups::GroupHandler;
use crate::request::{Disconnect, Request};
use crate::{Broker, Client, Storage};
use protocol::messages::keys::ApiKey;

/// Serves one request.
pub(crate) type Handler<S> =
    fn(&mut Broker<S>, &Request<<S as crate::store::LogStorage>::Chunk>) -> Result<(), Disconnect>;

/// How the requests of one API key are served.
pub(crate) enum Api<S: Storage> {
    /// By this broker, in the versions of Kafka 4.4.0 and, if `legacy.clients` allows, in those that Kafka has removed.
    Local(Handler<S>),
    /// In the same versions, by the shard that owns the request's group.
    Group(GroupHandler<S>),
    /// In the same versions, by the active controller.
    Controller(controller_request::Planner<S::Chunk>),
    /// By the metadata quorum.
    Quorum,
    /// By this broker, whatever the version.
    AnyVersion(Handler<S>),
    /// Client telemetry while there is no subscription: see [`telemetry::refuse`].
    TelemetryDisabled,
    /// Not on this listener. The connection is closed, as in Kafka.
    NotServed,
}

impl<S: Storage> Api<S> {
    /// Whether ApiVersions lists the key. Clients assume that a listed key works.
    pub(crate) fn is_advertised(&self) -> bool {
        match self {
            Api::Local(_) | Api::Group(_) | Api::Controller(_) | Api::Quorum | Api::AnyVersion(_) => true,
            Api::TelemetryDisabled | Api::NotServed => false,
        }
    }
}

/// How an API key is served on the listener that `client` has connected to.
pub(crate) fn lookup<S: Storage>(broker: &Broker<S>, client: &Client, key: ApiKey) -> Api<S> {
    let takes_telemetry =
        || !client.is_on_controller_listener && telemetry::is_accepted(&broker.image, &broker.settings);
    match key {
        ApiKey::GetTelemetrySubscriptions if takes_telemetry() => Api::Local(k71_get_telemetry_subscriptions::handle),
        ApiKey::PushTelemetry if takes_telemetry() => Api::Local(k72_push_telemetry::handle),
        _ if client.is_on_controller_listener => controller_api(key),
        _ => broker_api(key),
    }
}

/// The APIs of a controller listener.
fn controller_api<S: Storage>(key: ApiKey) -> Api<S> {
    use ApiKey as Key;
    match key {
        Key::ApiVersions
        | Key::SaslHandshake
        | Key::SaslAuthenticate
        | Key::DescribeAcls
        | Key::DescribeConfigs
        | Key::DescribeDelegationToken
        | Key::DescribeUserScramCredentials
        | Key::DescribeCluster => broker_api(key),
        _ if raft::VERSIONS.iter().any(|known| known.key == key) => Api::Quorum,
        Key::AlterPartition => Api::Controller(k56_alter_partition::change),
        Key::Envelope => Api::AnyVersion(k58_envelope::handle),
        Key::BrokerRegistration => Api::Controller(k62_broker_registration::change),
        Key::BrokerHeartbeat => Api::Controller(k63_broker_heartbeat::change),
        Key::AllocateProducerIds => Api::Controller(k67_allocate_producer_ids::change),
        Key::ControllerRegistration => Api::Controller(k70_controller_registration::change),
        Key::AssignReplicasToDirs => Api::Controller(k73_assign_replicas_to_dirs::change),
        _ => match broker_api(key) {
            Api::Local(_) | Api::Group(_) => Api::NotServed,
            other => other,
        },
    }
}

/// The APIs of a broker listener.
pub(crate) fn broker_api<S: Storage>(key: ApiKey) -> Api<S> {
    use ApiKey as Key;
    match key {
        Key::Produce => Api::Local(k00_produce::handle),
        Key::Fetch => Api::Local(k01_fetch::handle),
        Key::ListOffsets => Api::Local(k02_list_offsets::handle),
        Key::Metadata => Api::Local(k03_metadata::handle),
        Key::OffsetCommit => Api::Group(k08_offset_commit::handle),
        Key::OffsetFetch => Api::Local(k09_offset_fetch::handle),
        Key::FindCoordinator => Api::Local(k10_find_coordinator::handle),
        Key::JoinGroup => Api::Group(k11_join_group::handle),
        Key::Heartbeat => Api::Group(k12_heartbeat::handle),
        Key::LeaveGroup => Api::Group(k13_leave_group::handle),
        Key::SyncGroup => Api::Group(k14_sync_group::handle),
        Key::DescribeGroups => Api::Local(k15_describe_groups::handle),
        Key::ListGroups => Api::Local(k16_list_groups::handle),
        Key::SaslHandshake => Api::Local(k17_sasl_handshake::handle),
        Key::ApiVersions => Api::AnyVersion(k18_api_versions::handle),
        Key::CreateTopics => Api::Controller(k19_create_topics::change),
        Key::DeleteTopics => Api::Controller(k20_delete_topics::change),
        Key::DeleteRecords => Api::Local(k21_delete_records::handle),
        Key::InitProducerId => Api::Local(k22_init_producer_id::handle),
        Key::OffsetForLeaderEpoch => Api::Local(k23_offset_for_leader_epoch::handle),
        Key::AddPartitionsToTxn => Api::Local(k24_add_partitions_to_txn::handle),
        Key::AddOffsetsToTxn => Api::Local(k25_add_offsets_to_txn::handle),
        Key::EndTxn => Api::Local(k26_end_txn::handle),
        Key::WriteTxnMarkers => Api::Local(k27_write_txn_markers::handle),
        Key::TxnOffsetCommit => Api::Group(k28_txn_offset_commit::handle),
        Key::DescribeAcls => Api::Local(k29_describe_acls::handle),
        Key::CreateAcls => Api::Controller(k30_create_acls::change),
        Key::DeleteAcls => Api::Controller(k31_delete_acls::change),
        Key::DescribeConfigs => Api::Local(k32_describe_configs::handle),
        Key::AlterConfigs => Api::Controller(k33_alter_configs::change),
        Key::AlterReplicaLogDirs => Api::Local(k34_alter_replica_log_dirs::handle),
        Key::DescribeLogDirs => Api::Local(k35_describe_log_dirs::handle),
        Key::SaslAuthenticate => Api::Local(k36_sasl_authenticate::handle),
        Key::CreatePartitions => Api::Controller(k37_create_partitions::change),
        Key::CreateDelegationToken => Api::Controller(k38_create_delegation_token::change),
        Key::RenewDelegationToken => Api::Controller(k39_renew_delegation_token::change),
        Key::ExpireDelegationToken => Api::Controller(k40_expire_delegation_token::change),
        Key::DescribeDelegationToken => Api::Local(k41_describe_delegation_token::handle),
        Key::DeleteGroups => Api::Local(k42_delete_groups::handle),
        Key::ElectLeaders => Api::Controller(k43_elect_leaders::change),
        Key::IncrementalAlterConfigs => Api::Controller(k44_incremental_alter_configs::change),
        Key::AlterPartitionReassignments => Api::Controller(k45_alter_partition_reassignments::change),
        Key::ListPartitionReassignments => Api::Controller(k46_list_partition_reassignments::change),
        Key::OffsetDelete => Api::Group(k47_offset_delete::handle),
        Key::DescribeClientQuotas => Api::Local(k48_describe_client_quotas::handle),
        Key::AlterClientQuotas => Api::Controller(k49_alter_client_quotas::change),
        Key::DescribeUserScramCredentials => Api::Local(k50_describe_user_scram_credentials::handle),
        Key::AlterUserScramCredentials => Api::Controller(k51_alter_user_scram_credentials::change),
        Key::DescribeQuorum | Key::AddRaftVoter | Key::RemoveRaftVoter => Api::Quorum,
        Key::UpdateFeatures => Api::Controller(k57_update_features::change),
        Key::DescribeCluster => Api::Local(k60_describe_cluster::handle),
        Key::DescribeProducers => Api::Local(k61_describe_producers::handle),
        Key::UnregisterBroker => Api::Controller(k64_unregister_broker::change),
        Key::UnregisterController => Api::Controller(k94_unregister_controller::change),
        Key::DescribeTransactions => Api::Local(k65_describe_transactions::handle),
        Key::ListTransactions => Api::Local(k66_list_transactions::handle),
        Key::ConsumerGroupHeartbeat => Api::Group(k68_consumer_group_heartbeat::handle),
        Key::ConsumerGroupDescribe => Api::Local(k69_consumer_group_describe::handle),
        Key::GetTelemetrySubscriptions | Key::PushTelemetry => Api::TelemetryDisabled,
        Key::ListConfigResources => Api::Local(k74_list_config_resources::handle),
        Key::DescribeTopicPartitions => Api::Local(k75_describe_topic_partitions::handle),
        Key::ShareGroupHeartbeat => Api::Group(k76_share_group_heartbeat::handle),
        Key::ShareGroupDescribe => Api::Local(k77_share_group_describe::handle),
        Key::ShareFetch => Api::Local(k78_share_fetch::handle),
        Key::ShareAcknowledge => Api::Local(k79_share_acknowledge::handle),

        Key::InitializeShareGroupState
        | Key::ReadShareGroupState
        | Key::WriteShareGroupState
        | Key::DeleteShareGroupState
        | Key::ReadShareGroupStateSummary => Api::Local(k83_share_group_state::handle),
        Key::DescribeShareGroupOffsets => Api::Local(k90_describe_share_group_offsets::handle),
        Key::AlterShareGroupOffsets => Api::Group(k91_alter_share_group_offsets::handle),
        Key::DeleteShareGroupOffsets => Api::Group(k92_delete_share_group_offsets::handle),
        Key::StreamsGroupHeartbeat => Api::Group(k88_streams_group_heartbeat::handle),
        Key::StreamsGroupDescribe => Api::Local(k89_streams_group_describe::handle),
        Key::StreamsGroupTopologyDescriptionUpdate => Api::Local(k93_streams_group_topology_description_update::handle),
        _ => Api::NotServed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Memory;
    use protocol::messages::keys::VERSIONS;

    #[test]
    fn every_key_that_kafka_advertises_is_served() {
        for known in VERSIONS {
            assert!(broker_api::<Memory>(known.key).is_advertised(), "{} has no handler", known.key.name());
        }
    }
}
