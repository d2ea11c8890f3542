//! Why this node suspends retention, for Prometheus and for the console. It keeps serving meanwhile, so it stays ready.

use super::probe::Readings;
use console::Subject;
use console::exposition::Exposition;
use console::exposition::Kind::Gauge;
use protocol::sickness::Sickness;

const CLOCK_CAUSES: [Sickness; 2] = [Sickness::ClockSkew, Sickness::ClockUnconfirmed];

pub(super) fn families(readings: &Readings, out: &mut Exposition<'_>) {
    let image = readings.image();
    let of_clock = CLOCK_CAUSES.map(|cause| (cause, image.health().suffers(cause)));
    out.family("ringlog_retention_suspended", Gauge, "1 while this node suspends retention for this cause.");
    for (cause, holds) in of_clock.into_iter().chain([(Sickness::RecoveryUnfinished, image.is_recovering())]) {
        out.series(&[("cause", &cause.label())], u64::from(holds));
    }
}

pub(super) fn problems(readings: &Readings) -> Vec<(String, Subject)> {
    let (image, mut problems) = (readings.image(), Vec::new());
    for cause in CLOCK_CAUSES.into_iter().filter(|cause| image.health().suffers(*cause)) {
        problems.push((format!("this node: {}; see Log", cause.description()), Subject::Log));
    }
    if let Some(cause) = image.unfinished_recovery() {
        problems.push((cause.description().to_owned(), Subject::Cluster));
    }
    problems
}
