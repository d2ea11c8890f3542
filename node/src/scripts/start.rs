//! `kafka-server-start [-daemon] FILE [--override KEY=VALUE]…`.

use super::{Todo, background};
use crate::start_args::StartArgs;
use clap::Args;
use cli::failure::Failure;

/// The options of `kafka-server-start`: Kafka's, and all of `ringlog start`.
#[derive(Clone, Debug, Args)]
pub struct ServerStartArgs {
    /// Run in the background, with a log in $LOG_DIR, or in `logs` next to this script's directory; the command returns
    /// when clients can connect or the node waits for a quorum, or reports why it did not start.
    #[arg(long)]
    daemon: bool,
    /// Print the compatible Kafka version.
    #[arg(long)]
    version: bool,
    #[command(flatten)]
    pub(super) start: StartArgs,
}

impl ServerStartArgs {
    /// The broker that this process runs; `None` with `-daemon`, where another process does.
    pub(super) fn served(self) -> Option<StartArgs> {
        (!self.daemon && !self.version).then_some(self.start.resolved())
    }
}

pub(super) fn run(mut args: ServerStartArgs) -> Todo {
    args.start = args.start.resolved();
    if args.version {
        return Todo::Ended(cli::io::on_process(cli::applet::print_version));
    }
    // As in Kafka's script, the file is required: an empty variable in its place must not start with the defaults.
    if args.start.properties.is_none() {
        let failure = Failure::usage("the properties file is missing")
            .hint("kafka-server-start server.properties; `ringlog start` needs no file");
        return Todo::Ended(cli::io::on_process(|_| Err(failure)));
    }
    if args.daemon {
        return Todo::Ended(cli::io::on_process(|io| background::start(&args.start, io)));
    }
    background::copy_output();
    Todo::Start(Box::new(args.start))
}
