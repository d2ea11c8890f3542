//! Detects duplicate keys in JSON objects. `serde_json` keeps the last value, which would silently drop rows of a plan.

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeSet;
use std::fmt;

/// The keys that the tools read. Others may repeat, because people use them for comments.
const KEYS: [&str; 7] = ["partitions", "topics", "topic", "partition", "replicas", "log_dirs", "offset"];

/// Fails with the repeated key and its position, or if `text` is not JSON.
pub(super) fn check(text: &str) -> Result<(), serde_json::Error> {
    serde_json::from_str::<Unique>(text).map(drop)
}

/// Any JSON value whose objects have unique keys.
struct Unique;

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Unique)
    }
}

impl<'de> Visitor<'de> for Unique {
    type Value = Unique;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Unique, A::Error> {
        let mut keys = BTreeSet::new();
        while let Some(key) = map.next_key::<String>()? {
            if let Some(key) = keys.replace(key).filter(|key| KEYS.contains(&key.as_str())) {
                return Err(de::Error::custom(format_args!("the key `{key}` is repeated")));
            }
            map.next_value::<Unique>()?;
        }
        Ok(Unique)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Unique, A::Error> {
        while items.next_element::<Unique>()?.is_some() {}
        Ok(Unique)
    }

    fn visit_str<E>(self, _: &str) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Unique, E> {
        Ok(Unique)
    }

    fn visit_unit<E>(self) -> Result<Unique, E> {
        Ok(Unique)
    }
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn only_a_key_repeated_in_one_object_fails() {
        let valid =
            r#"{"//": null, "//": true, "topics": [{"topic": "a", "offset": -1}, {"topic": 1, "offset": 1.5}]}"#;
        assert!(check(valid).is_ok());
        let error = check("{\"topics\": [{\"topic\": 1,\n\"topic\": 2}]}").expect_err("repeated");
        assert_eq!(error.to_string(), "the key `topic` is repeated at line 2 column 7");
    }
}
