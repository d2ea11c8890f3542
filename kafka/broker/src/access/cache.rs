//! A cache of the topic authorizations that succeeded. A producer repeats the same check thousands of times per second,
//! and with many ACLs it costs a sixth of a small request. Denials are not cached, because each goes to the audit log.

use crate::Client;
use crate::client::Principal;
use protocol::ApiKey;
use security::acl::Acls;
use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::Arc;

/// The size of the cache. It is direct-mapped: a new entry replaces the one with the same hash.
const SLOTS: usize = 4096;

/// One shard's cache: the ACLs that it is valid for, its slots, and the slot that was used last.
#[derive(Debug, Default)]
pub(crate) struct AclCache(RefCell<(Arc<Acls>, Vec<Option<Grant>>, usize)>);

#[derive(Debug)]
struct Grant {
    /// Compared by address, so another session's groups never count. Holding it keeps the address from being reused.
    identity: Option<Arc<Principal>>,
    host: IpAddr,
    key: ApiKey,
    topic: Box<str>,
}

impl AclCache {
    /// Whether `acls` let a client use a topic in the API `key`. On a cache miss, `decide` is called.
    pub(super) fn allows(
        &self,
        acls: &Arc<Acls>,
        client: &Client,
        key: ApiKey,
        topic: &str,
        decide: impl FnOnce() -> bool,
    ) -> bool {
        let (cached_acls, grants, last) = &mut *self.0.borrow_mut();
        if !Arc::ptr_eq(cached_acls, acls) || grants.is_empty() {
            *cached_acls = Arc::clone(acls);
            grants.clear();
            grants.resize_with(SLOTS, || None);
        }

        let host = client.peer.ip();
        let address = |identity: &Option<Arc<Principal>>| identity.as_ref().map(Arc::as_ptr);
        let is_same = |it: &Grant| {
            (address(&it.identity), it.host, it.key, &*it.topic) == (address(&client.identity), host, key, topic)
        };

        // A connection's requests arrive consecutively, so most need no hash.
        if grants[*last].as_ref().is_some_and(is_same) {
            return true;
        }

        let seed = usize::from(client.peer.port()) ^ (key as usize) << 8;
        *last = topic.bytes().fold(seed, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into())) % SLOTS;
        let slot = &mut grants[*last];
        if slot.as_ref().is_some_and(is_same) {
            return true;
        }

        let is_allowed = decide();
        // No topic has a longer name.
        if is_allowed && topic.len() <= usize::from(u8::MAX) {
            *slot = Some(Grant { identity: client.identity.clone(), host, key, topic: topic.into() });
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_covers_one_client_api_and_topic_until_the_acls_change() {
        let at = |host: &str| Client::new(format!("{host}:7").parse().unwrap(), "10.0.0.9:9".parse().unwrap());
        let (cache, acls, alice) = (AclCache::default(), Arc::default(), at("10.0.0.1").with_subject(Some("a".into())));
        let is_cached =
            |acls: &Arc<Acls>, client: &Client, key, topic| cache.allows(acls, client, key, topic, || false);
        // "Aa" and "BB" have the same hash.
        assert!(cache.allows(&acls, &alice, ApiKey::Produce, "Aa", || true));
        assert!(is_cached(&acls, &alice, ApiKey::Produce, "Aa"));
        assert!(!is_cached(&acls, &alice, ApiKey::Produce, "BB") && !is_cached(&acls, &alice, ApiKey::Fetch, "Aa"));
        for other in [at("10.0.0.1"), Client { identity: alice.identity.clone(), ..at("10.0.0.2") }] {
            assert!(!is_cached(&acls, &other, ApiKey::Produce, "Aa"));
        }
        assert!(!is_cached(&Arc::default(), &alice, ApiKey::Produce, "Aa"));
    }
}
