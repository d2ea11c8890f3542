//! Floating point numbers as Java writes them.

use std::fmt::{Debug, LowerExp};

/// `Double.toString` and `Float.toString`.
#[must_use]
pub fn text<F: Copy + Into<f64> + Debug + LowerExp>(value: F) -> String {
    let wide: f64 = value.into();
    if wide.is_infinite() {
        if wide < 0.0 { "-Infinity" } else { "Infinity" }.to_owned()
    } else if wide.is_nan() || wide == 0.0 || (1e-3..1e7).contains(&wide.abs()) {
        format!("{value:?}")
    } else {
        scientific(&format!("{value:e}"))
    }
}

/// Rust's `1e10` and `1.5e-7` as Java's `1.0E10` and `1.5E-7`.
fn scientific(text: &str) -> String {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let point = if digits.contains('.') { "" } else { ".0" };
    format!("{digits}{point}E{exponent}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_look_like_javas() {
        for (value, expected) in [
            (0.0_f64, "0.0"),
            (-0.0, "-0.0"),
            (1.0, "1.0"),
            (0.001, "0.001"),
            (0.0001, "1.0E-4"),
            (1.5e-7, "1.5E-7"),
            (9_999_999.0, "9999999.0"),
            (1e7, "1.0E7"),
            (-123_456_789.5, "-1.234567895E8"),
            (f64::NEG_INFINITY, "-Infinity"),
        ] {
            assert_eq!(text(value), expected);
        }
        assert_eq!(text(f64::NAN), "NaN");
        assert_eq!(text(0.1_f32), "0.1");
        assert_eq!(text(3.4e38_f32), "3.4E38");
    }
}
