//! The ids of groups, members and static instances, and the tokens that match responses to requests. String ids are
//! reference-counted, because timers, maps and records all hold them.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub(crate) struct $name(Arc<str>);

        impl $name {
            /// The id as a string.
            pub(crate) fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.into())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(text.into())
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }
    };
}

text_id! {
    /// The `group.id` of a group's members.
    GroupId
}

text_id! {
    /// The id of a member. In a classic group the coordinator generates it from a prefix, a dash and a random UUID.
    MemberId
}

text_id! {
    /// `group.instance.id` of a static member (KIP-345).
    InstanceId
}

/// Identifies a request that waits for its response. The coordinator's caller chooses it, and gets exactly one reply
/// for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct RequestTicket(pub(crate) u64);

/// Identifies an append in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct AppendToken(pub(crate) u64);

/// Distinguishes a group from an earlier, deleted group with the same id. A coordinator never reuses a number. It is
/// unrelated to a broker's incarnation id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Incarnation(pub(crate) u64);

/// A generator of member ids. The caller supplies the random seed.
#[derive(Debug)]
pub(crate) struct MemberIds {
    state: u128,
}

impl MemberIds {
    /// Ids from a seed that no earlier process and no other shard used.
    pub(crate) fn new(seed: u128) -> Self {
        Self { state: seed }
    }

    /// `prefix-uuid`, as Kafka forms it from the client id or the instance id.
    pub(crate) fn next(&mut self, prefix: &str) -> MemberId {
        let mut bits = u128::from(self.word()) << 64 | u128::from(self.word());
        // Version 4 and variant 1 of RFC 9562.
        bits = bits & !(0xf << 76) | 0x4 << 76;
        bits = bits & !(0x3 << 62) | 0x2 << 62;
        let a = bits >> 96;
        let b = bits >> 80 & 0xffff;
        let c = bits >> 64 & 0xffff;
        let d = bits >> 48 & 0xffff;
        let e = bits & 0xffff_ffff_ffff;
        MemberId::from(format!("{prefix}-{a:08x}-{b:04x}-{c:04x}-{d:04x}-{e:012x}"))
    }

    /// A UUID in Kafka's base64 form, for a member of a consumer group that did not choose its own id.
    pub(crate) fn next_uuid(&mut self) -> MemberId {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.word().to_be_bytes());
        bytes[8..].copy_from_slice(&self.word().to_be_bytes());
        MemberId::from(protocol::Uuid(bytes).to_string())
    }

    /// The next 64 bits: a Weyl sequence over 128 bits through the finaliser of splitmix64.
    fn word(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        crate::random::mix((self.state >> 64) as u64 ^ (self.state as u64).rotate_left(32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn member_ids_are_a_prefix_and_a_version_4_uuid() {
        let mut ids = MemberIds::new(7);
        let id = ids.next("consumer-1");
        let uuid = id.as_str().strip_prefix("consumer-1-").unwrap();
        let lengths: Vec<usize> = uuid.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 12]);
        assert_eq!(uuid.as_bytes()[14], b'4');
        assert!(matches!(uuid.as_bytes()[19], b'8' | b'9' | b'a' | b'b'));
    }

    #[test]
    fn member_ids_do_not_repeat() {
        let mut ids = MemberIds::new(0);
        let seen: HashSet<MemberId> = (0..10_000).map(|_| ids.next("m")).collect();
        assert_eq!(seen.len(), 10_000);
    }
}
