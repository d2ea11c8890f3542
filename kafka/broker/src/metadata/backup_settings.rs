//! The static backup settings of all nodes, which must agree because any controller may become the active one.
//!
//! A node registers each as a feature that is never in force, such as `ringlog.setting.remote.log.backup.enable=true`. Of the
//! password it registers only that it has one, and whether that fails to decrypt the backup.

use super::MetadataImage;
use super::backup::{PHASE, SINCE_MS};
use super::features::{HISTORY_SINCE, RINGLOG_VERSION};
use crate::config::backup::{ENABLE, OLD_PASSWORD, PASSWORD};
use crate::config::layers::Source;
use crate::config::remote::URL;
use crate::config::value::boolean;
use crate::config::{Values, broker};
use std::collections::BTreeMap;

const FEATURE_PREFIX: &str = "ringlog.setting.";
const KEY_PREFIX: &str = "remote.log.backup.";

/// The feature of a controller whose password does not decrypt the backup's snapshot.
pub(crate) const WRONG_PASSWORD: &str = "ringlog.backup.wrong.password";

/// A node that supports this [`RINGLOG_VERSION`] registers its settings. Nothing is known of those of an older one.
const REGISTERED_SINCE: i16 = HISTORY_SINCE;

/// What a node has registered.
#[derive(Debug)]
struct Node<'a> {
    id: i32,
    is_voter: bool,
    values: BTreeMap<&'a str, &'a str>,
    has_wrong_password: bool,
}

/// The names of the features that describe a node's static settings.
pub(crate) fn features(statics: &Values) -> impl Iterator<Item = String> {
    compared_keys().filter_map(|key| {
        let value = statics.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())?;
        let shown = if key == URL || broker::is_secret(key) { "set".to_owned() } else { value.to_lowercase() };
        Some(format!("{FEATURE_PREFIX}{key}={shown}"))
    })
}

impl MetadataImage {
    /// Whether this node, as the active controller, is to back the cluster up. A running backup ends only on an explicit
    /// `false`: a cluster-wide one, or one in this node's file that no other voter's contradicts. Below
    /// [`HISTORY_SINCE`] a missing setting counts as `false` in the file, as in release 0.4.
    pub(crate) fn is_backup_enabled(&self) -> bool {
        let Some((value, source)) = self.layers().broker_value(ENABLE) else { return false };
        let is_running = self.backup_value(PHASE).is_some();
        boolean(value.trim()) == Some(true)
            || match source {
                Source::Default if self.has_histories() => is_running,
                Source::Default | Source::Static => {
                    is_running && self.backup_nodes().iter().any(|node| node.wants_backup_besides(self))
                }
                _ => false,
            }
    }

    /// Whether this controller may replace the backup's password without knowing it. Release 0.4 allows that, so it works
    /// below [`HISTORY_SINCE`], once no other voter has the present one.
    pub(crate) fn may_replace_backup_password(&self) -> bool {
        let has_present = |node: &Node<'_>| {
            node.is_voter
                && node.id != self.settings().node_id
                && node.values.contains_key(PASSWORD)
                && !node.has_wrong_password
        };
        !self.has_histories() && !self.backup_nodes().iter().any(has_present)
    }

    /// How the nodes' settings differ, if the backup is enabled or a voter would enable it.
    pub(crate) fn backup_settings_conflict(&self) -> Option<String> {
        let (nodes, layers) = (self.backup_nodes(), self.layers());
        let would_begin = layers.dynamic(ENABLE).is_none() && nodes.iter().any(Node::wants_backup);
        if !would_begin && self.backup_value(SINCE_MS).is_none() {
            return None;
        }

        let mut keys = compared_keys().filter(|key| layers.dynamic(key).is_none());
        keys.find_map(|key| describe_difference(&nodes, key)).or_else(|| {
            let node = nodes.iter().find(|node| node.has_wrong_password)?;
            Some(wrong_password(node.id))
        })
    }

    /// Whether `problem` blames the password of a controller that has since registered a correct one.
    pub(crate) fn is_password_corrected(&self, problem: &str) -> bool {
        self.backup_nodes().iter().any(|node| !node.has_wrong_password && problem == wrong_password(node.id))
    }

    /// The voters and the running brokers, except for those of older releases.
    fn backup_nodes(&self) -> Vec<Node<'_>> {
        let mut voters = Vec::from_iter(self.quorum().voters().into_iter().map(|(id, _)| id));
        if voters.is_empty() {
            voters.extend(self.quorum().last_election_voters());
        }

        let members = self.members();
        let controllers = voters.iter().filter_map(|id| {
            let features = &members.controllers.get(id)?.features;
            Node::of(*id, features.iter().map(|it| (&*it.name, it.max_supported_version)))
        });
        let brokers = members.brokers.values().filter(|it| !it.fenced && !voters.contains(&it.broker_id));
        let brokers = brokers.filter_map(|it| {
            Node::of(it.broker_id, it.features.iter().map(|it| (&*it.name, it.max_supported_version)))
        });
        controllers.map(|node| Node { is_voter: true, ..node }).chain(brokers).collect()
    }
}

/// What to tell the operator of a controller with [`WRONG_PASSWORD`].
pub(crate) fn wrong_password(id: i32) -> String {
    format!(
        "the {PASSWORD} of controller {id} does not decrypt the backup, so it writes no restore point while it is active. \
         Correct it or, to change the password, also set {OLD_PASSWORD}"
    )
}

impl<'a> Node<'a> {
    /// `features` are names with their highest levels.
    fn of(id: i32, features: impl Iterator<Item = (&'a str, i16)> + Clone) -> Option<Node<'a>> {
        let settings = features.clone().filter_map(|(name, _)| name.strip_prefix(FEATURE_PREFIX)?.split_once('='));
        let values = BTreeMap::from_iter(settings);
        let has_wrong_password = features.clone().any(|(name, _)| name == WRONG_PASSWORD);
        let is_known = !values.is_empty()
            || features.into_iter().any(|(name, level)| name == RINGLOG_VERSION && level >= REGISTERED_SINCE);
        is_known.then_some(Node { id, is_voter: false, values, has_wrong_password })
    }

    fn wants_backup(&self) -> bool {
        self.is_voter && self.values.get(ENABLE) == Some(&"true")
    }

    /// This node's registration may still be that of its previous process.
    fn wants_backup_besides(&self, image: &MetadataImage) -> bool {
        self.wants_backup() && self.id != image.settings().node_id
    }
}

/// The old password is left out, because the controllers drop it one by one.
fn compared_keys() -> impl Iterator<Item = &'static str> {
    let names = broker::keys().map(|key| key.name);
    names.filter(|name| *name == URL || (name.starts_with(KEY_PREFIX) && *name != OLD_PASSWORD))
}

/// Brokers do not use the settings that only decide what the controller does.
fn describe_difference(nodes: &[Node<'_>], key: &str) -> Option<String> {
    let is_for_controllers = [ENABLE, PASSWORD, URL].contains(&key) || key.contains(".deleted.");
    let default = broker::find(key)?.default.unwrap_or("not set");
    let mut ids_by_value: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for node in nodes.iter().filter(|node| node.is_voter || !is_for_controllers) {
        ids_by_value.entry(node.values.get(key).copied().unwrap_or(default)).or_default().push(node.id);
    }

    let values = Vec::from_iter(ids_by_value.iter().map(|(value, ids)| format!("{value} on the nodes {ids:?}")));
    (values.len() > 1).then(|| format!("{key} is {}. Give all nodes the same value", values.join(", but ")))
}

#[cfg(test)]
mod tests {
    use super::super::backup::{PROBLEM, RESOURCE, RUNNING};
    use super::super::quorum::QuorumState;
    use super::super::record;
    use super::*;
    use crate::config::backup::INTERVAL_MS;
    use crate::config::resource::ResourceType;
    use crate::testing::{cluster_image, values};
    use protocol::Uuid;
    use protocol::messages::RegisterControllerRecord;
    use protocol::messages::metadata_records::ControllerFeature;

    const ON: (&str, &str) = (ENABLE, "true");
    const OFF: (&str, &str) = (ENABLE, "false");
    const SECRET: (&str, &str) = (PASSWORD, "hunter2");

    fn node(id: i32, is_voter: bool, names: &[String], level: i16) -> Option<Node<'_>> {
        let features = names.iter().map(|name| (name.as_str(), 1)).chain([(RINGLOG_VERSION, level)]);
        Node::of(id, features).map(|node| Node { is_voter, ..node })
    }

    #[test]
    fn only_known_settings_that_a_node_uses_can_differ() {
        let first = Vec::from_iter(features(&values(&[ON, SECRET, ("remote.log.backup.pasword", "hunter2")])));
        assert!(!first.concat().contains("hunter2"), "{first:?}");

        for (statics, is_voter, level, expected) in [
            (&[(ENABLE, " TRUE"), SECRET, (INTERVAL_MS, "30000"), (OLD_PASSWORD, "a")][..], true, 3, None),
            (&[SECRET], true, 3, Some(ENABLE)),
            (&[ON], true, 3, Some(PASSWORD)),
            (&[], true, 3, Some(ENABLE)),
            (&[], true, 2, None),
            (&[], false, 3, None),
            (&[(INTERVAL_MS, "100")], false, 3, Some(INTERVAL_MS)),
        ] {
            let second = Vec::from_iter(features(&values(statics)));
            let nodes = Vec::from_iter(node(1, true, &first, 3).into_iter().chain(node(2, is_voter, &second, level)));
            assert_eq!(compared_keys().find(|key| describe_difference(&nodes, key).is_some()), expected, "{statics:?}");
        }
    }

    /// The image of node 1 at this level, where the voter 2 has registered `names`.
    fn image(own: &[(&str, &str)], names: impl Iterator<Item = String>, level: i16) -> MetadataImage {
        let mut image = cluster_image(own);
        *image.quorum_mut() = QuorumState::single_voter(2, Uuid([2; 16]), "CONTROLLER", "localhost", 9093);
        let features = Vec::from_iter(names.map(|name| ControllerFeature { name: name.into(), ..Default::default() }));
        image.apply(&RegisterControllerRecord { controller_id: 2, features, ..Default::default() }.into()).unwrap();
        image.apply(&record::feature(RINGLOG_VERSION, level)).unwrap();
        image
    }

    #[test]
    fn a_running_backup_ends_only_on_an_explicit_false() {
        for (own, other, dynamic, is_running, level, expected) in [
            (&[][..], OFF, None, true, 3, true),
            (&[], ON, None, false, 3, false),
            (&[OFF], ON, None, true, 3, true),
            (&[OFF], OFF, None, true, 3, false),
            (&[ON], ON, Some("false"), true, 3, false),
            (&[], SECRET, None, true, 3, true),
            // Release 0.4 ends it when the dynamic setting is deleted, but one file must not decide.
            (&[], SECRET, None, true, 2, false),
            (&[], ON, None, true, 2, true),
        ] {
            let mut image = image(own, features(&values(&[other])), level);
            for record in [
                record::config(ResourceType::Broker, "", ENABLE, dynamic),
                record::config(ResourceType::Broker, RESOURCE, PHASE, is_running.then_some(RUNNING)),
            ] {
                image.apply(&record).unwrap();
            }
            assert_eq!(image.is_backup_enabled(), expected, "{own:?} {other:?} {dynamic:?} {is_running} {level}");
        }
    }

    #[test]
    fn the_status_stops_blaming_a_controller_whose_password_was_corrected() {
        for is_wrong in [true, false] {
            let statics = values(&[ON, SECRET]);
            let names = features(&statics).chain(is_wrong.then(|| WRONG_PASSWORD.to_owned()));
            let mut image = image(&[ON, SECRET], names, 3);
            for (key, value) in [(SINCE_MS, "0"), (PROBLEM, &wrong_password(2))] {
                image.apply(&record::config(ResourceType::Broker, RESOURCE, key, Some(value))).unwrap();
            }
            assert_eq!(image.backup_status(0).unwrap().problem, is_wrong.then(|| wrong_password(2)));
        }
    }

    #[test]
    fn below_level_3_the_password_changes_once_no_voter_has_the_present_one() {
        for (is_other_wrong, level, expected) in [(true, 2, true), (false, 2, false), (true, 3, false)] {
            let statics = values(&[ON, SECRET]);
            let names = features(&statics).chain(is_other_wrong.then(|| WRONG_PASSWORD.to_owned()));
            let image = image(&[ON, SECRET], names, level);
            assert_eq!(image.may_replace_backup_password(), expected, "{is_other_wrong} {level}");
        }
    }
}
