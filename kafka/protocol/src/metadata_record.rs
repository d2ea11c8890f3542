//! Records of `__cluster_metadata`: the frame around them, and all kinds as one type each.
//!
//! The fields are in `messages::metadata_records` and `messages::quorum_records`. What the records add up to is the
//! broker's business; batches around them are in `batch`.
//!
//! ```text
//! value of a record           varint 1 (frame) · varint type · varint version · fields         no key
//! key of a control record     int16 0 · int16 kind                        value: fields without a frame
//! ```

use crate::error::{DecodeError, EncodeError};
use crate::internal::tags;
use crate::messages::*;
use crate::reader::Reader;
use crate::uuid::Uuid;
use crate::version::VersionRange;
use crate::writer::{Sink, Wire, Writer};

/// The one version of the frame that Kafka has written.
const FRAME: VersionRange = VersionRange::new(1, 1);

/// A record of a type or version that this crate does not know, as it came. Written again it has the same bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownRecord<'a> {
    /// The number that tells the kind.
    pub record_type: u32,
    /// The version of its fields.
    pub version: u32,
    /// The fields.
    pub body: &'a [u8],
}

/// What Ringlog keeps in the log and Kafka has no record for. It rides in a tagged field of a NoOpRecord, which Kafka passes over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// The cluster's id.
    pub cluster_id: String,
    /// All deleted topics of which a folder may be left, in place of those that records before it removed.
    pub deleted_topics: Vec<Uuid>,
}

impl Note {
    /// Reads the fields of a NoOpRecord.
    fn decode(r: &mut Reader<'_>) -> Result<Option<Note>, DecodeError> {
        let mut note = None;
        r.tags(|r, tag| {
            if tag == tags::NOTE {
                let cluster_id = r.string(true)?.into_owned();
                let deleted_topics = (1..r.varint()?).map(|_| r.uuid()).collect::<Result<_, _>>()?;
                r.skip_tags()?;
                note = Some(Note { cluster_id, deleted_topics });
            }
            Ok(tag == tags::NOTE)
        })?;
        Ok(note)
    }
}

impl Wire for Note {
    fn write<S: Sink + ?Sized>(&self, s: &mut S, _: i16) -> Result<(), EncodeError> {
        s.varint(1);
        let start = s.begin_tag(tags::NOTE);
        s.string(&self.cluster_id, true)?;
        s.length(self.deleted_topics.len(), true)?;
        self.deleted_topics.iter().for_each(|id| s.uuid(*id));
        s.varint(0);
        s.end_tag(start)
    }
}

/// A message behind its frame.
struct Framed<'r, M>(&'r M, i16);

impl<M: Wire> Wire for Framed<'_, M> {
    fn write<S: Sink + ?Sized>(&self, s: &mut S, version: i16) -> Result<(), EncodeError> {
        for number in [FRAME.max, self.1, version] {
            s.varint(number.unsigned_abs().into());
        }
        self.0.write(s, version)
    }
}

macro_rules! metadata_records {
    ($($name:ident($message:ty),)*) => {
        /// One record of the metadata log.
        #[derive(Clone, Debug, PartialEq)]
        pub enum MetadataRecord<'a> {
            $(#[doc = concat!("`", stringify!($name), "`.")] $name($message),)*
            /// A `NoOp` that carries something of ours.
            Note(Note),
            /// Of a newer Kafka, or of a kind that was given up.
            Unknown(UnknownRecord<'a>),
        }

        $(impl<'a> From<$message> for MetadataRecord<'a> {
            fn from(message: $message) -> Self {
                Self::$name(message)
            }
        })*

        impl<'a> MetadataRecord<'a> {
            /// Reads the value of one record, which must hold nothing else.
            pub fn decode(value: &'a [u8]) -> Result<Self, DecodeError> {
                let mut r = Reader::new(value);
                let frame = r.varint()?;
                if frame != 1 {
                    let got = i16::try_from(frame).unwrap_or(i16::MAX);
                    return Err(DecodeError::Version { got, known: FRAME });
                }
                let (record_type, version) = (r.varint()?, r.varint()?);
                let (kind, known) = (i16::try_from(record_type), i16::try_from(version));
                let record = match (kind, known) {
                    (Ok(NoOpRecord::RECORD_TYPE), Ok(0)) => Note::decode(&mut r)?.map_or(NoOpRecord {}.into(), Self::Note),
                    $((Ok(<$message>::RECORD_TYPE), Ok(version)) if <$message>::VERSIONS.contains(version) => {
                        Self::$name(<$message>::decode(&mut r, version)?)
                    })*
                    _ => Self::Unknown(UnknownRecord { record_type, version, body: r.take(r.remaining())? }),
                };
                r.finish()?;
                Ok(record)
            }

            /// Appends the record's value in `version` to `w`, or fails and leaves `w` as it was. One that is unknown is
            /// written as it came, whatever `version` says.
            pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
                match self {
                    $(Self::$name(message) => {
                        let known = <$message>::VERSIONS;
                        if !known.contains(version) {
                            return Err(EncodeError::Version { got: version, known });
                        }
                        w.message(&Framed(message, <$message>::RECORD_TYPE), version)
                    })*
                    Self::Note(note) => w.message(&Framed(note, NoOpRecord::RECORD_TYPE), 0),
                    Self::Unknown(record) => w.message(record, version),
                }
            }

            /// Versions that the record can be written in; `None` for one that is unknown.
            #[must_use]
            pub fn versions(&self) -> Option<VersionRange> {
                match self {
                    $(Self::$name(_) => Some(<$message>::VERSIONS),)*
                    Self::Note(_) => Some(NoOpRecord::VERSIONS),
                    Self::Unknown(_) => None,
                }
            }
        }
    };
}

metadata_records! {
    RegisterBroker(RegisterBrokerRecord<'a>),
    UnregisterBroker(UnregisterBrokerRecord),
    Topic(TopicRecord<'a>),
    Partition(PartitionRecord),
    Config(ConfigRecord<'a>),
    PartitionChange(PartitionChangeRecord),
    FenceBroker(FenceBrokerRecord),
    UnfenceBroker(UnfenceBrokerRecord),
    RemoveTopic(RemoveTopicRecord),
    DelegationToken(DelegationTokenRecord<'a>),
    UserScramCredential(UserScramCredentialRecord<'a>),
    FeatureLevel(FeatureLevelRecord<'a>),
    ClientQuota(ClientQuotaRecord<'a>),
    ProducerIds(ProducerIdsRecord),
    BrokerRegistrationChange(BrokerRegistrationChangeRecord),
    AccessControlEntry(AccessControlEntryRecord<'a>),
    RemoveAccessControlEntry(RemoveAccessControlEntryRecord),
    NoOp(NoOpRecord),
    ZkMigrationState(ZkMigrationStateRecord),
    RemoveUserScramCredential(RemoveUserScramCredentialRecord<'a>),
    BeginTransaction(BeginTransactionRecord<'a>),
    EndTransaction(EndTransactionRecord),
    AbortTransaction(AbortTransactionRecord<'a>),
    RemoveDelegationToken(RemoveDelegationTokenRecord<'a>),
    RegisterController(RegisterControllerRecord<'a>),
    ClearElr(ClearElrRecord<'a>),
    UnregisterController(UnregisterControllerRecord),
}

impl Wire for UnknownRecord<'_> {
    fn write<S: Sink + ?Sized>(&self, s: &mut S, _: i16) -> Result<(), EncodeError> {
        for number in [1, self.record_type, self.version] {
            s.varint(number);
        }
        s.put(self.body);
        Ok(())
    }
}

macro_rules! quorum_records {
    ($($name:ident($message:ty) = $kind:literal,)*) => {
        /// A control record of the metadata log or of a snapshot.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum QuorumRecord<'a> {
            $(#[doc = concat!("Kind ", stringify!($kind), ".")] $name($message),)*
            /// Another kind, such as the end of a transaction, which the metadata log never has.
            Unknown {
                /// The number in the key.
                kind: i16,
                /// The value.
                value: &'a [u8],
            },
        }

        impl<'a> QuorumRecord<'a> {
            /// Reads key and value of a control record.
            pub fn decode(key: &[u8], value: &'a [u8]) -> Result<Self, DecodeError> {
                let mut r = Reader::new(value);
                Ok(match Reader::new(key).peek_i16(2)? {
                    $($kind => {
                        let version = r.peek_i16(0)?;
                        let message = <$message>::decode(&mut r, version)?;
                        r.finish()?;
                        Self::$name(message)
                    })*
                    kind => Self::Unknown { kind, value },
                })
            }

            /// The record's key.
            #[must_use]
            pub fn key(&self) -> [u8; 4] {
                let kind: i16 = match self {
                    $(Self::$name(_) => $kind,)*
                    Self::Unknown { kind, .. } => *kind,
                };
                let [high, low] = kind.to_be_bytes();
                [0, 0, high, low]
            }

            /// Appends the record's value to `w`, in the version that its first field names.
            pub fn encode(&self, w: &mut Writer) -> Result<(), EncodeError> {
                match self {
                    $(Self::$name(message) => message.encode(w, message.version_),)*
                    Self::Unknown { value, .. } => {
                        w.put(value);
                        Ok(())
                    }
                }
            }
        }
    };
}

quorum_records! {
    LeaderChange(LeaderChangeMessage) = 2,
    SnapshotHeader(SnapshotHeaderRecord) = 3,
    SnapshotFooter(SnapshotFooterRecord) = 4,
    KRaftVersion(KRaftVersionRecord) = 5,
    Voters(VotersRecord<'a>) = 6,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(record: &MetadataRecord<'_>, version: i16) -> Vec<u8> {
        let mut w = Writer::new();
        record.encode(&mut w, version).unwrap();
        w.into_bytes().unwrap()
    }

    #[test]
    fn golden_bytes() {
        assert_eq!(bytes(&NoOpRecord {}.into(), 0), [1, 20, 0, 0]);
        let topic = TopicRecord { name: "ab".into(), topic_id: Uuid([9; 16]) }.into();
        let expect = [&[1, 2, 0, 3, b'a', b'b'][..], &[9; 16], &[0]].concat();
        assert_eq!(bytes(&topic, 0), expect);
        assert_eq!(MetadataRecord::decode(&expect), Ok(topic));
        let note = MetadataRecord::Note(Note { cluster_id: "c".into(), deleted_topics: vec![Uuid([9; 16])] });
        let expect = [&[1, 20, 0, 1, 0xd8, 0x36, 20, 2, b'c', 2][..], &[9; 16], &[0]].concat();
        assert_eq!(bytes(&note, 0), expect);
        assert_eq!(MetadataRecord::decode(&expect), Ok(note));
    }

    #[test]
    fn what_is_unknown_keeps_its_bytes() {
        // A type that does not exist, and a version of ConfigRecord that does not.
        for value in [&[1, 0xc8, 0x01, 7, 1, 2, 3][..], &[1, 4, 9, 1, 2, 3]] {
            let record = MetadataRecord::decode(value).unwrap();
            assert!(matches!(record, MetadataRecord::Unknown(UnknownRecord { body: &[1, 2, 3], .. })), "{record:?}");
            assert_eq!(bytes(&record, 0), value);
        }
    }

    #[test]
    fn another_frame_bytes_left_over_and_bytes_missing_are_refused() {
        assert_eq!(MetadataRecord::decode(&[0, 20, 0, 0]), Err(DecodeError::Version { got: 0, known: FRAME }));
        assert_eq!(MetadataRecord::decode(&[1, 20, 0, 0, 5]), Err(DecodeError::Trailing { at: 4, left: 1 }));
        assert!(matches!(MetadataRecord::decode(&[1, 2, 0, 9]), Err(DecodeError::Truncated { .. })));
        assert!(matches!(MetadataRecord::decode(&[]), Err(DecodeError::Truncated { .. })));
    }

    #[test]
    fn a_version_that_does_not_exist_is_not_written() {
        let mut w = Writer::new();
        let error = MetadataRecord::from(NoOpRecord {}).encode(&mut w, 1).unwrap_err();
        assert_eq!(error, EncodeError::Version { got: 1, known: VersionRange::new(0, 0) });
        assert!(w.is_empty());
    }

    #[test]
    fn control_records_have_their_kind_in_the_key() {
        let record =
            QuorumRecord::LeaderChange(LeaderChangeMessage { version_: 1, leader_id: 7, ..Default::default() });
        let mut w = Writer::new();
        record.encode(&mut w).unwrap();
        let value = w.into_bytes().unwrap();
        assert_eq!((record.key(), value.as_slice()), ([0, 0, 0, 2], &[0, 1, 0, 0, 0, 7, 1, 1, 0][..]));
        assert_eq!(QuorumRecord::decode(&record.key(), &value), Ok(record));
        assert_eq!(QuorumRecord::decode(&[0, 0, 0, 1], &[5]), Ok(QuorumRecord::Unknown { kind: 1, value: &[5] }));
        assert!(QuorumRecord::decode(&[0, 0], &[]).is_err());
    }
}
