//! The table of [`Host::publish`](crate::Host::publish), which release 0.4 made public. A node uses [`Index`](crate::Index) instead.

use crate::parser::Parser;
use crate::state::State;
use schemas::wire::SchemaId;
use std::collections::HashMap;
use std::sync::Arc;

/// What each schema id is registered under.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// By id and by GUID. An id has one registration for each of its subjects, in any context. Soft-deleted versions are included,
    /// because their ids can still be read.
    pub schemas: HashMap<SchemaId, Vec<Registration>>,
}

/// A schema under one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The subject. Outside the default context, it starts with `:.context:`.
    pub subject: Arc<str>,
    /// The names that the record name strategies can use. Empty if the schema does not parse.
    pub record_names: Arc<[String]>,
}

impl Table {
    pub(crate) fn of(state: &State, parser: &Parser) -> Table {
        let mut table = Table::default();
        for version in state.all() {
            let record_names = version.record_names.get_or_init(|| {
                parser.stored(state, version).map(|it| it.schema.record_names()).unwrap_or_default().into()
            });
            for id in version.guids().map(SchemaId::Guid).chain([SchemaId::Id(version.id)]) {
                let registration =
                    Registration { subject: version.subject.clone(), record_names: record_names.clone() };
                table.schemas.entry(id).or_default().push(registration);
            }
        }
        table
    }
}
