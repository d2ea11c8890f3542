//! The topics that clients were allowed lately. A producer asks the same thousands of times a second, and a decision among many rules costs
//! a sixth of a small request. Refusals are not kept: each is a line of the audit log.

use crate::Client;
use crate::client::Identity;
use protocol::ApiKey;
use security::acl::Acls;
use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::Arc;

/// Permissions that a shard keeps; a new one takes the place that its hash names.
const PLACES: usize = 4096;

/// One shard's: the rules, what they have allowed, and the place that was asked for last.
#[derive(Debug, Default)]
pub(crate) struct Granted(RefCell<(Arc<Acls>, Vec<Option<Grant>>, usize)>);

#[derive(Debug)]
struct Grant {
    /// Held, so that its address stays its own.
    identity: Option<Arc<Identity>>,
    host: IpAddr,
    key: ApiKey,
    topic: Box<str>,
}

impl Granted {
    /// Whether `rules` let a client name a topic in requests of `key`; `decide` says so where that is not known.
    pub(super) fn allows(
        &self,
        rules: &Arc<Acls>,
        client: &Client,
        key: ApiKey,
        topic: &str,
        decide: impl FnOnce() -> bool,
    ) -> bool {
        let (known, grants, last) = &mut *self.0.borrow_mut();
        if !Arc::ptr_eq(known, rules) || grants.is_empty() {
            *known = Arc::clone(rules);
            grants.clear();
            grants.resize_with(PLACES, || None);
        }
        let host = client.peer.ip();
        let address = |identity: &Option<Arc<Identity>>| identity.as_ref().map(Arc::as_ptr);
        let is_same = |it: &Grant| {
            (address(&it.identity), it.host, it.key, &*it.topic) == (address(&client.identity), host, key, topic)
        };
        // A connection's requests come in a row, so most need no hash.
        if grants[*last].as_ref().is_some_and(is_same) {
            return true;
        }
        let seed = usize::from(client.peer.port()) ^ (key as usize) << 8;
        *last = topic.bytes().fold(seed, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into())) % PLACES;
        let place = &mut grants[*last];
        if place.as_ref().is_some_and(is_same) {
            return true;
        }
        let is_allowed = decide();
        // No topic has a longer name.
        if is_allowed && topic.len() <= usize::from(u8::MAX) {
            *place = Some(Grant { identity: client.identity.clone(), host, key, topic: topic.into() });
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_is_of_one_client_key_and_topic_and_ends_with_its_rules() {
        let at = |host: &str| Client::new(format!("{host}:7").parse().unwrap(), "10.0.0.9:9".parse().unwrap());
        let (granted, rules, alice) =
            (Granted::default(), Arc::default(), at("10.0.0.1").with_subject(Some("a".into())));
        let is_kept =
            |rules: &Arc<Acls>, client: &Client, key, topic| granted.allows(rules, client, key, topic, || false);
        // "Aa" and "BB" have the same place.
        assert!(granted.allows(&rules, &alice, ApiKey::Produce, "Aa", || true));
        assert!(is_kept(&rules, &alice, ApiKey::Produce, "Aa"));
        assert!(!is_kept(&rules, &alice, ApiKey::Produce, "BB") && !is_kept(&rules, &alice, ApiKey::Fetch, "Aa"));
        for other in [at("10.0.0.1"), Client { identity: alice.identity.clone(), ..at("10.0.0.2") }] {
            assert!(!is_kept(&rules, &other, ApiKey::Produce, "Aa"));
        }
        assert!(!is_kept(&Arc::default(), &alice, ApiKey::Produce, "Aa"));
    }
}
