//! Why log directories cannot be opened.

use crate::metadata_log::MetadataLogError;
use engine::log;
use protocol::Uuid;
use std::path::PathBuf;

/// Why the data could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// A data folder as a whole.
    #[error("cannot open the log directory: {0}")]
    DataDir(#[from] log::DataDirError),
    /// One log.
    #[error("cannot open a partition: {0}")]
    Log(#[from] log::RecoverError),
    /// The metadata log.
    #[error("the metadata cannot be used: {0}")]
    Metadata(#[from] MetadataLogError),
    /// A file or folder that a start has to write.
    #[error("{path}: {error}")]
    Home {
        /// The folder.
        path: PathBuf,
        /// The system's answer.
        error: std::io::Error,
    },
    /// One of the folders that Kafka had.
    #[error(
        "Kafka had partitions in a log directory that log.dirs does not have (directory.id {id}), and they would \
         begin empty: {partitions}. Is its disk mounted, and its path right? If it is permanently lost, create an \
         empty directory for each of them, such as {example}"
    )]
    MissingDir {
        /// Its `directory.id`.
        id: Uuid,
        /// What lies there.
        partitions: String,
        /// One of the folders that would say that this is wanted.
        example: PathBuf,
    },
    /// A folder of another broker that would be taken over in part.
    #[error(
        "{path} cannot be used, and the topics of another broker are taken over all or nothing: its partitions would \
         start empty. Make it readable, or take it out of log.dirs to start without it"
    )]
    Partial {
        /// The folder that cannot be used.
        path: String,
    },
}
