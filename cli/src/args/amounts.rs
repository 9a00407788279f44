//! Durations and sizes.

use std::time::Duration;

const BYTES_MAX: f64 = (1_u64 << 50) as f64;

/// Returns a parser for durations from `min` to `max`.
pub(super) fn duration(
    min: &'static str,
    max: &'static str,
) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| match [min, text.trim(), max].map(humantime::parse_duration) {
        [Ok(min), Ok(value), Ok(max)] if (min..=max).contains(&value) => Ok(value),
        _ => Err(format!(
            "expected a duration from {min} to {max} with its unit, which is ms, s, m, h or d"
        )),
    }
}

/// Returns true if a duration has the unit `M`, which people type for minutes, and which humantime reads as months.
pub(super) fn has_months(text: &str) -> bool {
    text.split(|c: char| !c.is_alphabetic())
        .any(|unit| unit == "M")
}

/// Accepts bytes, and the decimal and binary units with and without a `B`.
pub(super) fn size(text: &str) -> Result<u64, &'static str> {
    let text = text.trim().to_lowercase();
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = &text[number.len()..];
    let unit = unit.strip_suffix('b').unwrap_or(unit);
    let (prefix, base) = match unit.strip_suffix('i') {
        Some(prefix) if !prefix.is_empty() => (prefix, 1024_f64),
        Some(_) | None => (unit, 1000_f64),
    };
    let power = ["", "k", "m", "g", "t"].iter().position(|it| *it == prefix);
    let both = number.trim().parse::<f64>().ok().zip(power);
    let bytes = both.map(|(number, power)| number * base.powi(power as i32));
    let bytes = bytes.filter(|bytes| (1.0..=BYTES_MAX).contains(bytes));
    bytes
        .map(|bytes| bytes as u64)
        .ok_or("expected a size from 1B to 1024TiB, such as 256MiB or 1G")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit_and_stay_in_their_range() {
        let parse = duration("1s", "7d");
        for text in ["7d", "168h", "168h0m0s", "1 week", " 6d 24h\n"] {
            assert_eq!(parse(text), Ok(Duration::from_secs(604_800)), "{text}");
        }
        for text in ["", "0", "0s", "10", "-1s", "999ms", "8d", "1M", "1e99h"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        for (text, bytes) in [
            ("256MiB", 256 << 20),
            ("1.5Gi", 3 << 29),
            ("2 kb", 2_000),
            ("1G", 1_000_000_000),
            ("4096", 4_096),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "0", "-1", "MiB", "1i", "1,5G", "1X", "inf", "2000TiB"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
