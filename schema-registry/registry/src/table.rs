//! The immutable table that shards validate records against. It holds no schema text.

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
