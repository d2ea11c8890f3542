//! `zookeeper-shell` and `zkCli`: the read commands of `ZooKeeperMain`, from the command line or standard input.

use super::ConnectString;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::progress_mode;
use ::zookeeper::client::{ClientError, Content};
use clap::Args;
use client::input::Decoded;
use client::text::{escaped, escaped_json};
use std::fs::File;
use std::io::{BufRead, BufReader, IsTerminal};
use std::os::fd::AsFd;

const COMMANDS: &str = "Commands: ls [-s] [-R] PATH, get [-s] PATH, stat PATH, quit";
const WRITES: [&str; 7] = ["create", "set", "delete", "deleteall", "rmr", "setAcl", "reconfig"];

/// The options of `zookeeper-shell`.
#[derive(Clone, Debug, Args)]
#[command(after_help = COMMANDS)]
pub struct ShellArgs {
    /// The servers, as in zookeeper.connect.
    #[arg(value_name = "HOST:PORT[/PATH]")]
    server: String,
    /// One command; without it, commands are read from standard input.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// The options of `zkCli`.
#[derive(Clone, Debug, Args)]
#[command(after_help = COMMANDS)]
pub struct ZkCliArgs {
    /// The servers, as in zookeeper.connect.
    #[arg(long, value_name = "HOST:PORT[/PATH]", default_value = "localhost:2181")]
    server: String,
    /// One command; without it, commands are read from standard input.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

impl From<ZkCliArgs> for ShellArgs {
    fn from(ZkCliArgs { server, command }: ZkCliArgs) -> Self {
        ShellArgs { server, command }
    }
}

/// Runs the commands. The exit code is the last one's.
pub fn run(args: &ShellArgs, io: &mut Io<'_>) -> Outcome {
    let ShellArgs { server, command } = args;
    if !command.is_empty() && ["ls", "get", "stat"].contains(&server.as_str()) {
        let hint = format!("zookeeper-shell localhost:2181 {server} {}", command.join(" "));
        return Err(Failure::usage("the server's address is missing").hint(hint));
    }
    let target: ConnectString = server.parse().map_err(|why| Failure::usage(format!("{server}: {why}")))?;

    // Scripts skip these lines by their count.
    writeln!(io.out, "Connecting to {server}")?;
    drop(target.open(progress_mode(io))?);
    if command.is_empty() {
        writeln!(io.out, "Welcome to ZooKeeper!\nJLine support is disabled")?;
    }
    writeln!(io.out, "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:None path:null")?;
    if !command.is_empty() {
        return execute(&target, &command.join(" "), io);
    }

    let (stdin, mut outcome) = (std::io::stdin(), Ok(()));
    let unreadable = |error: std::io::Error| Failure::failed(format!("standard input: {error}"));
    let file = File::from(stdin.as_fd().try_clone_to_owned().map_err(unreadable)?);
    let mut script = BufReader::new(Decoded::new(file, None));
    loop {
        if stdin.is_terminal() {
            write!(io.out, "[zk: {server}] ")?;
        }
        io.out.flush()?;

        let mut line = String::new();
        if script.read_line(&mut line).map_err(unreadable)? == 0 || line.trim() == "quit" {
            return outcome;
        }
        if !line.trim().is_empty() {
            outcome = execute(&target, &line, io).or_else(|failure| {
                failure.report(io.err)?;
                Err(Failure::new(failure.exit, ""))
            });
        }
    }
}

/// Each command has its own session, so the shell can stay idle and survives a server's restart.
fn execute(target: &ConnectString, line: &str, io: &mut Io<'_>) -> Outcome {
    let words = line.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let (flags, words): (Vec<&str>, Vec<&str>) = words.partition(|word| word.starts_with('-'));
    let (verb, path) = match words[..] {
        ["help"] => return Ok(writeln!(io.out, "{COMMANDS}")?),
        [verb @ ("ls" | "get" | "stat"), path] if flags.iter().all(|flag| ["-s", "-R"].contains(flag)) => (verb, path),
        [verb, ..] if WRITES.contains(&verb) => {
            return Err(Failure::failed(format!("{verb}: the znodes are a read-only view of the cluster"))
                .hint("change it with kafka-topics or kafka-configs"));
        }
        _ => return Err(Failure::usage(format!("`{}` is not supported", line.trim())).hint(COMMANDS)),
    };
    if !path.starts_with('/') || (path != "/" && path.ends_with('/')) {
        return Err(Failure::failed(format!("{path}: a path must start with / and must not end with it")));
    }

    let failed = |error: ClientError| Failure::failed(format!("{error}: {path}"));
    let mut session = target.open(progress_mode(io))?;
    let content = session.content(&target.absolute(path)).map_err(failed)?;
    match verb {
        "ls" if flags.contains(&"-R") => {
            writeln!(io.out, "{path}")?;
            let mut pending = vec![path.to_owned()];
            while let Some(parent) = pending.pop() {
                let names = match session.children(&target.absolute(&parent)) {
                    Err(ClientError::NoNode) => continue,
                    other => other.map_err(failed)?,
                };
                let paths = names.iter().map(|name| format!("{}/{name}", parent.trim_end_matches('/')));
                paths.clone().try_for_each(|child| writeln!(io.out, "{}", escaped(child)))?;
                pending.extend(paths.rev());
            }
        }
        "ls" => {
            writeln!(io.out, "[{}]", escaped(session.children(&target.absolute(path)).map_err(failed)?.join(", ")))?
        }
        "get" if content.data.is_empty() => writeln!(io.out, "null")?,
        "get" => writeln!(io.out, "{}", escaped_json(&String::from_utf8_lossy(&content.data)))?,
        _ => {}
    }

    if verb == "stat" || flags.contains(&"-s") { print_stat(&content, io) } else { Ok(()) }
}

/// Unlike ZooKeeper's shell, this prints times as Unix milliseconds.
fn print_stat(content: &Content, io: &mut Io<'_>) -> Outcome {
    let Content { czxid, mzxid, ctime, mtime, version, cversion, aversion, pzxid, .. } = content;
    Ok(writeln!(
        io.out,
        "cZxid = {czxid:#x}\nctime = {ctime}\nmZxid = {mzxid:#x}\nmtime = {mtime}\npZxid = {pzxid:#x}\n\
         cversion = {cversion}\ndataVersion = {version}\naclVersion = {aversion}\nephemeralOwner = {:#x}\n\
         dataLength = {}\nnumChildren = {}",
        content.ephemeral_owner, content.data_length, content.num_children
    )?)
}
