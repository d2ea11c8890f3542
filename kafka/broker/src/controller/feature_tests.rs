//! Feature levels of a cluster. If this breaks, a downgrade disables nothing, or an upgrade of Ringlog stops running consumers.

use super::plan::{ConfigChange, ConfigResource, Direction, Plan};
use crate::BrokerSettings;
use crate::config::Values;
use crate::log_dirs::LogDir;
use crate::metadata::MetadataImage;
use crate::metadata::features::{
    self, BOOTSTRAP_PREFIX, GROUP_VERSION, KRAFT_VERSION, RINGLOG_REPORTS, RINGLOG_VERSION, SHARE_VERSION,
    STREAMS_VERSION,
};
use crate::metadata::quorum::QuorumState;
use crate::metadata::record::{self, METADATA_VERSION};
use crate::settings::ClusterSettings;
use protocol::messages::RegisterControllerRecord;
use protocol::messages::metadata_records::ControllerFeature;
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// A new cluster whose controller was formatted with these levels.
fn bootstrapped(levels: &[(&str, i16)]) -> Plan {
    let statics = levels.iter().map(|(name, level)| ([BOOTSTRAP_PREFIX, name].concat(), level.to_string())).collect();
    let cluster = Some(ClusterSettings::new(&Values::new()));
    let mut plan =
        Plan::new(MetadataImage::new(Arc::new(BrokerSettings { cluster, statics, ..BrokerSettings::default() })));
    plan.activate();
    plan
}

/// The registration of controller 2, which lacks these features.
fn without(lacking: &[&str]) -> RegisterControllerRecord<'static> {
    let features = features::registered().filter(|(name, ..)| !lacking.contains(name)).map(|(name, min, max)| {
        ControllerFeature { name: name.into(), min_supported_version: min, max_supported_version: max }
    });
    RegisterControllerRecord { controller_id: 2, features: features.collect(), ..Default::default() }
}

/// Whether the consumer protocol is served, which a snapshot must preserve.
fn serves_consumers(plan: &Plan) -> bool {
    let mut restored = MetadataImage::new(Arc::clone(plan.image().settings()));
    plan.image().records().iter().for_each(|record| restored.apply(record).unwrap());
    assert_eq!(restored.serves_consumer_protocol(), plan.image().serves_consumer_protocol());
    restored.serves_consumer_protocol()
}

#[test]
fn only_an_explicit_level_0_disables_the_consumer_protocol() {
    for mut plan in [bootstrapped(&[]), bootstrapped(&[(METADATA_VERSION, 21)])] {
        assert!(serves_consumers(&plan));
        plan.move_feature(GROUP_VERSION, 0, Direction::SafeDowngrade).unwrap();
        assert!(!serves_consumers(&plan));
        plan.update_feature(GROUP_VERSION, 1).unwrap();
        assert!(serves_consumers(&plan));
    }
    assert!(!serves_consumers(&bootstrapped(&[(METADATA_VERSION, 30)])), "formatted with group.version=0");
}

#[test]
fn a_single_node_follows_a_downgrade() {
    let mut plan = Plan::new(MetadataImage::default());
    plan.activate();
    plan.update_feature(GROUP_VERSION, 0).unwrap();
    assert!(!serves_consumers(&plan));
}

#[test]
fn only_a_node_without_a_quorum_address_takes_kraft_version_from_a_feature_record() {
    let mut single = Plan::new(MetadataImage::default());
    single.activate();
    single.update_feature(KRAFT_VERSION, 1).unwrap();
    assert_eq!(single.level(KRAFT_VERSION), 1);

    let bootstrap_servers = vec![raft::Address { host: "controller".to_owned(), port: 9093 }];
    let cluster = Some(ClusterSettings { bootstrap_servers, ..ClusterSettings::new(&Values::new()) });
    let mut image = MetadataImage::new(Arc::new(BrokerSettings { cluster, ..BrokerSettings::default() }));
    single.image().records().iter().for_each(|record| image.apply(record).unwrap());
    let mut member = Plan::new(image);
    assert_eq!(member.level(KRAFT_VERSION), 0);
    assert_eq!(member.update_feature(KRAFT_VERSION, 1).unwrap_err().code, ErrorCode::InvalidUpdateVersion);
}

#[test]
fn bootstrap_levels_are_limited_to_what_is_supported() {
    let plan = bootstrapped(&[(METADATA_VERSION, 99), (GROUP_VERSION, 1), (SHARE_VERSION, 9), ("unknown.version", 1)]);
    assert_eq!(Vec::from_iter(plan.image().levels()), [(GROUP_VERSION, 1), (METADATA_VERSION, 33), (SHARE_VERSION, 2)]);
}

#[test]
fn metadata_version_falls_only_where_no_record_changed() {
    for (from, to, is_safe) in [
        (33, 32, false),
        (32, 31, false),
        (31, 30, true),
        (30, 29, false),
        (29, 23, true),
        (29, 22, false),
        (21, 17, true),
        (8, 7, false),
    ] {
        let mut plan = bootstrapped(&[(METADATA_VERSION, from)]);
        assert!(plan.move_feature(METADATA_VERSION, to, Direction::Upgrade).is_err());
        assert_eq!(plan.update_feature(METADATA_VERSION, to).is_ok(), is_safe, "{from} to {to}");
        assert_eq!(plan.image().metadata_version(), if is_safe { to } else { from });
    }
}

#[test]
fn new_formats_wait_from_an_upgrade_until_it_is_finalized() {
    let mut plan = bootstrapped(&[]);
    assert!(plan.image().allows_new_formats(), "a new cluster has nothing to roll back to");

    plan.register_controller(without(&[RINGLOG_REPORTS, RINGLOG_VERSION]));
    plan.activate();
    assert!(plan.update_feature(RINGLOG_VERSION, 1).unwrap_err().message.contains("Controller 2"));

    plan.register_controller(without(&[]));
    plan.activate();
    assert!(!plan.image().allows_new_formats());

    for level in [1, 0] {
        plan.update_feature(RINGLOG_VERSION, level).unwrap();
        assert_eq!(plan.image().allows_new_formats(), level == 1);
    }
}

#[test]
fn cordons_need_their_metadata_version() {
    let mut plan = bootstrapped(&[(METADATA_VERSION, 29)]);
    let cordon = ConfigChange::Replace(Values::from([("cordoned.log.dirs".to_owned(), "*".to_owned())]));
    assert_eq!(plan.alter_configs(&ConfigResource::Broker(1), &cordon).unwrap_err().code, ErrorCode::InvalidConfig);
    plan.update_feature(METADATA_VERSION, 30).unwrap();
    assert_eq!(plan.alter_configs(&ConfigResource::Broker(1), &cordon), Ok(()));
}

#[test]
fn a_single_node_cluster_ignores_cordons_below_their_metadata_version() {
    let statics = Values::from([("cordoned.log.dirs".to_owned(), "*".to_owned())]);
    let log_dirs = vec![LogDir { path: "/a".to_owned(), is_offline: false }];
    let cluster = Some(ClusterSettings::new(&Values::new()));
    let settings = BrokerSettings { cluster, statics, log_dirs, ..BrokerSettings::default() };
    let quorum = QuorumState::single_voter(settings.node_id, Uuid([7; 16]), "CONTROLLER", "localhost", 9093);
    let (node_id, mut plan) = (settings.node_id, Plan::new(MetadataImage::new(Arc::new(settings)).with_quorum(quorum)));
    assert!(!plan.image().has_peers());

    for (level, is_cordoned) in [(29, false), (30, true)] {
        plan.push(record::feature(METADATA_VERSION, level));
        assert_eq!(plan.image().supports_cordons(), is_cordoned);
        assert_eq!(plan.image().is_fully_cordoned(node_id), is_cordoned);
    }
}

#[test]
fn share_and_streams_groups_wait_for_every_registered_node() {
    for feature in [SHARE_VERSION, STREAMS_VERSION] {
        assert_eq!(bootstrapped(&[]).level(feature), 1);

        let mut plan = bootstrapped(&[(METADATA_VERSION, 30)]);
        plan.register_controller(without(&[feature]));
        assert!(plan.update_feature(feature, 1).unwrap_err().message.contains("Controller 2 does not support"));

        plan.register_controller(without(&[]));
        plan.activate();
        assert_eq!(plan.level(feature), 0, "an upgrade enables nothing");
        for level in [1, 0] {
            plan.update_feature(feature, level).unwrap();
            assert_eq!(plan.level(feature), level);
        }
    }
}

#[test]
fn an_unregistered_controller_no_longer_limits_features() {
    let mut plan = bootstrapped(&[(METADATA_VERSION, 32)]);
    plan.register_controller(without(&[SHARE_VERSION]));
    assert_eq!(plan.unregister_controller(2).unwrap_err().code, ErrorCode::UnsupportedVersion);

    plan.update_feature(METADATA_VERSION, 33).unwrap();
    let outcomes =
        [plan.image().settings().node_id, 2, 2].map(|id| plan.unregister_controller(id).map_err(|why| why.code));
    assert_eq!(outcomes, [Err(ErrorCode::InvalidRequest), Ok(()), Err(ErrorCode::ControllerIdNotRegistered)]);
    assert_eq!(plan.update_feature(SHARE_VERSION, 2), Ok(()));
}
