//! Released names that have been replaced. The workspace uses none of them.
//!
//! [`applet`](crate::applet) re-exports the top-level items. Each `in_*` module is re-exported by the module that had its
//! items.

use crate::applet::{self, Applet};
use crate::io::Io;
use crate::options::KafkaArgs;
use clap::{Command, Subcommand};
use std::ffi::OsString;

#[deprecated(note = "use `strip_sh_suffix`")]
pub use crate::applet::strip_sh_suffix as bare;

#[deprecated(note = "use `is_invoked_as_kafka_tool`")]
pub use crate::applet::is_invoked_as_kafka_tool as is_called_as_kafkas;

#[deprecated(note = "use `is_kafka_tool`")]
pub use crate::applet::is_kafka_tool as is_kafkas;

#[deprecated(note = "use `tool_name`")]
pub use crate::applet::tool_name as named;

#[deprecated(note = "use `normalize`")]
pub use crate::applet::normalize as normal;

pub(crate) mod in_console {
    #[deprecated(note = "use `ConsumerRecord`")]
    pub use crate::console::ConsumerRecord as Consumed;
}

pub(crate) mod in_options {
    #[deprecated(note = "use `progress_mode`")]
    pub use crate::options::progress_mode as signs;
}

impl KafkaArgs {
    /// An alias of [`Self::or_deprecated_alias`].
    #[doc(hidden)]
    #[deprecated(note = "use `or_deprecated_alias`")]
    #[must_use]
    pub fn or_older(&self, option: &str, given: Option<&str>, io: &mut Io<'_>) -> KafkaArgs {
        self.or_deprecated_alias(option, given, io)
    }
}

/// The names of the tools, as they are linked.
#[deprecated(note = "list the subcommands of `Applet`")]
pub fn names() -> Vec<String> {
    tools().get_subcommands().map(|tool| tool.get_name().to_owned()).collect()
}

/// The options of a tool, under its own name.
#[deprecated(note = "use `applet::tool`")]
pub fn definition(name: &str) -> Option<Command> {
    tools().find_subcommand(name).cloned()
}

/// Rewrites `-topic` to `--topic`, for exactly the options that the tool has.
#[deprecated(note = "use `applet::as_called`")]
pub fn two_dashes(tool: &str, args: &[OsString]) -> Vec<OsString> {
    tools().find_subcommand(tool).map_or_else(|| args.to_vec(), |tool| applet::with_two_dashes(tool, args))
}

fn tools() -> Command {
    Applet::augment_subcommands(Command::new("ringlog"))
}

#[cfg(test)]
#[expect(deprecated, reason = "they are under test")]
mod tests {
    use crate::applet::{definition, names, two_dashes};

    #[test]
    fn the_wrappers_know_the_tools_and_their_options() {
        assert!(names().contains(&"kafka-topics".to_owned()));
        assert_eq!(definition("kafka-topics").unwrap().get_name(), "kafka-topics");
        assert_eq!(two_dashes("kafka-topics", &["-list".into(), "-other".into()]), ["--list", "-other"]);
        assert_eq!(two_dashes("unknown", &["-list".into()]), ["-list"]);
    }
}
