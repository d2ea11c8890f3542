//! Keeps an operator's log filter working for the loggers that were renamed since release 0.3. A logger is named as
//! its module, so it moves with the code.

/// Each logger of release 0.3 that was renamed, with a logger that has its events now.
const RENAMED: &[(&str, &str)] = &[
    ("engine::embedded::recovery", "engine::embedded::control"),
    ("engine::io::uring::end", "engine::io::uring::teardown"),
    ("engine::log::journal::replay", "engine::log::recovery::journal"),
    ("engine::log::place", "engine::log::dirs::partition_dir"),
    ("engine::log::reader", "engine::log::read::reader"),
    ("engine::log::recovery::topic_file", "engine::log::recovery::topic_id"),
    ("engine::log::repair::lost_markers", "engine::log::maintenance::repair::lost_markers"),
    ("engine::log::repair::salvage", "engine::log::maintenance::repair::salvage"),
    ("engine::log::set::compact", "engine::log::maintenance::compact"),
    ("engine::log::set::health", "engine::log::set::failure"),
    ("engine::log::set::outcome", "engine::log::set::create"),
    ("engine::log::set::relocate", "engine::log::maintenance::relocate"),
    ("engine::log::set::remove", "engine::log::set::delete"),
    ("engine::log::set::repair", "engine::log::maintenance::repair::repairer"),
    ("engine::log::set::retain", "engine::log::maintenance::segment_removal"),
    ("engine::log::set::retain", "engine::log::set::retention"),
    ("engine::log::set::scrub", "engine::log::maintenance::scrub"),
    ("broker::partition::convert", "broker::partition::legacy::convert"),
    ("broker::partition::disk", "broker::partition::fetch::disk"),
    ("broker::partition::follow", "broker::partition::replication::follower"),
    ("broker::partition::mark", "broker::partition::producers::expiration"),
    ("broker::partition::missing_start", "broker::partition::repair::missing_start"),
    ("broker::partition::observe", "broker::partition::region"),
    ("broker::partition::salvage", "broker::partition::repair::salvage"),
    ("broker::partition::source_check", "broker::partition::repair::source_check"),
    ("broker::partition::step_aside", "broker::partition::replication::reports"),
    ("broker::partition::strays", "broker::partition::lifecycle::strays"),
    ("broker::serve::follow_image", "broker::serve::apply_metadata"),
    ("broker::serve::login", "broker::serve::authentication"),
];

/// Adds a directive to `filter` for each renamed logger that it selects only by the old name.
pub(super) fn with_new_names(filter: &str) -> String {
    // A directive applies to every logger whose name starts with its own. The longest one wins.
    let directives: Vec<_> =
        filter.split(',').map(str::trim).map(|it| it.split_once('=').unwrap_or((it, "trace"))).collect();
    let directive_for = |logger: &str| {
        directives.iter().copied().filter(|(name, _)| logger.starts_with(name)).max_by_key(|(name, _)| name.len())
    };

    let mut extended = vec![filter.to_owned()];
    for (old, new) in RENAMED {
        let Some((name, level)) = directive_for(old).filter(|(name, _)| !new.starts_with(name)) else { continue };

        // A directive that was written for the new name takes precedence.
        if directive_for(new).is_none_or(|(other, _)| name.starts_with(other)) {
            extended.push(format!("{new}={level}"));
        }
    }
    extended.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_an_old_name_also_selects_the_new_one() {
        for (filter, added) in [
            ("info", ""),
            ("warn,engine=debug,broker::partition=trace", ""),
            ("info,broker::serve::login=debug", ",broker::serve::authentication=debug"),
            ("broker=info,broker::serve::login=off", ",broker::serve::authentication=off"),
            ("broker::serve::login", ",broker::serve::authentication=trace"),
            ("broker::serve::login=debug,broker::serve::authentication=warn", ""),
            ("engine::log::journal=debug", ",engine::log::recovery::journal=debug"),
        ] {
            assert_eq!(with_new_names(filter), format!("{filter}{added}"));
        }
    }
}
