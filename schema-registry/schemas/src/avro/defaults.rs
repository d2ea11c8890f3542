//! Whether fields' defaults fit their types. As in Java, any string fits an enum or a fixed type, and any branch of a union can match.

use super::model::{Budget, Kind, TypeId, Types};
use crate::document::Json;
use crate::limits::{COMPARISON_STEPS_MAX, DEPTH_MAX};
use std::collections::HashMap;

/// Checks the records from `first` on.
pub(super) fn check(types: &Types, first: TypeId) -> Result<(), String> {
    let mut checker = Checker { types, budget: Budget(COMPARISON_STEPS_MAX) };
    for owner in &types[first..] {
        let Kind::Record(record) = &owner.kind else { continue };
        for field in &record.fields {
            if field.default.as_ref().is_some_and(|default| !checker.fits(field.type_id, default, 0)) {
                let problem = match checker.budget.0 {
                    0 => "is too large or contains itself".to_owned(),
                    _ => format!("is not a valid {}", types[field.type_id].label()),
                };
                return Err(format!(
                    "field {}.{}: the default {problem}; correct or remove it",
                    owner.label(),
                    field.name
                ));
            }
        }
    }
    Ok(())
}

/// Whether one default fits its type. It does not if the budget runs out.
pub(super) fn is_valid(types: &Types, id: TypeId, default: &Json, budget: &mut Budget) -> bool {
    let mut checker = Checker { types, budget: Budget(budget.0) };
    let fits = checker.fits(id, default, 0);
    *budget = checker.budget;
    fits
}

struct Checker<'a> {
    types: &'a Types,
    budget: Budget,
}

impl Checker<'_> {
    fn fits(&mut self, id: TypeId, value: &Json, depth: usize) -> bool {
        // A record's default takes its missing fields from their own defaults, which can be circular.
        if depth > DEPTH_MAX {
            self.budget.0 = 0;
        }
        if !self.budget.spend(if let Json::Number(digits) = value { digits.len() } else { 0 }) {
            return false;
        }
        match (&self.types[id].kind, value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Float | Kind::Double, Json::Number(_)) => true,
            (Kind::Float | Kind::Double, Json::String(text)) => {
                matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity")
            }
            (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(..), Json::String(_)) => true,
            (Kind::Int, _) => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            (Kind::Long, _) => value.as_i64().is_some(),
            (Kind::Array(item), Json::Array(items)) => items.iter().all(|value| self.fits(*item, value, depth + 1)),
            (Kind::Map(item), Json::Object(members)) => {
                members.iter().all(|(_, value)| self.fits(*item, value, depth + 1))
            }
            (Kind::Union(union), _) => union.branches.iter().any(|branch| self.fits(*branch, value, depth)),
            (Kind::Record(record), Json::Object(members)) => {
                let given: HashMap<_, _> = members.iter().map(|(name, value)| (name, value)).collect();
                members.iter().all(|(name, _)| self.budget.spend(name.len()))
                    && record.fields.iter().all(|field| {
                        let value = given.get(&field.name).copied().or(field.default.as_ref());
                        self.budget.spend(field.name.len())
                            && value.is_some_and(|value| self.fits(field.type_id, value, depth + 1))
                    })
            }
            _ => false,
        }
    }
}
