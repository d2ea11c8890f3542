//! The binary's entry point: parses the command line, runs one command, and returns its exit code.

use crate::args::{Cli, Command, StartArgs};
use crate::commands::added::AddedCommand;
use crate::commands::gateway;
use crate::scripts::Todo;
use crate::{boot, dump, hand_back, logging, output, sys, verify, version};
use clap::CommandFactory;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

/// Runs the command that the process was started with.
pub fn main() -> ExitCode {
    version::init();
    abort_on_panic();
    sys::adopt_krb5_config();
    sys::exit_on_stop_signals_as_init();
    let _gateways = gateway::lend_to_commands();
    let args: Vec<OsString> = std::env::args_os().collect();
    if let Some(exit_code) = cli::applet::run_as_called(&args).or_else(|| cli::elsewhere::answer(&args)) {
        return exit_code;
    }
    if let Some(parsed) = AddedCommand::of_line(&args) {
        let command = parsed.unwrap_or_else(|error| cli::usage::explain(error, &args).exit());
        logging::init();
        let exit_code = command.run();
        output::flush();
        return exit_code;
    }
    let parsed = Cli::command_of(args.clone());
    // A misspelled command parses as a properties file, or not at all. Only then is a suggestion looked for, because
    // that builds the clap definitions a second time.
    if matches!(parsed, Ok(Command::Start(_)) | Err(_))
        && let Some((word, meant)) = args.get(1).and_then(|word| Some((word, Cli::nearest_command(word)?)))
    {
        eprintln!("error: there is no command `{}`\nhint: did you mean `{meant}`?", word.display());
        return ExitCode::from(2);
    }
    let command = match parsed.map_err(|error| cli::usage::explain(error, &args)) {
        Ok(command) => command,
        // `groups --check` exits with 2 for an unhealthy group, so its usage errors exit with 3.
        Err(error)
            if error.use_stderr() && ["groups", "--check"].iter().all(|word| args.iter().any(|it| it == word)) =>
        {
            let _ = error.print();
            return ExitCode::from(3);
        }
        Err(error) => error.exit(),
    };
    if matches!(command, Command::Start(_) | Command::Script(_) | Command::Gateway(_)) {
        sys::reserve_descriptors();
    }
    logging::init();
    let exit_code = match command {
        Command::Start(args) => serve(&args),
        Command::Format(args) => cli::io::on_process(|io| args.run(io)),
        Command::DumpLog { files } => ExitCode::from(dump::print_all(&files).exit_code()),
        Command::AcceptLoss { folders } => ExitCode::from(verify::accept_all(&folders).exit_code()),
        Command::Verify { dirs } => ExitCode::from(verify::verify_all(&dirs).exit_code()),
        Command::HandBack { paths, dry_run } => ExitCode::from(hand_back::hand_back(&paths, dry_run).exit_code()),
        Command::Principal(args) => cli::io::on_process(|io| args.run(io)),
        Command::Version => {
            print!("{}", Cli::command().render_version());
            ExitCode::SUCCESS
        }
        Command::Gateway(args) => args.run(),
        Command::Cluster(command) => command.run(),
        Command::Migrate(command) => cli::io::on_process(|io| command.run(io)),
        Command::Client(command) => command.main(Cli::command()),
        Command::Script(script) => match script.run() {
            Todo::Start(args) => serve(&args),
            Todo::Ended(exit_code) => exit_code,
        },
    };
    output::flush();
    exit_code
}

fn serve(args: &StartArgs) -> ExitCode {
    match boot::start(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            output::err().print(format!("ringlog: {reason}\n").as_bytes());
            // Almost any startup step can hit a full disk, and many keep only the message of their error, so match on
            // that.
            if reason.to_string().contains(&std::io::Error::from_raw_os_error(libc::ENOSPC).to_string()) {
                output::err().print(
                    b"ringlog: the file system has no free space (df) or no free inodes (df -i). Enlarge it, or delete other \
                      programs' files on it, and start again. Do not delete files in a log directory\n",
                );
            }
            ExitCode::FAILURE
        }
    }
}

/// A panic on any thread aborts the process. The state of a shard that has panicked cannot be trusted, and its
/// partitions would stop responding.
fn abort_on_panic() {
    /// The process aborts after this time even if printing the panic blocks.
    const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        output::flush();
        let _ = std::thread::Builder::new().spawn(|| {
            std::thread::sleep(REPORT_TIMEOUT);
            std::process::abort();
        });
        report(panic);
        std::process::abort();
    }));
}
