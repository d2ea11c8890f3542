//! `ringlog backup`: requests a restore point now, and waits until it is in the bucket.

use crate::client::{Client, Error, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json, progress_mode};
use crate::progress::Progress;
use clap::Args;
use client::admin::tiers::{self, Report, Scope};
use client::text::escaped;
use client::time;
use protocol::ErrorCode;
use serde_json::json;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A broker that takes longer for its report is skipped.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

const AFTER_HELP: &str = "Examples:
  ringlog backup                                 before a planned move, or a risky change
  ringlog backup -b host1:9092 --timeout 10m

Exits with 0 once the restore point is in the bucket; 1 if the backup is off, the timeout has passed, the restore point
is incomplete, or the nodes' backup settings differ; 3 if no broker is reachable; 4 without the ALTER permission on the
cluster.";

/// `ringlog backup`.
#[derive(Clone, Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct BackupArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Wait up to this long for the restore point; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = crate::duration::seconds)]
    timeout: Duration,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// One request for a restore point.
#[derive(Debug, Default)]
struct Request {
    /// Its number, once the controller has accepted it.
    number: Option<u64>,
    /// Each poll reads another broker, so that one which is down or behind delays nothing.
    poll_count: usize,
    /// The last known reasons for waiting: the controller's or the client's, and a broker's.
    delay: Option<String>,
    outage: Option<String>,
}

impl BackupArgs {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let mut client = self.cluster.connect(io)?;
        let report = self.take_point(&mut client, &Progress::begin(progress_mode(io), "taking a restore point"))?;
        let taken_ms = report.point_requests.map_or(0, |requests| requests.taken_ms);
        let problem = report.backup.and_then(|backup| backup.problem);

        if self.output == Output::Json {
            print_json(io, &json!({ "schema": "ringlog.backup/v1", "taken_ms": taken_ms, "problem": problem }))?;
        } else {
            writeln!(io.out, "The backup has a restore point of {}.", time::text(taken_ms))?;
        }
        problem.map_or(Ok(()), |problem| Err(Failure::failed(escaped(problem))))
    }

    /// Returns the first report that shows the restore point.
    fn take_point(&self, client: &mut Client, progress: &Progress) -> Result<Report, Failure> {
        let (start, mut request) = (Instant::now(), Request::default());
        loop {
            match request.poll(client) {
                Ok(Some(report)) => return Ok(report),
                Ok(None) => {}
                Err(error) if error.code() == Some(ErrorCode::InvalidUpdateVersion) => {}
                Err(error) if error.is_transient() => request.delay = Some(error.to_string()),
                Err(error) => return Err(error.into()),
            }

            let delay = request.delay.as_deref().unwrap_or("the controller has not written it yet");
            if start.elapsed() >= self.timeout {
                let outage = request.outage.map(|outage| format!("; {outage}")).unwrap_or_default();
                return Err(Failure::failed(format!("no restore point within the timeout: {delay}{outage}"))
                    .hint("check `ringlog cluster status`, or raise --timeout"));
            }
            progress.set_message(format!("waiting: {delay}"));
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Why the backup has no restore point from after `start`, if a broker knows of a cause. Any error counts as no cause, since the
/// user may lack the permission.
pub(crate) fn why_no_point_since(client: &mut Client, start: Instant) -> Option<String> {
    let metadata = client.metadata(Topics::None).ok()?;
    let broker = metadata.brokers.first().filter(|it| tiers::has_report(client, it, REPORT_TIMEOUT))?.id;
    let Report { point_requests, backup, outage, .. } =
        tiers::report(client, broker, Scope::Totals, REPORT_TIMEOUT).ok()?;
    let backup = backup.filter(|it| !it.has_restore_point || u128::from(it.age_ms) > start.elapsed().as_millis())?;
    let outage = outage.map(|outage| format!("broker {broker} cannot use the bucket: {}", outage.cause));
    outage.or(backup.problem).or_else(|| point_requests?.delay).map(escaped)
}

impl Request {
    /// Reads one broker's report, and sends the request unless it has been accepted. Returns the report if it is
    /// served.
    fn poll(&mut self, client: &mut Client) -> Result<Option<Report>, Error> {
        let brokers = client.metadata(Topics::None)?.brokers;
        self.poll_count += 1;
        let Some(broker) = brokers.get(self.poll_count % brokers.len().max(1)) else { return Ok(None) };
        let report = tiers::report(client, broker.id, Scope::Totals, REPORT_TIMEOUT)?;
        let requests = report.point_requests.clone().unwrap_or_default();

        let Some(number) = self.number else {
            tiers::request_restore_point(client, requests.requested + 1)?;
            self.number = Some(requests.requested + 1);
            return Ok(None);
        };
        if let Some(delay) = requests.delay.as_ref().or(report.backup.as_ref().and_then(|it| it.problem.as_ref())) {
            self.delay = Some(escaped(delay));
        }
        if let Some(outage) = &report.outage {
            self.outage = Some(format!("broker {} cannot use the bucket: {}", broker.id, escaped(&outage.cause)));
        }
        Ok((requests.served >= number).then_some(report))
    }
}
