//! The quotas of users, client ids and IP addresses (KIP-546).

use crate::{Client, Error};
use protocol::messages::alter_client_quotas::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use protocol::messages::describe_client_quotas::{ComponentData, DescribeClientQuotasRequest};

/// A type of entity as the protocol names it, and a name: empty for the default, none for any.
pub type Part = (&'static str, Option<String>);

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct Quotas {
    /// Entity types with their names; no name stands for the default.
    pub entity: Vec<(String, Option<String>)>,
    /// Keys, such as `producer_byte_rate`, with their values.
    pub values: Vec<(String, f64)>,
}

/// The quotas of the entities that match `parts` and have no other part.
pub fn describe(client: &mut Client, parts: &[Part]) -> Result<Vec<Quotas>, Error> {
    let components = parts.iter().map(|(kind, name)| {
        let match_type = name.as_ref().map_or(2, |name| i8::from(name.is_empty()));
        ComponentData { entity_type: (*kind).into(), match_type, match_: own_name(name) }
    });
    let reply = client.any(&DescribeClientQuotasRequest { components: components.collect(), strict: true })?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), String::new)?;
    let all = response.entries.unwrap_or_default().into_iter().map(|row| Quotas {
        entity: row.entity.into_iter().map(|it| (it.entity_type.into(), it.entity_name.map(String::from))).collect(),
        values: row.values.iter().map(|it| (it.key.to_string(), it.value)).collect(),
    });
    Ok(all.collect())
}

/// Sets quotas of one entity, and removes those without a value. A part without a name stands for the default.
pub fn alter(client: &mut Client, parts: &[Part], values: &[(String, Option<f64>)]) -> Result<(), Error> {
    let entity =
        parts.iter().map(|(kind, name)| EntityData { entity_type: (*kind).into(), entity_name: own_name(name) });
    let ops = values.iter().map(|(key, to)| OpData { key: key.into(), value: to.unwrap_or(0.0), remove: to.is_none() });
    let entry = EntryData { entity: entity.collect(), ops: ops.collect() };
    let reply = client.any(&AlterClientQuotasRequest { entries: vec![entry], validate_only: false })?;
    reply.read().entries.iter().try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref(), String::new))
}

fn own_name(name: &Option<String>) -> Option<protocol::Str<'_>> {
    name.as_deref().filter(|name| !name.is_empty()).map(Into::into)
}
