//! The value of `cordoned.log.dirs` (KIP-1066): the log directories that get no new replicas, as a list of paths or `*`.

use super::layers::Layers;
use super::value::words_of;
use std::path::{self, Path};

/// The broker key.
pub(crate) const KEY: &str = "cordoned.log.dirs";

/// The entry that stands for all log directories.
pub(crate) const ALL: &str = "*";

/// Whether the log directory at `path` is cordoned. A dynamic value overrides the static one, even if it is empty.
pub(crate) fn is_cordoned(layers: Layers<'_>, path: &str) -> bool {
    layers.configured_values([KEY].into_iter()).next().is_some_and(|(_, list, _)| covers(list, path))
}

/// Whether `list` names the log directory at `path`. Entries may be spelled as in `log.dirs`: relative, or with a trailing slash.
pub(crate) fn covers(list: &str, path: &str) -> bool {
    words_of(list)
        .any(|entry| entry == ALL || entry == path || path::absolute(entry).is_ok_and(|it| it == Path::new(path)))
}
