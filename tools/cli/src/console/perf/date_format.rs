//! The numeric fields of Java's `SimpleDateFormat`, in UTC.

use crate::failure::Failure;

/// Formats milliseconds since 1970. Whether it fails depends only on the pattern.
pub(super) fn format(pattern: &str, ms: i64) -> Result<String, Failure> {
    let invalid = |why: &str| {
        Failure::usage(format!("--date-format {pattern}: {why}"))
            .hint("the fields are yyyy, yy, MM, dd, HH, mm, ss, SSS, X, Z and z; put other letters in single quotes")
    };
    let iso = client::time::text(ms);
    let millis = ms.rem_euclid(1_000).to_string();

    let (mut text, mut rest, mut is_quoted) = (String::new(), pattern, false);
    while let Some(letter) = rest.chars().next() {
        let width = rest.len() - rest.trim_start_matches(letter).len();
        let run = &rest[..width];
        rest = &rest[width..];

        let padded = |digits: &str| {
            let digits = digits.trim_start_matches('0');
            "0".repeat(width.saturating_sub(digits.len())) + digits
        };
        text += &match letter {
            '\'' => {
                // Two quotes stand for one.
                is_quoted ^= width % 2 == 1;
                run[..width / 2].to_owned()
            }
            _ if is_quoted || !letter.is_ascii_alphabetic() => run.to_owned(),
            'y' if width == 2 => padded(&iso[2..4]),
            'y' => padded(&iso[..4]),
            'M' if width <= 2 => padded(&iso[5..7]),
            'd' => padded(&iso[8..10]),
            'H' => padded(&iso[11..13]),
            'm' => padded(&iso[14..16]),
            's' => padded(&iso[17..19]),
            'S' => padded(&millis),
            'X' => "Z".to_owned(),
            'Z' => "+0000".to_owned(),
            'z' => "UTC".to_owned(),
            _ => return Err(invalid(&format!("the field {run} is not supported"))),
        };
    }
    if is_quoted { Err(invalid("a quote is not closed")) } else { Ok(text) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn patterns() {
        for (pattern, expected) in [
            ("yyyy-MM-dd HH:mm:ss:SSS", Some("2001-09-09 01:46:00:007")),
            ("yy年M/d'T'H s S 'o''clock' XX", Some("01年9/9T1 0 7 o'clock Z")),
            ("MMM", None),
            ("'open", None),
        ] {
            assert_eq!(super::format(pattern, 999_999_960_007).ok().as_deref(), expected, "{pattern}");
        }
    }
}
