//! Durations in the syntax of flags, variables and YAML.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::de::Visitor;
use serde::{Deserialize, Deserializer};
use serde_with::SerializeDisplay;

use crate::error::ValueError;

/// Deserialises a type from text or from a number, which has a meaning of its own.
pub(crate) struct TextOrNumber<T> {
    pub(crate) expected: &'static str,
    pub(crate) from_number: fn(u64) -> T,
}

impl<T: FromStr<Err: fmt::Display>> Visitor<'_> for TextOrNumber<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<T, E> {
        Ok((self.from_number)(number))
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }
}

macro_rules! duration {
    ($(#[$doc:meta])* $name:ident, $from_number:expr, $expected:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, SerializeDisplay)]
        pub struct $name(pub Duration);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                humantime::format_duration(self.0).fmt(f)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                d.deserialize_any(TextOrNumber {
                    expected: $expected,
                    from_number: |number| Self($from_number(number)),
                })
            }
        }
    };
}

duration!(
    /// A duration: a number of milliseconds, as in etcd's timers, or a number with a unit (`100ms`,
    /// `1s`). Displayed with units.
    Interval,
    Duration::from_millis,
    "a number of milliseconds (100) or a duration (100ms)"
);

impl FromStr for Interval {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let parsed = match text.parse::<u64>() {
            Ok(millis) => Some(Duration::from_millis(millis)),
            Err(_) => humantime::parse_duration(text).ok(),
        };
        parsed
            .map(Self)
            .ok_or_else(|| ValueError::Interval(text.to_owned()))
    }
}

duration!(
    /// A duration as in etcd's other flags: a number with a unit (`5s`, `1h30m`), or 0. In files, a
    /// number without a unit means nanoseconds, as in etcd.
    TimeSpan,
    Duration::from_nanos,
    "a number of nanoseconds (5000000000) or a duration (5s)"
);

impl FromStr for TimeSpan {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        humantime::parse_duration(text)
            .map(Self)
            .map_err(|_| ValueError::TimeSpan(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_spans_have_the_syntax_of_go() {
        for (text, millis) in [
            ("5s", 5_000),
            ("1h30m", 5_400_000),
            ("1.5s", 1_500),
            ("0", 0),
        ] {
            let parsed: TimeSpan = text.parse().expect(text);
            assert_eq!(parsed.0, Duration::from_millis(millis), "{text}");
            assert_eq!(parsed.to_string().parse(), Ok(parsed));
        }
        for text in ["5", "soon", "", "-1s"] {
            let error = text.parse::<TimeSpan>().expect_err(text);
            assert_eq!(error, ValueError::TimeSpan(text.to_owned()));
        }
    }

    #[test]
    fn numbers_in_files_are_nanoseconds_or_milliseconds() {
        let span: TimeSpan = serde_yaml::from_str("600000000000").expect("valid");
        assert_eq!(span.0, Duration::from_secs(600));
        let interval: Interval = serde_yaml::from_str("100").expect("valid");
        assert_eq!(interval.0, Duration::from_millis(100));
    }
}
