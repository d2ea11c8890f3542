//! Durations and sizes with units, such as `7d` or `512MiB`, for configs that Kafka counts in milliseconds and bytes.
//! Only the `ringlog` commands accept them. Kafka's tools reject them.

use crate::failure::Failure;

/// Unit names with their factors.
type Units = &'static [(&'static str, u64)];

const TIMES_MS: Units =
    &[("ms", 1), ("s", 1_000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 604_800_000)];

const SIZES: Units = &[
    ("B", 1),
    ("kB", 1_000),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// Converts a value with a unit to the plain number that brokers expect. Other values are returned unchanged.
pub fn plain(setting: &str, value: &str) -> String {
    let number = match setting.trim_end_matches(".per.second").rsplit('.').next() {
        Some("ms") => duration_ms(value),
        Some("bytes") => parse_scaled(value, SIZES),
        _ => None,
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// A notice for a duration given in `m`, which the user may have meant as months.
pub fn minutes_notice(setting: &str, value: &str) -> Option<String> {
    let minutes: u64 = value.strip_suffix('m')?.trim_end().parse().ok()?;
    let (ms, minutes) = (plain(setting, value), crate::text::counted(minutes, "minute"));
    (ms != value).then(|| format!("{setting}={value} means {minutes} ({ms} ms); write months as days, as in 180d"))
}

/// Adds a hint about units if the broker rejected a value as not a number.
pub fn explain(failure: Failure) -> Failure {
    if !failure.message.contains("Not a number") {
        return failure;
    }
    failure.hint("times may have a unit, as in 90s, 30min, 12h or 7d, and sizes, as in 64MiB or 10GB")
}

/// Milliseconds of `90s`, `1.5h`, `1h30m` and the like. Units must descend, and each part must be whole milliseconds.
pub fn duration_ms(text: &str) -> Option<u64> {
    let (mut rest, mut total_ms, mut previous_unit_ms) = (text, 0_u64, u64::MAX);
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (unit, after) = after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
        let &(_, unit_ms) = TIMES_MS.iter().find(|(name, ms)| *name == unit.trim() && *ms < previous_unit_ms)?;

        // Integers keep `0.1s` exact.
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let scaled_ms = format!("{whole}{fraction}").parse::<u64>().ok()?.checked_mul(unit_ms)?;
        let scale = 10_u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        total_ms = total_ms.checked_add(scaled_ms.is_multiple_of(scale).then(|| scaled_ms / scale)?)?;
        if after.is_empty() {
            return Some(total_ms);
        }
        (rest, previous_unit_ms) = (after, unit_ms);
    }
}

fn parse_scaled(text: &str, units: Units) -> Option<u64> {
    let at = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, unit) = (text[..at].parse::<u64>().ok()?, text[at..].trim_start());
    let (_, factor) = units.iter().find(|(name, _)| *name == unit)?;
    number.checked_mul(*factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_unit_that_fits_the_setting_counts() {
        for (setting, value, expect) in [
            ("retention.ms", "1h", "3600000"),
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "604800000", "604800000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "1GB", "1GB"),
            ("retention.ms", "soon", "soon"),
            ("segment.bytes", "512 MiB", "536870912"),
            ("replication.bucket.min.bytes.per.second", "2MiB", "2097152"),
            ("retention.bytes", "1GB", "1000000000"),
            ("retention.bytes", "20KB", "20000"),
            ("retention.bytes", "7d", "7d"),
            ("cleanup.policy", "1h", "1h"),
            ("retention.bytes", "99999999999TB", "99999999999TB"),
        ] {
            assert_eq!(plain(setting, value), expect, "{setting}={value}");
        }
    }
}
