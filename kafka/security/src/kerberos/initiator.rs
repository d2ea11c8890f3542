//! The client side of GSSAPI: its settings, and the two messages that it sends. `tickets` obtains and renews the tickets.

use super::entry::Entry;
use super::library;
use super::tickets::{Attempt, Renewal, TicketSource};
use super::{MECHANISM, NO_SECURITY_LAYER, jvm_properties};
use crate::sasl::jaas::{self, Options};
use crate::settings::{Keys, SettingError};
use std::sync::Arc;

const SERVICE: &str = "sasl.kerberos.service.name";

/// A client's Kerberos credentials.
#[derive(Debug)]
pub(crate) struct Initiator(Arc<TicketSource>);

impl Initiator {
    /// Reads a client's `sasl.jaas.config`, librdkafka's `sasl.kerberos.keytab` and `sasl.kerberos.principal`, or the
    /// `KafkaClient` section of the JAAS file in `KAFKA_OPTS`. Without any, it uses the ticket cache. Returns `None` if the
    /// client has another `mechanism`, or has none and nothing points to Kerberos. Blocks.
    pub(crate) fn of_client(keys: Keys<'_>, mechanism: Option<&str>) -> Result<Option<Initiator>, SettingError> {
        let has_other_module = keys.get(jaas::KEY).is_some_and(|line| !line.contains(jaas::KERBEROS));
        if mechanism.map_or(has_other_module, |name| !name.eq_ignore_ascii_case(MECHANISM)) {
            return Ok(None);
        }

        let properties = jvm_properties();
        let keys = keys.with_system_properties(&properties);
        let options = match keys.get("sasl.kerberos.keytab").filter(|_| keys.get(jaas::KEY).is_none()) {
            Some(keytab) => {
                let key = "sasl.kerberos.principal";
                let principal = keys.get(key).ok_or_else(|| keys.error(key, "a keytab needs it"))?;
                Some(options([("useKeyTab", "true"), ("keyTab", keytab), ("principal", principal)]))
            }
            None => jaas::of_kerberos_client(keys)?,
        };
        if options.is_none() && mechanism.is_none() && keys.get(SERVICE).is_none() {
            return Ok(None);
        }

        let options = options.unwrap_or_else(|| self::options([("useTicketCache", "true")]));
        Initiator::new(keys, jaas::KEY, &options).map(Some)
    }

    /// Reads the credentials that a node presents to other nodes: those of its own listener. `key` is the setting that
    /// names the mechanism.
    pub(crate) fn of_node(keys: Keys<'_>, key: &str, jaas_file: Option<&str>) -> Result<Initiator, SettingError> {
        let entry_key = jaas::kerberos_key(keys);
        let options = jaas::of_kerberos_listener(keys, jaas_file)?.ok_or_else(|| {
            keys.error(key, format!("GSSAPI (Kafka's default) needs a keytab in {entry_key}; or set another mechanism"))
        })?;
        Initiator::new(keys, &entry_key, &options)
    }

    fn new(keys: Keys<'_>, key: &str, options: &Options) -> Result<Initiator, SettingError> {
        let service = match (keys.get(SERVICE), options.get("serviceName")) {
            (Some(one), Some(other)) if one != other => {
                return Err(keys.error(SERVICE, "it differs from serviceName in the JAAS entry; set only one"));
            }
            (one, other) => one.or(other.map(String::as_str)).unwrap_or("kafka"),
        };
        if service.contains(['/', '@']) {
            return Err(keys.error(SERVICE, "expected only the first part of the broker's principal, such as kafka"));
        }
        Ok(Initiator(TicketSource::new(service, Entry::for_login(keys, key, options)?, Renewal::read(keys)?)))
    }

    /// Checks the library and the keytab, without contacting the KDC; blocks.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.0.check()
    }

    /// Whether [`Initiator::first_token`] can do without the KDC. Does not block.
    pub(crate) fn has_ticket(&self, host: &str) -> bool {
        self.0.has_ticket(host)
    }

    /// The first message for the broker at `host`; blocks. Like Java, it requests no mutual authentication: only the
    /// service's key can sign the offer that follows.
    pub(crate) fn first_token(&self, host: &str) -> Result<(Vec<u8>, Attempt), String> {
        self.0.initiate(host)
    }

    /// Verifies the broker's offer, and returns the last message; blocks.
    pub(crate) fn last_token(attempt: &Attempt, offer: &[u8]) -> Result<Vec<u8>, String> {
        let (library, context) = (library::load()?, &attempt.context);
        let offer = library
            .unwrap(context, offer)
            .map_err(|error| error.to_string())?
            .map_err(|error| format!("it does not prove that it has the service's Kerberos key: {error}"))?;
        attempt.confirm();
        if offer.len() != NO_SECURITY_LAYER.len() || offer[0] & NO_SECURITY_LAYER[0] == 0 {
            return Err("it requires a SASL security layer, which Kafka's protocol does not have".to_owned());
        }
        library.wrap(context, &NO_SECURITY_LAYER).map_err(|error| error.to_string())
    }
}

fn options<const N: usize>(pairs: [(&str, &str); N]) -> Options {
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}
