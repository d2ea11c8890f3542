//! The functions of release 0.1 that later releases removed from [`applet`](crate::applet), which re-exports them. The
//! binary uses none of them.

use crate::applet::{self, Applet};
use clap::{Command, Subcommand};
use std::ffi::OsString;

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
