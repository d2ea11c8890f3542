//! Applies IncrementalAlterConfigs operations (KIP-339) to the configs of one resource. Each resource type validates
//! its own values, and the [controller](crate::controller) checks that the resource exists.

use super::layers::Values;
use super::value::{Kind, joined, words_of};

/// An operation on one key, with Kafka's number for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Operation {
    /// Sets the value.
    Set = 0,
    /// Removes the override, so that the next layer applies.
    Delete = 1,
    /// Appends the items that the list does not contain yet.
    Append = 2,
    /// Removes the items from the list.
    Subtract = 3,
}

impl Operation {
    /// The operation of that number.
    pub fn of(number: i8) -> Option<Self> {
        [Self::Set, Self::Delete, Self::Append, Self::Subtract].into_iter().find(|known| *known as i8 == number)
    }

    /// Its name as tools print it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Delete => "DELETE",
            Self::Append => "APPEND",
            Self::Subtract => "SUBTRACT",
        }
    }
}

/// One step of an alteration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The key.
    pub key: String,
    /// The operation.
    pub operation: Operation,
    /// The operand. [`Operation::Delete`] ignores it.
    pub value: String,
}

/// APPEND or SUBTRACT was requested for a key that is not a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotAList {
    /// The key.
    pub key: String,
    /// The requested operation.
    pub operation: Operation,
}

/// The config keys of one resource type.
pub trait Keys {
    /// The type of a key's values.
    fn kind(&self, key: &str) -> Option<Kind>;
    /// The value that applies without an override. APPEND and SUBTRACT start from it.
    fn standing(&self, key: &str) -> String;
}

/// Returns `values` with all steps applied. If any step fails, none is applied.
pub fn apply(values: &Values, steps: &[Step], keys: &impl Keys) -> Result<Values, NotAList> {
    let mut altered = values.clone();
    for step in steps {
        if step.operation == Operation::Delete {
            altered.remove(&step.key);
            continue;
        }
        let value = match step.operation {
            Operation::Append | Operation::Subtract if keys.kind(&step.key) != Some(Kind::List) => {
                return Err(NotAList { key: step.key.clone(), operation: step.operation });
            }
            Operation::Append => joined(&before(&altered, &step.key, keys), &step.value),
            Operation::Subtract => without(&before(&altered, &step.key, keys), &step.value),
            Operation::Set | Operation::Delete => step.value.clone(),
        };
        altered.insert(step.key.clone(), value);
    }
    Ok(altered)
}

fn before(values: &Values, key: &str, keys: &impl Keys) -> String {
    values.get(key).cloned().unwrap_or_else(|| keys.standing(key))
}

fn without(list: &str, less: &str) -> String {
    let gone: Vec<&str> = words_of(less).collect();
    words_of(list).filter(|word| !gone.contains(word)).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::values;

    struct Some2;

    impl Keys for Some2 {
        fn kind(&self, key: &str) -> Option<Kind> {
            match key {
                "list" => Some(Kind::List),
                "number" => Some(Kind::Int),
                _ => None,
            }
        }

        fn standing(&self, _: &str) -> String {
            "d".to_owned()
        }
    }

    fn check(before: &[(&str, &str)], steps: &[(&str, Operation, &str)], expect: Result<&[(&str, &str)], &str>) {
        let steps =
            steps.iter().map(|&(key, operation, value)| Step { key: key.into(), operation, value: value.into() });
        let steps = Vec::from_iter(steps);
        let altered = apply(&values(before), &steps, &Some2).map_err(|error| error.key);
        assert_eq!(altered, expect.map(values).map_err(str::to_owned), "{steps:?}");
    }

    #[test]
    fn steps_set_remove_and_work_on_lists() {
        use Operation::{Append, Delete, Set, Subtract};
        check(&[("a", "1")], &[("b", Set, "2")], Ok(&[("a", "1"), ("b", "2")]));
        check(&[("a", "1")], &[("a", Delete, "ignored"), ("b", Delete, "")], Ok(&[]));
        check(&[], &[("list", Append, "x, d ,y")], Ok(&[("list", "d,x,y")]));
        check(&[("list", "x,y")], &[("list", Subtract, "y,z")], Ok(&[("list", "x")]));
        check(&[("list", "")], &[("list", Append, "x")], Ok(&[("list", "x")]));
        check(&[], &[("list", Subtract, "d")], Ok(&[("list", "")]));
        check(&[("a", "1")], &[("b", Set, "2"), ("number", Append, "3")], Err("number"));
        check(&[], &[("unknown", Subtract, "3")], Err("unknown"));
    }
}
