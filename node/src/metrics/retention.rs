//! Why this node suspends retention, for Prometheus and for the console. It keeps serving meanwhile, so it stays ready.

use super::probe::Readings;
use console::Subject;
use console::exposition::Exposition;
use console::exposition::Kind::Gauge;
use protocol::sickness::Sickness;

pub(super) fn families(readings: &Readings, out: &mut Exposition<'_>) {
    let image = readings.image();
    let is_skewed = image.health().suffers(Sickness::ClockSkew);
    let is_unconfirmed = image.settings().cluster.as_ref().is_some_and(|it| it.is_broker) && !image.trusts_clock();

    out.family("ringlog_retention_suspended", Gauge, "1 while this node suspends retention for this cause.");
    for (cause, holds) in [
        (Sickness::ClockSkew.label(), is_skewed),
        ("clock_unconfirmed", is_unconfirmed && !is_skewed),
        (Sickness::RecoveryUnfinished.label(), image.is_recovering()),
    ] {
        out.series(&[("cause", &cause)], u64::from(holds));
    }
}

pub(super) fn problems(readings: &Readings) -> Vec<(String, Subject)> {
    let (image, mut problems) = (readings.image(), Vec::new());
    if image.health().suffers(Sickness::ClockSkew) {
        problems.push((format!("this node: {}; see Log", Sickness::ClockSkew.description()), Subject::Log));
    }
    if image.is_recovering() {
        problems.push((Sickness::RecoveryUnfinished.description().to_owned(), Subject::Cluster));
    }
    problems
}
