//! Checks each setting against the `broker` crate's table of keys: it is used, reported as having no effect, or
//! refused.

use super::{
    ConfigError, Level, Notice, RawConfig, console, expected, is_tls_or_sasl_key, listener_security, listeners,
};
use broker::config::broker::{self as table, SettingStatus};
use broker::config::value::boolean;
use broker::internal::REMOTE_STORAGE_URL;

const TIERING_ENABLED: &str = "remote.log.storage.system.enable";

impl RawConfig {
    /// Checks every setting. Unknown keys are kept, so that DescribeConfigs lists them.
    pub(super) fn validate(&self, notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
        self.validate_tiering(notices)?;
        let plaintext = listeners::are_plaintext(self) && !console::has_tls(self);
        for (key, (value, place)) in &self.settings {
            let mut notify = |level, text: String| {
                notices.push(Notice { level, place: place.clone(), key: key.clone(), text });
            };
            let of_tls = table::base(key).filter(|known| known.name.starts_with("ssl."));
            let has_tls = self.transports.quic || (self.has_quic_links() && !key.ends_with("ssl.client.auth"));
            let is_default =
                table::find(key).is_some_and(|known| known.default.unwrap_or_default().eq_ignore_ascii_case(value));
            let nearest = || cli::suggest::nearest(key, table::keys().map(|known| known.name));
            let hint =
                || nearest().map(|nearest| format!("; did you mean {}?", place.spell(nearest))).unwrap_or_default();

            match table::classify(key, value) {
                Err(refusal) => {
                    // A rule of the topic policy has a syntax beyond its type.
                    let typed = table::find(key).filter(|_| !key.starts_with("topic.policy."));
                    let expected = typed.map_or(refusal.allowed, expected::values_of);
                    return Err(self.unexpected(key, expected));
                }
                Ok(SettingStatus::Refused(_)) if plaintext && has_tls && of_tls.is_some() => {
                    notify(
                        Level::WithoutEffect,
                        "accepted, without effect: QUIC has TLS 1.3 with its own ciphers".to_owned(),
                    );
                }
                Ok(SettingStatus::Used | SettingStatus::Refused(_))
                    if plaintext && is_tls_or_sasl_key(key) && !(has_tls && of_tls.is_some()) && !is_default =>
                {
                    notify(Level::WithoutEffect, "accepted, without effect: every listener is plaintext".to_owned());
                }
                Ok(SettingStatus::Refused(why)) if table::base(key).is_none() => {
                    return Err(self.refused(key, why.to_owned() + &hint()));
                }
                Ok(SettingStatus::Refused(why)) if key.ends_with(".policy.class.name") => {
                    return Err(self.refused(key, format!("{why}; use the topic.policy.* settings instead")));
                }
                Ok(SettingStatus::Refused(why)) => return Err(self.refused(key, why)),
                Ok(SettingStatus::Used) => {}
                Ok(SettingStatus::Notice(why)) => {
                    notify(Level::WithoutEffect, format!("accepted, without effect: {why}"))
                }
                Ok(SettingStatus::Historic(_)) if listeners::is_legacy_key_in_use(self, key) => {}
                Ok(SettingStatus::Historic(why)) => notify(Level::WithoutEffect, format!("ignored: {why}")),
                // Bitnami's image reads the value of a variable that ends in `_FILE` from that file.
                Ok(SettingStatus::Unknown) if key.strip_suffix(".file") == Some(listener_security::AUTHORIZER) => {
                    return Err(self.refused(
                        key,
                        "ignoring it would leave access unrestricted; give the value itself, without _FILE",
                    ));
                }
                Ok(SettingStatus::Unknown) if !plaintext && nearest() == Some(listener_security::AUTHORIZER) => {
                    return Err(self.refused(
                        key,
                        format!("it is unknown, and ignoring it would leave access unrestricted{}", hint()),
                    ));
                }
                Ok(SettingStatus::Unknown) => notify(Level::Warning, format!("unknown and ignored{}", hint())),
            }
        }
        Ok(())
    }

    /// `remote.log.storage.system.enable=true` requires a bucket URL, because Kafka's `RemoteStorageManager` plug-ins
    /// cannot be loaded.
    fn validate_tiering(&self, notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
        let is_enabled = self.value(TIERING_ENABLED).and_then(|value| boolean(value.trim()));
        match (is_enabled, self.is_set(REMOTE_STORAGE_URL)) {
            (Some(true), false) => {
                let why = format!(
                    "tiered storage needs {REMOTE_STORAGE_URL}, which replaces remote.log.storage.manager.class.name. \
                     If a topic of Kafka has remote.storage.enable=true, copy the cluster with `ringlog mirror`; \
                     otherwise set the URL or remove this setting"
                );
                return Err(self.refused(TIERING_ENABLED, why));
            }
            (Some(false), true) => notices
                .push(self.warning(TIERING_ENABLED, format!("no effect: {REMOTE_STORAGE_URL} enables tiered storage"))),
            _ => {}
        }
        Ok(())
    }
}
