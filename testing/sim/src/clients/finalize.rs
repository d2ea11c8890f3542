//! Raises `ringlog.version` in most runs, so that both formats of the journal meet the faults.

use crate::actor::Actor;
use crate::checks::Checked;
use broker::internal::JOURNALED_CREATION_SINCE;
use broker::metadata::features::RINGLOG_VERSION;
use protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

const UPGRADE: i8 = 1;

pub(crate) async fn raise_ringlog_version(mut me: Actor) -> Checked {
    if me.rng.below(4) == 0 {
        return Ok(());
    }

    let request = upgrade(JOURNALED_CREATION_SINCE);
    while !me.scene.is_ending.get() {
        let to = me.any_node();
        if me.call(to, 2, &request).await?.is_some_and(|reply| reply.read().error_code == 0) {
            break;
        }
        me.sleep(200).await;
    }
    Ok(())
}

pub(super) fn upgrade(level: i16) -> UpdateFeaturesRequest<'static> {
    let update = FeatureUpdateKey {
        feature: RINGLOG_VERSION.into(),
        max_version_level: level,
        upgrade_type: UPGRADE,
        ..Default::default()
    };
    UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() }
}
