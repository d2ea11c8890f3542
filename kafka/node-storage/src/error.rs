//! Why log directories cannot be opened.

use crate::metadata_log::MetadataLogError;
use engine::log;
use protocol::Uuid;
use std::path::PathBuf;

/// Why the data could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// A whole log directory cannot be opened.
    #[error("cannot open the log directory: {0}")]
    DataDir(#[from] log::DataDirError),
    /// A partition's log cannot be recovered.
    #[error("cannot open a partition: {0}")]
    Log(#[from] log::RecoverError),
    /// The metadata log.
    #[error("the metadata cannot be used: {0}")]
    Metadata(#[from] MetadataLogError),
    /// A file or directory cannot be written at startup.
    #[error("{path}: {error}")]
    Home {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        error: std::io::Error,
    },
    /// One of Kafka's log directories is missing from `log.dirs`.
    #[error(
        "Kafka had partitions in a log directory that log.dirs does not have (directory.id {id}), and they would \
         begin empty: {partitions}. Is its disk mounted, and its path right? If it is permanently lost, create an \
         empty directory for each of them, such as {example}"
    )]
    MissingDir {
        /// Its `directory.id`.
        id: Uuid,
        /// The partitions that it held.
        partitions: String,
        /// One of the empty directories that the operator would create to accept the loss.
        example: PathBuf,
    },
    /// One of another broker's log directories is unusable, so the takeover would be partial.
    #[error(
        "{path} cannot be used, and the topics of another broker are taken over all or nothing: its partitions would \
         start empty. Make it readable, or take it out of log.dirs to start without it"
    )]
    Partial {
        /// The unusable log directory.
        path: String,
    },
}
