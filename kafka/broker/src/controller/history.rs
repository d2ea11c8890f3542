//! The history of a broker's log directories, which it sends in a tagged field of BrokerRegistration. Their
//! [`Generations`] follow in another tagged field. Kafka's controller ignores both.
//!
//! ```text
//! is outdated i8 | the incarnation id of each earlier process 16, newest first
//! ```

use super::generations::Generations;
use protocol::internal::tags;
use protocol::messages::BrokerRegistrationRequest;
use protocol::{DecodeError, EncodeError, Reader, Uuid, Writer};

const _: () = assert!(BrokerRegistrationRequest::VERSIONS.max == 4, "check that the new version has no tagged field");

/// The history of a broker's log directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// The directories have the ids of the last registration, but that process never used them: they were restored,
    /// copied or reformatted.
    pub(crate) is_outdated: bool,
    /// The incarnation ids of the processes that have used them, newest first.
    pub(crate) incarnations: Vec<Uuid>,
    /// Their generations at startup.
    pub(crate) generations: Generations,
}

impl History {
    /// Writes the body of `request`, with this history in its tagged fields.
    pub(crate) fn encode(
        &self,
        request: &BrokerRegistrationRequest<'_>,
        writer: &mut Writer,
        version: i16,
    ) -> Result<(), EncodeError> {
        let mut field = vec![u8::from(self.is_outdated)];
        field.extend(self.incarnations.iter().flat_map(|id| id.0));

        let mut body = untagged(request, version)?;
        let count_at = body.len();
        body.push(0);
        tags::append(tags::DIRECTORY_HISTORY, &mut body, count_at, &field);
        tags::append(tags::DIRECTORY_GENERATIONS, &mut body, count_at, &self.generations.encode());
        writer.put_encoded(&body);
        Ok(())
    }

    /// Reads the body that `request` was decoded from. Kafka and releases up to 0.3 send no history.
    pub(crate) fn decode(
        request: &BrokerRegistrationRequest<'_>,
        reader: &mut Reader<'_>,
        version: i16,
    ) -> Result<Option<History>, DecodeError> {
        let Ok(fields) = untagged(request, version) else { return Ok(None) };
        if reader.take(fields.len())? != fields {
            return Ok(None);
        }

        let mut history = None;
        for _ in 0..reader.varint()? {
            let (tag, size) = (reader.varint()?, reader.varint()?);
            match (tag, reader.take(size as usize)?) {
                (tags::DIRECTORY_HISTORY, [is_outdated, ids @ ..]) => {
                    let incarnations = ids.as_chunks().0.iter().copied().map(Uuid).collect();
                    history = Some(History { is_outdated: *is_outdated != 0, incarnations, ..History::default() });
                }
                (tags::DIRECTORY_GENERATIONS, field) => {
                    history = history.map(|it| History { generations: Generations::decode(Reader::new(field)), ..it });
                }
                _ => {}
            }
        }
        Ok(history)
    }
}

/// The body of `request`, up to the count of its tagged fields.
fn untagged(request: &BrokerRegistrationRequest<'_>, version: i16) -> Result<Vec<u8>, EncodeError> {
    let mut writer = Writer::new();
    request.encode(&mut writer, version)?;
    let Ok(mut bytes) = writer.into_bytes() else { unreachable!("a registration has no records") };
    bytes.pop();
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::generations::Generation;

    #[test]
    fn a_history_round_trips_and_leaves_the_registration_as_it_was() {
        let history = History {
            is_outdated: true,
            incarnations: (0..20).map(|byte| Uuid([byte; 16])).collect(),
            generations: Generations([(Uuid([7; 16]), Generation { broker_epoch: 8, count: 9 })].into()),
        };
        let request = BrokerRegistrationRequest { broker_id: 3, ..Default::default() };
        for version in 0..=4 {
            let (mut tagged, mut plain) = (Writer::new(), Writer::new());
            history.encode(&request, &mut tagged, version).unwrap();
            request.encode(&mut plain, version).unwrap();
            let decode = |writer: &Writer| History::decode(&request, &mut Reader::new(writer.as_bytes()), version);

            assert_eq!((decode(&tagged), decode(&plain)), (Ok(Some(history.clone())), Ok(None)));
            let decoded = BrokerRegistrationRequest::decode(&mut Reader::new(tagged.as_bytes()), version);
            assert_eq!(decoded, Ok(request.clone()));
        }
    }
}
