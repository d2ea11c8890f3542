//! A node that also listens on Unix sockets, and reaches the other nodes through theirs.

use node::args::Cli;
use std::process::ExitCode;
use transport_unix::UnixSockets;

fn main() -> ExitCode {
    // Abort on any panic. Otherwise a node that has lost a shard would stay up without responding.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::abort();
    }));
    let (Some(dir), Some(args)) = (std::env::var_os("SOCKET_DIR"), Cli::served_by(std::env::args_os().collect()))
    else {
        eprintln!("usage: SOCKET_DIR=DIR ringlog-unix [arguments of `ringlog start`]");
        return ExitCode::from(2);
    };

    node::logging::init();
    let result = node::boot::start_with(&args, &[&UnixSockets { dir: dir.into() }]);
    node::output::flush();
    if let Err(error) = result {
        eprintln!("ringlog-unix: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
