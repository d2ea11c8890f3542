//! `kafka-groups`: lists groups of every type.

use crate::failure::Outcome;
use crate::groups::table::{length, padded};
use crate::io::Io;
use crate::java;
use crate::options::KafkaArgs;
use clap::Args;
use client::admin::groups::read::{self, Listed};
use client::text::escaped;

/// The options of `kafka-groups`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct AllGroupsArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// List the groups.
    #[arg(long, required_unless_present = "version")]
    list: bool,
    /// Only groups of this type.
    #[arg(long, value_name = "TYPE", ignore_case = true, value_parser = ["classic", "consumer", "share", "streams"], conflicts_with = "preset")]
    group_type: Option<String>,
    /// Only groups with this protocol type, such as consumer or connect.
    #[arg(long, value_name = "PROTOCOL", conflicts_with = "preset")]
    protocol: Option<String>,
    /// Only consumer groups, including classic ones and those that only commit offsets.
    #[arg(long, group = "preset")]
    consumer: bool,
    /// Only share groups.
    #[arg(long, group = "preset")]
    share: bool,
    /// Only streams groups.
    #[arg(long, group = "preset")]
    streams: bool,
}

/// Runs the tool.
pub fn run(args: &AllGroupsArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let mut groups = read::list_all(&mut args.cluster.connect(io)?, &[], &[])?;
    java::hash_order(&mut groups, 16, |group| java::string_hash(&group.id));
    groups.retain(|group| args.selects(group));

    // All columns are as wide as the longest cell of any.
    let rows = Vec::from_iter(
        groups.iter().map(|it| [&*it.id, if it.kind == "Unknown" { "" } else { &it.kind }, &it.protocol].map(escaped)),
    );
    let width = rows.iter().flatten().map(|cell| length(cell)).fold(20, usize::max);
    let line = |cells: [&str; 3]| cells.map(|cell| padded(cell, width)).join(" ");
    writeln!(io.out, "{}", line(["GROUP", "TYPE", "PROTOCOL"]))?;
    Ok(rows.iter().try_for_each(|row| writeln!(io.out, "{} ", line(row.each_ref().map(String::as_str))))?)
}

impl AllGroupsArgs {
    fn selects(&self, group: &Listed) -> bool {
        let kind = self.group_type.as_deref().or(self.share.then_some("share")).or(self.streams.then_some("streams"));
        kind.is_none_or(|kind| kind.eq_ignore_ascii_case(&group.kind))
            && self.protocol.as_ref().is_none_or(|protocol| *protocol == group.protocol)
            && (!self.consumer || matches!(group.protocol.as_str(), "" | "consumer"))
    }
}
