//! Dates and times in ISO 8601, for the years 0 to 9999. Times count ticks of 10^-`digits` seconds, and dates count days from 1970.

const DAY_SECONDS: i64 = 86_400;

pub(crate) fn format_date(days: i64) -> Option<String> {
    if !(year_start(0)..year_start(10_000)).contains(&days) {
        return None;
    }
    // 400 years have 146,097 days, so the estimate is off by at most one year.
    let estimate = (days - year_start(0)) * 400 / 146_097;
    let year = (0..=estimate + 1).rev().find(|&year| year_start(year) <= days)?;
    let (mut month, mut day) = (1, days - year_start(year));
    while day >= month_days(year, month) {
        day -= month_days(year, month);
        month += 1;
    }
    Some(format!("{year:04}-{month:02}-{:02}", day + 1))
}

pub(crate) fn parse_date(text: &str) -> Option<i64> {
    let [year, month, day] = numbers(text, '-', [4, 2, 2])?;
    let is_valid = (1..=12).contains(&month) && (1..=month_days(year, month)).contains(&day);
    is_valid.then(|| year_start(year) + (1..month).map(|earlier| month_days(year, earlier)).sum::<i64>() + day - 1)
}

pub(crate) fn format_time(ticks: i64, digits: u32) -> Option<String> {
    let (seconds, fraction) = (ticks.div_euclid(10_i64.pow(digits)), ticks.rem_euclid(10_i64.pow(digits)));
    let (hour, minute, second, width) = (seconds / 3600, seconds / 60 % 60, seconds % 60, digits as usize);
    (0..DAY_SECONDS).contains(&seconds).then(|| format!("{hour:02}:{minute:02}:{second:02}.{fraction:0width$}"))
}

/// Refuses a fraction that would have to be rounded.
pub(crate) fn parse_time(text: &str, digits: u32) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let [hour, minute, second] = numbers(whole, ':', [2, 2, 2])?;
    let width = digits as usize;
    let [fraction] = numbers(&format!("{:0<width$}", fraction.trim_end_matches('0')), '.', [width])?;
    (hour < 24 && minute < 60 && second < 60)
        .then(|| (hour * 3600 + minute * 60 + second) * 10_i64.pow(digits) + fraction)
}

pub(crate) fn format_timestamp(ticks: i64, digits: u32) -> Option<String> {
    let day = DAY_SECONDS * 10_i64.pow(digits);
    Some(format!("{}T{}", format_date(ticks.div_euclid(day))?, format_time(ticks.rem_euclid(day), digits)?))
}

pub(crate) fn parse_timestamp(text: &str, digits: u32) -> Option<i64> {
    let (date, time) = text.split_once(['T', ' '])?;
    let midnight = i128::from(parse_date(date)? * DAY_SECONDS) * 10_i128.pow(digits);
    i64::try_from(midnight + i128::from(parse_time(time, digits)?)).ok()
}

/// A timestamp that ends with `Z` or an offset such as `+02:00`.
pub(crate) fn parse_instant(text: &str, digits: u32) -> Option<i64> {
    if let Some(utc) = text.strip_suffix('Z') {
        return parse_timestamp(utc, digits);
    }
    let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
    let ticks = parse_time(&format!("{}:00", &offset[1..]), digits)?;
    parse_timestamp(local, digits)?.checked_add(if offset.starts_with('+') { -ticks } else { ticks })
}

fn year_start(year: i64) -> i64 {
    let from_zero = |year: i64| 365 * year + (year + 3) / 4 - (year + 99) / 100 + (year + 399) / 400;
    from_zero(year) - from_zero(1970)
}

fn month_days(year: i64, month: i64) -> i64 {
    match month {
        2 => year_start(year + 1) - year_start(year) - 337,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Groups of digits with exactly these widths.
fn numbers<const N: usize>(text: &str, separator: char, widths: [usize; N]) -> Option<[i64; N]> {
    let (mut parts, mut numbers) = (text.split(separator), [0; N]);
    for (number, width) in numbers.iter_mut().zip(widths) {
        *number = parts
            .next()
            .filter(|part| part.len() == width && part.bytes().all(|byte| byte.is_ascii_digit()))?
            .parse()
            .ok()?;
    }
    parts.next().is_none().then_some(numbers)
}
