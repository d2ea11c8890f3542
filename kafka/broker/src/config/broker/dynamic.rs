//! Validates dynamic broker configs. A key that cannot change at run time is rejected with the reason, and so is one
//! that an operator would rely on although it would have no effect.
//!
//! An unknown key is stored, as in Kafka, where plug-ins have their own keys and tools may rely on that. Its value is
//! treated as sensitive.

use super::{BrokerKey, Scope, SettingStatus, base, classify, find, is_of_protection};
use crate::config::layers::Values;
use crate::config::topic_policy;
use crate::config::value::{InvalidValue, words_of};
use std::net::IpAddr;

#[doc(hidden)]
pub use crate::compat::in_dynamic::*;

/// The target of a dynamic config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerTarget {
    /// One broker.
    One,
    /// All brokers.
    All,
}

/// The default of `max.connections.per.ip`: one address leaves a tenth of the connections to others.
pub(crate) fn per_ip_default(connections_max: usize) -> usize {
    connections_max - connections_max / 10
}

/// Keys that are dynamic in Kafka, but that Ringlog reads only at startup.
pub const AT_START: &[&str] = &["config.providers", "listeners", "listener.security.protocol.map"];

/// The most unknown keys in one broker's configs, or in the cluster-wide defaults. Kafka has no limit.
pub const UNKNOWN_MAX: usize = 1_000;

/// Checks all values that are to be set at run time.
pub fn validate(values: &Values, target: BrokerTarget) -> Result<(), InvalidValue> {
    let known = values.keys().filter_map(|name| find(name));
    refuse_all(known.clone().filter(|key| key.scope == Scope::Fixed), "Cannot update these configs dynamically")?;
    let of_listeners = known.clone().filter(|key| key.name.starts_with("ssl."));
    refuse_all(
        of_listeners,
        "These security configs can be dynamically updated only per-listener using the listener prefix",
    )?;
    if target == BrokerTarget::All {
        let of_stores = values.keys().filter(|name| is_of_stores(name)).filter_map(|name| base(name));
        let of_one = known.chain(of_stores).filter(|key| key.scope == Scope::Broker);
        refuse_all(of_one, "Cannot update these configs at default cluster level, broker id must be specified")?;
    }
    values.iter().try_for_each(|(name, value)| validate_one(name, value))?;
    validate_count(values)
}

/// Checks that not too many of a resource's values have names outside the table.
pub(crate) fn validate_count(values: &Values) -> Result<(), InvalidValue> {
    let unknown = values.keys().filter(|name| find(name).is_none()).count();
    if unknown > UNKNOWN_MAX {
        let message = format!("{unknown} unknown broker configs would be stored; the limit is {UNKNOWN_MAX}");
        return Err(InvalidValue::saying("", "", message, "delete some first"));
    }
    Ok(())
}

fn refuse_all<'a>(keys: impl Iterator<Item = &'a BrokerKey>, why: &str) -> Result<(), InvalidValue> {
    let names: Vec<&str> = keys.map(|key| key.name).collect();
    match names.first() {
        None => Ok(()),
        Some(first) => {
            let message = format!("{why}: [{}]", names.join(", "));
            Err(InvalidValue::saying(first, "", message, "changing it requires a restart"))
        }
    }
}

fn validate_one(name: &str, value: &str) -> Result<(), InvalidValue> {
    let refused = |why: &str| {
        let message = format!("Configuration {name} cannot be changed at run time: {why}");
        Err(InvalidValue::saying(name, value, message, why))
    };
    let is_read_at_start = AT_START.contains(&name)
        || name.starts_with("config.providers")
        || base(name).is_some_and(|key| is_of_protection(key.name));
    match classify(name, value)? {
        SettingStatus::Refused(why) => refused(why),
        SettingStatus::Notice(why) if find(name).is_none() && base(name).is_some() => refused(why),
        // A misspelled rule would allow what it is meant to forbid.
        SettingStatus::Unknown if name.starts_with(topic_policy::PREFIX) => {
            refused(&format!("the topic policy has only {}", topic_policy::KEYS.join(", ")))
        }
        SettingStatus::Unknown | SettingStatus::Historic(_) => Ok(()),
        SettingStatus::Used if is_of_stores(name) => Ok(()),
        SettingStatus::Used if is_read_at_start => refused("it is read when the broker starts"),
        SettingStatus::Used if name == PER_IP_OVERRIDES => per_ip_overrides(value).map(drop),
        SettingStatus::Used | SettingStatus::Notice(_) => Ok(()),
    }
}

/// Whether a key configures a listener's keystore or truststore, or a password for them.
pub fn is_of_stores(name: &str) -> bool {
    let is_store = |key: &BrokerKey| {
        ["ssl.keystore.", "ssl.truststore.", "ssl.key.password"].iter().any(|it| key.name.starts_with(it))
    };
    name.starts_with("listener.name.") && base(name).is_some_and(is_store)
}

/// The key of [`per_ip_overrides`].
pub const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";

/// Parses `max.connections.per.ip.overrides` into hosts and limits. A host is an address or a name. Names are resolved
/// later, where blocking is acceptable.
pub fn per_ip_overrides(value: &str) -> Result<Vec<(String, usize)>, InvalidValue> {
    let pair = |text: &str| {
        let (host, count) = text.rsplit_once(':')?;
        let host = host.trim().trim_start_matches('[').trim_end_matches(']');
        let is_host = host.parse::<IpAddr>().is_ok() || !host.is_empty() && !host.contains([' ', ':', '/']);
        is_host.then_some((host.to_owned(), count.trim().parse().ok()?))
    };
    let pairs: Option<Vec<(String, usize)>> = words_of(value).map(pair).collect();
    pairs
        .ok_or_else(|| InvalidValue::new(PER_IP_OVERRIDES, value, "a list of ADDRESS:NUMBER or NAME:NUMBER is allowed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(target: BrokerTarget, pairs: &[(&str, &str)], expect: Result<(), &str>) {
        let got = validate(&crate::testing::values(pairs), target).map_err(|refusal| refusal.message);
        assert_eq!(got, expect.map_err(str::to_owned), "{pairs:?}");
    }

    #[test]
    fn what_changes_at_run_time_and_what_does_not() {
        use BrokerTarget::{All, One};
        check(One, &[("log.retention.ms", "5")], Ok(()));
        check(All, &[("log.retention.ms", "5"), ("num.io.threads", "5")], Ok(()));
        let fixed = "Cannot update these configs dynamically: [auto.create.topics.enable, num.partitions]";
        check(One, &[("num.partitions", "2"), ("auto.create.topics.enable", "false")], Err(fixed));
        let of_one = "Cannot update these configs at default cluster level, broker id must be specified: [listeners]";
        check(All, &[("listeners", "PLAINTEXT://:9")], Err(of_one));
        let number = "Invalid value x for configuration log.retention.ms: Not a number of type LONG";
        check(One, &[("log.retention.ms", "x")], Err(number));
        for unknown in ["my.plug.in", "log.retention.mss", "zookeeper.connect", "rsm.config.x", "listener.name.a.b", ""]
        {
            check(One, &[(unknown, "1")], Ok(()));
            check(All, &[(unknown, "")], Ok(()));
        }
        let of_listeners = "These security configs can be dynamically updated only per-listener using the listener prefix: \
                            [ssl.keystore.location]";
        check(One, &[("ssl.keystore.location", "/k")], Err(of_listeners));
        let listeners = "Configuration listeners cannot be changed at run time: it is read when the broker starts";
        check(One, &[("listeners", "PLAINTEXT://:9")], Err(listeners));
        assert!(validate_one("listener.name.out.ssl.keystore.location", "/k").is_ok());
        assert!(validate_one("listener.name.out.plain.sasl.jaas.config", "JndiLoginModule required;").is_err());
        assert!(validate_one("listener.name.out.sasl.oauthbearer.jwks.endpoint.url", "file:/k").is_err());
        assert!(validate_one("sasl.jaas.config", "x").is_err());
        assert!(validate_one("listener.name.out.max.connections", "5").is_ok());
        assert!(validate_one("listener.name.out.max.connections", "many").is_err());
        assert!(
            validate_one("listener.name.out.max.connection.creation.rate", "5").is_err(),
            "it would have no effect"
        );
        assert!(validate_one(PER_IP_OVERRIDES, "127.0.0.1:5, [::1]:6").is_ok());
        assert!(validate_one(PER_IP_OVERRIDES, "host.example:5,127.0.0.1:6").is_ok());
        assert!(validate_one(PER_IP_OVERRIDES, "host").is_err());
        assert!(validate_one(PER_IP_OVERRIDES, "1::2:3:many").is_err());
    }

    #[test]
    fn unknown_names_are_bounded() {
        let many = |count: usize| (0..count).map(|n| (format!("my.{n}"), "x".to_owned())).collect::<Values>();
        assert_eq!(validate(&many(UNKNOWN_MAX), BrokerTarget::One), Ok(()));
        assert!(validate(&many(UNKNOWN_MAX + 1), BrokerTarget::One).is_err());
    }
}
