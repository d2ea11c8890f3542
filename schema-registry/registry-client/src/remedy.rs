//! The advice in the errors of Ringlog's registry. It names HTTP calls, so the commands and the console word it again.

/// What makes a rejected call succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Set a mode.
    SetMode {
        /// A subject or a context, or empty for the global mode.
        scope: String,
        /// The mode that allows the call.
        mode: &'static str,
    },
    /// Force `IMPORT` mode although there are schemas.
    Force,
    /// Delete permanently what is already soft-deleted.
    DeletePermanently,
    /// Set `validateNewSchemas` to false.
    SkipValidation,
}

impl Remedy {
    /// Splits a registry's message into the problem and the remedy, if it ends with known advice.
    pub fn split(message: &str) -> Option<(&str, Remedy)> {
        // The global mode applies if it overrides those of the subjects, or if the subject has none.
        let is_global = message.contains("(READONLY_OVERRIDE)") || message.contains("), like the whole registry.");
        let scope = message.strip_prefix("Subject '").and_then(|rest| rest.rsplit_once("' is "));
        let scope = scope.filter(|_| !is_global).map_or("", |it| it.0);
        let set_mode = |mode: &'static str| Remedy::SetMode { scope: scope.to_owned(), mode };
        let known = [
            (" Set READWRITE with PUT /mode.", set_mode("READWRITE")),
            (" Send an `id`, or set READWRITE with PUT /mode.", set_mode("READWRITE")),
            (" Omit `id`, or set IMPORT with PUT /mode.", set_mode("IMPORT")),
            (" Add force=true to allow it.", Remedy::Force),
            (" Set permanent=true to remove it.", Remedy::DeletePermanently),
            (" (to accept it anyway, set `validateNewSchemas` to false with PUT /config)", Remedy::SkipValidation),
        ];
        known.into_iter().find_map(|(advice, remedy)| Some((message.strip_suffix(advice)?, remedy)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mode_is_set_where_it_takes_effect() {
        for (mode, scope) in
            [("(READONLY)", "it's"), ("(READONLY_OVERRIDE)", ""), ("(READONLY), like the whole registry", "")]
        {
            let problem = format!("Subject 'it's' is in read-only mode {mode}.");
            let message = format!("{problem} Set READWRITE with PUT /mode.");
            let remedy = Remedy::SetMode { scope: scope.to_owned(), mode: "READWRITE" };
            assert_eq!(Remedy::split(&message), Some((problem.as_str(), remedy)));
        }
        assert_eq!(Remedy::split("Subject 's' not found."), None);
    }
}
