//! The Kafka requests and responses of the quorum, and the differences between their versions.
//!
//! The state machine uses only the latest versions, and `decode` and `encode` translate. The host handles headers and
//! framing.

use protocol::messages::end_quorum_epoch::ReplicaInfo;
use protocol::messages::*;
use protocol::{
    ApiKey, ApiVersionRow, DecodeError, EncodeError, ErrorCode, Reader, Records, Uuid, VersionRange, Writer,
};

/// The topic whose partition 0 is the metadata log.
pub const TOPIC: &str = "__cluster_metadata";
/// Its id.
pub const TOPIC_ID: Uuid = Uuid(1u128.to_be_bytes());
pub(crate) const KRAFT_VERSION_FEATURE: &str = "kraft.version";

/// One row per API: key, oldest version, request, response.
macro_rules! messages {
    ($($key:ident $min:literal $request:ident $response:ident;)*) => {
        /// The APIs of the quorum, and their versions.
        pub const VERSIONS: &[ApiVersionRow] =
            &[$(ApiVersionRow { key: ApiKey::$key, min: $min, max: $request::VERSIONS.max }),*];

        /// A request to or from the quorum.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Request<'a> {
            $(#[doc = concat!(stringify!($key), ".")] $key($request<'a>),)*
        }

        /// The response to a [`Request`].
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Response<'a> {
            $(#[doc = concat!(stringify!($key), ".")] $key($response<'a>),)*
        }

        impl<'a> Request<'a> {
            /// Its API.
            pub fn key(&self) -> ApiKey {
                match self {
                    $(Self::$key(_) => ApiKey::$key,)*
                }
            }

            /// A response that has only a top-level error.
            pub fn error_response(&self, error: ErrorCode) -> Response<'static> {
                match self {
                    $(Self::$key(_) => Response::$key($response { error_code: error.code(), ..Default::default() }),)*
                }
            }

            fn read(r: &mut Reader<'a>, key: ApiKey, version: i16) -> Result<Self, DecodeError> {
                match key {
                    $(ApiKey::$key if version < $min => {
                        Err(DecodeError::Version { got: version, known: VersionRange::new($min, $request::VERSIONS.max) })
                    })*
                    $(ApiKey::$key => $request::decode(r, version).map(Self::$key),)*
                    _ => Err(DecodeError::ApiKey { got: key as i16 }),
                }
            }

            fn write(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
                match self {
                    $(Self::$key(request) => request.encode(w, version),)*
                }
            }
        }

        impl<'a> Response<'a> {
            /// Decodes the body of a response.
            pub fn decode(r: &mut Reader<'a>, key: ApiKey, version: i16) -> Result<Self, DecodeError> {
                match key {
                    $(ApiKey::$key => $response::decode(r, version).map(Self::$key),)*
                    _ => Err(DecodeError::ApiKey { got: key as i16 }),
                }
            }

            /// The top-level error. The partition may have one of its own.
            pub fn error(&self) -> ErrorCode {
                match self {
                    $(Self::$key(response) => error_of(response.error_code),)*
                }
            }

            fn write(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
                match self {
                    $(Self::$key(response) => response.encode(w, version),)*
                }
            }
        }
    };
}

messages! {
    Fetch 12 FetchRequest FetchResponse;
    ApiVersions 0 ApiVersionsRequest ApiVersionsResponse;
    Vote 0 VoteRequest VoteResponse;
    BeginQuorumEpoch 0 BeginQuorumEpochRequest BeginQuorumEpochResponse;
    EndQuorumEpoch 0 EndQuorumEpochRequest EndQuorumEpochResponse;
    DescribeQuorum 0 DescribeQuorumRequest DescribeQuorumResponse;
    FetchSnapshot 0 FetchSnapshotRequest FetchSnapshotResponse;
    AddRaftVoter 0 AddRaftVoterRequest AddRaftVoterResponse;
    RemoveRaftVoter 0 RemoveRaftVoterRequest RemoveRaftVoterResponse;
    UpdateRaftVoter 0 UpdateRaftVoterRequest UpdateRaftVoterResponse;
}

impl<'a> Request<'a> {
    /// Reads the body of a request of [`VERSIONS`].
    pub fn decode(r: &mut Reader<'a>, key: ApiKey, version: i16) -> Result<Self, DecodeError> {
        let mut request = Self::read(r, key, version)?;
        match &mut request {
            Self::Fetch(fetch) if version < 15 => {
                std::mem::swap(&mut fetch.replica_id, &mut fetch.replica_state.replica_id)
            }
            Self::EndQuorumEpoch(end) if version < 1 => {
                for partition in end.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                    let candidate = |&candidate_id| ReplicaInfo { candidate_id, candidate_directory_id: Uuid::ZERO };
                    partition.preferred_candidates = partition.preferred_successors.iter().map(candidate).collect();
                }
            }
            _ => {}
        }
        Ok(request)
    }

    /// Encodes the body. A pre-vote fails below version 2, which the host reports as
    /// [`Failure::UnsupportedVersion`](crate::Failure).
    pub fn encode(mut self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if let (Self::Fetch(fetch), ..15) = (&mut self, version) {
            std::mem::swap(&mut fetch.replica_id, &mut fetch.replica_state.replica_id);
        }
        self.write(w, version)
    }

    /// The cluster that the sender belongs to, if the request names one.
    pub fn cluster_id(&self) -> Option<&str> {
        match self {
            Self::Fetch(FetchRequest { cluster_id, .. })
            | Self::Vote(VoteRequest { cluster_id, .. })
            | Self::BeginQuorumEpoch(BeginQuorumEpochRequest { cluster_id, .. })
            | Self::EndQuorumEpoch(EndQuorumEpochRequest { cluster_id, .. })
            | Self::FetchSnapshot(FetchSnapshotRequest { cluster_id, .. })
            | Self::AddRaftVoter(AddRaftVoterRequest { cluster_id, .. })
            | Self::RemoveRaftVoter(RemoveRaftVoterRequest { cluster_id, .. })
            | Self::UpdateRaftVoter(UpdateRaftVoterRequest { cluster_id, .. }) => cluster_id.as_deref(),
            Self::ApiVersions(_) | Self::DescribeQuorum(_) => None,
        }
    }
}

/// A response that owns its records, which a [`Response`] can only borrow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub(crate) response: Response<'static>,
    pub(crate) records: Vec<u8>,
}

impl From<Response<'static>> for Reply {
    fn from(response: Response<'static>) -> Self {
        Reply { response, records: Vec::new() }
    }
}

impl Reply {
    /// The response in its latest version.
    pub fn response(&self) -> Response<'_> {
        let (mut response, records) = (self.response.clone(), Records::Bytes(&self.records));
        match &mut response {
            Response::Fetch(fetch) => fetch
                .responses
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
                .for_each(|partition| partition.records = records),
            Response::FetchSnapshot(fetch) => fetch
                .topics
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
                .for_each(|partition| partition.unaligned_records = records),
            _ => {}
        }
        response
    }

    /// Encodes the body in the version of the request, omitting the fields that this version lacks.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        let mut response = self.response();
        match &mut response {
            Response::Fetch(old) if version < 16 => old.node_endpoints.clear(),
            Response::Vote(old) if version < 1 => old.node_endpoints.clear(),
            Response::BeginQuorumEpoch(old) if version < 1 => old.node_endpoints.clear(),
            Response::EndQuorumEpoch(old) if version < 1 => old.node_endpoints.clear(),
            Response::FetchSnapshot(old) if version < 1 => old.node_endpoints.clear(),
            Response::ApiVersions(old) if version < 4 => old.supported_features.clear(),
            Response::DescribeQuorum(old) if version < 2 => {
                old.nodes.clear();
                for partition in old.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                    for replica in partition.current_voters.iter_mut().chain(&mut partition.observers) {
                        replica.replica_directory_id = Uuid::ZERO;
                    }
                }
            }
            _ => {}
        }
        response.write(w, version)
    }
}

pub(crate) fn error_of(code: i16) -> ErrorCode {
    ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// The metadata partition, if a message has that partition and no other. It is a macro because each message has its own
/// types and field names.
macro_rules! metadata_partition {
    ($topics:expr) => {
        metadata_partition!($topics, topic_name, partition_index)
    };
    ($topics:expr, $name:ident $(or $id:ident)?, $index:ident) => {
        match &$topics[..] {
            [topic] if topic.$name == $crate::TOPIC $(|| topic.$id == $crate::TOPIC_ID)? => match &topic.partitions[..] {
                [partition] if partition.$index == 0 => Some(partition),
                _ => None,
            },
            _ => None,
        }
    };
}
pub(crate) use metadata_partition;
