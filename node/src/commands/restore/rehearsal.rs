//! `--dry-run`: reads and verifies what a restore would copy, and prints what it would lose. It writes nothing, and
//! needs no cluster.

use super::contents::{Contents, OneTopic};
use super::source::Source;
use super::stored_log::StoredLog;
use super::{RestoreArgs, passes, report};
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::{ProgressMode, bytes, counted};
use tiering::backup::Head;

pub(super) fn run(args: &RestoreArgs, source: &Source, io: &mut Io<'_>) -> Outcome {
    let (bucket, progress_mode) = (source.connect()?, progress_mode(io));
    let is_candidate = |_: &str, head: &Head| head.point.is_some() && head.claim.is_none();
    let cluster_id = source.choose(&bucket, args.from.as_deref(), &is_candidate)?;

    let (contents, size_bytes) = if args.is_one_topic() {
        let OneTopic { backup, topic, contents, cut } =
            Contents::of_topic(source, &bucket, &cluster_id, args, progress_mode)?;
        report::print_backup(&backup, &contents, io)?;
        report::print_namesakes(&backup, &topic, io)?;
        let size_bytes = verify(source, &contents, &|log| log.offsets.start, progress_mode)?;
        report::print_losses(&contents.skipped(), io)?;
        cut.iter().try_for_each(|cut| report::print_topic_cut(cut, io))?;
        (contents, size_bytes)
    } else {
        let (backup, contents) = Contents::of_cluster(source, &bucket, &cluster_id, args, progress_mode)?;
        report::print_backup(&backup, &contents, io)?;
        // The target of a restore keeps such a restore point until its next one.
        if Contents::user_topics(&backup).next().is_none() {
            io.notice("this backup has no topics. If its cluster was just restored, keep the older backup for now");
        }
        report::print_deleted_topics(&backup, io)?;
        let cut = contents.find_cut(source, &backup, progress_mode)?;
        let size_bytes = verify(source, &contents, &|log| log.inherited_end_max(&cut), progress_mode)?;
        report::print_losses(&contents.skipped(), io)?;
        report::print_cut(&contents, &cut, io)?;
        if contents.user_logs().any(StoredLog::is_inherited) {
            writeln!(
                io.out,
                "The history of tiered topics is not copied, so it was only listed. --topic reads all of one."
            )?;
        }
        (contents, size_bytes)
    };

    let partitions = counted(contents.user_logs().count() as u64, "partition");
    Ok(writeln!(io.out, "Verified {} in {partitions}. Nothing was changed.", bytes(size_bytes))?)
}

/// Reads each log from `start` on, and returns the size of it all.
fn verify(
    source: &Source,
    contents: &Contents,
    start: &dyn Fn(&StoredLog) -> i64,
    progress_mode: ProgressMode,
) -> Result<u64, Failure> {
    let (logs, connect) = (Vec::from_iter(contents.user_logs().map(|log| (log, start(log)))), || source.connect());
    passes::run((source, contents), (progress_mode, "verifying partitions"), &logs, connect, |bucket, pass, phase| {
        pass.scan(source, bucket, &mut |batches| {
            phase.add_bytes(batches.len());
            Ok(())
        })
    })
}
