//! `kafka-dump-log`, with the options and output of Kafka 4.3.1, for segments, metadata snapshots and Kafka's indexes.
//! Ringlog's own file types are printed as by `ringlog dump-log`, which also finds the first corrupt byte in each type
//! of file.

mod decode;
mod findings;
mod index;
mod json;
mod segment;
mod text;

use crate::Outcome;
use clap::Args;
use decode::{Decoder, Plain};
use findings::Findings;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

/// The options of `kafka-dump-log`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = "Exits with 0 if all files are valid, 1 if a file is corrupt, 2 if a file cannot be read.")]
#[allow(dead_code, reason = "what has no effect is taken so that scripts go on")]
pub struct DumpLogArgs {
    /// Comma-separated list of files.
    #[arg(long, value_name = "FILE,…", value_delimiter = ',', required_unless_present = "version")]
    files: Vec<PathBuf>,
    /// Print keys and values; so does each decoder.
    #[arg(long)]
    print_data_log: bool,
    /// Print a line for each record, not only for each batch; so does --print-data-log.
    #[arg(long)]
    deep_iteration: bool,
    /// Omit record metadata; print only keys and values.
    #[arg(long)]
    skip_record_metadata: bool,
    /// Print records of __consumer_offsets as JSON.
    #[arg(long)]
    offsets_decoder: bool,
    /// Print records of __transaction_state as JSON.
    #[arg(long)]
    transaction_log_decoder: bool,
    /// Print records of Kafka's __cluster_metadata and its snapshots as JSON.
    #[arg(long)]
    cluster_metadata_decoder: bool,
    /// Print records of __share_group_state as JSON.
    #[arg(long)]
    share_group_state_decoder: bool,
    /// Not supported: there is no tiered storage.
    #[arg(long, hide = true)]
    remote_log_metadata_decoder: bool,
    /// How keys are printed: StringDecoder, IntegerDecoder or LongDecoder.
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = "StringDecoder")]
    key_decoder_class: Option<Plain>,
    /// How values are printed.
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = "StringDecoder")]
    value_decoder_class: Option<Plain>,
    /// Only run a sanity check on the index.
    #[arg(long)]
    index_sanity_check: bool,
    /// Verify an index against its segment without printing it.
    #[arg(long)]
    verify_index_only: bool,
    /// Maximum bytes to read from each segment.
    #[arg(long, value_name = "BYTES")]
    max_bytes: Option<u64>,
    /// No effect: a batch may have any size.
    #[arg(long, value_name = "BYTES", hide = true)]
    max_message_size: Option<u64>,
    /// Print the Kafka version that the tool is compatible with.
    #[arg(long)]
    version: bool,
}

/// Prints every file. An error in one file does not stop the others from being printed.
pub fn run(args: &DumpLogArgs) -> Outcome {
    if args.version {
        let _ = cli::io::on_process(cli::applet::print_version);
        return Outcome::Sound;
    }
    if args.remote_log_metadata_decoder {
        eprintln!(
            "error: --remote-log-metadata-decoder: Ringlog has no remote logs; Kafka's own tool reads such files"
        );
        return Outcome::Unreadable;
    }
    let mut worst = Outcome::Sound;
    let mut out = BufWriter::new(io::stdout().lock());
    let mut findings = Findings::default();
    for file in &args.files {
        let shown = args.show(file, &mut findings, &mut out).and_then(|ended| out.flush().map(|()| ended));
        let Some(outcome) = crate::report(file, shown) else { return worst };
        worst = worst.max(outcome);
    }
    eprint!("{findings}");
    if findings.are_bad() { worst.max(Outcome::Bad) } else { worst }
}

impl DumpLogArgs {
    fn decoder(&self) -> Decoder {
        if self.offsets_decoder {
            Decoder::Offsets
        } else if self.transaction_log_decoder {
            Decoder::Transactions
        } else if self.cluster_metadata_decoder {
            Decoder::Metadata
        } else if self.share_group_state_decoder {
            Decoder::ShareState
        } else {
            let (key, value) = (self.key_decoder_class, self.value_decoder_class);
            Decoder::Plain { key: key.unwrap_or_default(), value: value.unwrap_or_default() }
        }
    }

    fn prints_data(&self) -> bool {
        let is_decoded = self.key_decoder_class.is_some() || self.value_decoder_class.is_some();
        self.print_data_log || is_decoded || !matches!(self.decoder(), Decoder::Plain { .. })
    }

    /// Prints one file, and returns its error, if any.
    fn show(&self, path: &Path, findings: &mut Findings, out: &mut impl Write) -> io::Result<Option<String>> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        let (stem, kind) = name.rsplit_once('.').unwrap_or((&name, ""));
        let base = stem.parse::<i64>().ok();
        std::fs::File::open(path)?;
        writeln!(out, "Dumping {}", path.display())?;
        match (kind, base) {
            ("log", Some(base)) => {
                writeln!(out, "Log starting offset: {base}")?;
                segment::show(self, path, findings, out)
            }
            ("checkpoint", _) => match segment::snapshot_title(stem) {
                Some(title) => {
                    writeln!(out, "{title}")?;
                    segment::show(self, path, findings, out)
                }
                None => self.as_ours(path, out),
            },
            ("index", Some(base)) => index::offsets(self, path, base, findings, out),
            ("timeindex", Some(base)) => index::times(self, path, base, findings, out),
            ("txnindex", Some(_)) => index::transactions(path, out),
            ("snapshot", Some(_)) => index::producers(path, out),
            _ => self.as_ours(path, out),
        }
    }

    /// Prints a file of a type that only Ringlog has.
    fn as_ours(&self, path: &Path, out: &mut impl Write) -> io::Result<Option<String>> {
        let is_brief = self.index_sanity_check || self.verify_index_only;
        let wrong = if is_brief { crate::one(path, &mut io::sink()) } else { crate::one(path, out) }?;
        if is_brief && wrong.is_none() {
            writeln!(out, "{} passed sanity check.", path.display())?;
        }
        Ok(wrong)
    }
}
