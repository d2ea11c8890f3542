//! Released names that have been replaced. The workspace uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items. Types are re-exported, because an alias cannot
//! import variants.

pub(crate) mod in_root {
    #[deprecated(note = "use `NodeArgs`")]
    pub use crate::NodeArgs as Whose;
}

pub(crate) mod in_hand_back {
    #[deprecated(note = "use `HandBackError`")]
    pub use crate::hand_back::HandBackError as Trouble;
}

pub(crate) mod in_steps {
    #[deprecated(note = "use `Report`")]
    pub use crate::hand_back::steps::Report as Done;

    #[deprecated(note = "use `LogDir`")]
    pub use crate::hand_back::steps::LogDir as Folder;

    #[deprecated(note = "use `MetadataLogs`")]
    pub use crate::hand_back::steps::MetadataLogs as Known;

    #[deprecated(note = "use `convert`")]
    pub use crate::hand_back::steps::convert as carry_out;

    #[deprecated(note = "use `read_metadata`")]
    pub use crate::hand_back::steps::read_metadata as look;
}

pub(crate) mod in_server {
    #[deprecated(note = "use `ServerInfo`")]
    pub use crate::server::ServerInfo as Facts;
}
