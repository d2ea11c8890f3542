//! Released methods of the configuration.

use crate::config::{Layers, Source};

impl<'a> Layers<'a> {
    /// An alias of [`Self::configured_values`].
    #[doc(hidden)]
    #[deprecated(note = "use `configured_values`")]
    pub fn said(self, keys: impl Iterator<Item = &'a str> + Clone) -> impl Iterator<Item = (&'a str, &'a str, Source)> {
        self.configured_values(keys)
    }
}
