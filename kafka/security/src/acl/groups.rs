//! The groups of an authenticated user, which ACLs name as `Group:NAME`. They are unrelated to consumer groups.

use std::collections::BTreeSet;

/// Precedes a group's name in a principal.
pub const GROUP_PREFIX: &str = "Group:";
/// Matches any user who is in a group.
const ANY_GROUP: &str = "Group:*";

/// The most groups of one user. Microsoft Entra ID puts up to 200 into a token.
const COUNT_MAX: usize = 256;
/// The most bytes in the names of one user's groups. Each connection holds them, and each forwarded request.
const BYTES_MAX: usize = 16 << 10;

/// The groups of one user. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    /// As `Group:NAME`, sorted and distinct.
    principals: Vec<String>,
}

impl Groups {
    /// No groups.
    pub const NONE: &Groups = &Groups { principals: Vec::new() };

    /// The groups with these names, apart from empty ones. `None` if there are more than 256, or their names exceed
    /// 16 KiB. The list is never truncated, because a DENY may apply to any of them.
    pub fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<Groups> {
        let (mut distinct, mut bytes) = (BTreeSet::new(), 0);
        for name in names {
            if !name.is_empty() && distinct.insert(name) {
                bytes += name.len();
            }
            if distinct.len() > COUNT_MAX || bytes > BYTES_MAX {
                return None;
            }
        }
        Some(Groups { principals: distinct.into_iter().map(|name| [GROUP_PREFIX, name].concat()).collect() })
    }

    /// Whether there is no group.
    pub fn is_empty(&self) -> bool {
        self.principals.is_empty()
    }

    /// Their names, sorted.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.principals.iter().map(|principal| &principal[GROUP_PREFIX.len()..])
    }

    /// Whether `principal` is one of these groups.
    pub(super) fn contains(&self, principal: &str) -> bool {
        self.principals.binary_search_by(|own| own.as_str().cmp(principal)).is_ok()
    }

    /// Whether an ACL for `principal` applies to a member of these groups.
    pub(super) fn matches(&self, principal: &str) -> bool {
        self.contains(principal) || (principal == ANY_GROUP && !self.is_empty())
    }

    /// All principals that [match](Self::matches).
    pub(super) fn matching(&self) -> impl Iterator<Item = &str> {
        self.principals.iter().map(String::as_str).chain((!self.is_empty()).then_some(ANY_GROUP))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_bounded_in_number_and_size() {
        let count = |names: &[String]| Groups::new(names.iter().map(String::as_str)).map(|it| it.names().len());
        let numbered = |count: usize| Vec::from_iter((0..count).map(|number| number.to_string()));

        assert_eq!([count(&numbered(COUNT_MAX)), count(&numbered(COUNT_MAX + 1))], [Some(COUNT_MAX), None]);
        assert_eq!([BYTES_MAX, BYTES_MAX + 1].map(|bytes| count(&["g".repeat(bytes)])), [Some(1), None]);
        assert_eq!(count(&[vec!["same".to_owned(); 1_000], vec![String::new()]].concat()), Some(1));
    }
}
