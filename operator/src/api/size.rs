//! Sizes in specs, for example `8Gi`, `0.5Gi` or `4294967296`.

use std::borrow::Cow;
use std::fmt;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::invalid::InvalidSpec;

pub(super) const KIB: i64 = 1 << 10;
pub(super) const MIB: i64 = 1 << 20;
pub(super) const GIB: i64 = 1 << 30;
const EIB: i64 = 1 << 60;

const BINARY_UNITS: [&str; 6] = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
const DECIMAL_UNITS: [&str; 9] = ["n", "u", "m", "k", "M", "G", "T", "P", "E"];
const DECIMAL_EXPONENTS: [i32; 9] = [-9, -6, -3, 3, 6, 9, 12, 15, 18];
/// It must stay short: Kubernetes 1.30 estimates its cost for a text of 3 MB.
const PATTERN: &str = r"^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$";

/// A Kubernetes quantity of bytes, written as a text or as an integer.
///
/// The API server refuses a new value outside `MIN..=MAX`. A stored one stays valid, so a value of
/// this type may be outside these bounds.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Size<const MIN: i64 = MIB, const MAX: i64 = EIB>(Quantity);

impl<const MIN: i64, const MAX: i64> Size<MIN, MAX> {
    pub(crate) fn bytes(&self) -> Option<i64> {
        parse_bytes(&self.0.0)
    }

    /// Returns the quantity as the user wrote it.
    pub(crate) fn text(&self) -> String {
        self.0.0.clone()
    }

    /// Parses the value of the field with this path.
    pub(super) fn parse_field(&self, field: &'static str) -> Result<i64, InvalidSpec> {
        self.bytes()
            .ok_or_else(|| InvalidSpec::new(field, "must be a size below 8Ei, such as 8Gi"))
    }
}

/// Returns a CEL expression for the quantity in the size at this path.
pub(super) fn cel_quantity(path: &str) -> String {
    format!("quantity(string({path}))")
}

impl<const MIN: i64, const MAX: i64> From<&str> for Size<MIN, MAX> {
    fn from(text: &str) -> Self {
        Self(Quantity(text.to_owned()))
    }
}

impl<const MIN: i64, const MAX: i64> fmt::Debug for Size<MIN, MAX> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.0)
    }
}

impl<const MIN: i64, const MAX: i64> JsonSchema for Size<MIN, MAX> {
    fn schema_name() -> Cow<'static, str> {
        format!("Size{MIN}To{MAX}").into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let (size, min, max) = (cel_quantity("self"), with_unit(MIN), with_unit(MAX));
        let rule = format!(
            "(oldSelf.hasValue() && oldSelf.value() == self) || \
             ((type(self) == int || self.matches(r'{PATTERN}')) && \
             !{size}.isLessThan(quantity('{min}')) && !{size}.isGreaterThan(quantity('{max}')))"
        );
        let message = format!(
            "must be a size from {min} to {max}, with a unit such as Ki, Mi, Gi, M or G. A number \
             without a unit means bytes"
        );
        json_schema!({
            "x-kubernetes-int-or-string": true,
            "maxLength": 32,
            "x-kubernetes-validations": [{"rule": rule, "message": message, "optionalOldSelf": true}],
        })
    }
}

/// Returns the bytes in the largest binary unit that leaves no fraction.
pub(crate) fn with_unit(bytes: i64) -> String {
    let units = BINARY_UNITS.into_iter().zip(1..);
    let fitting = units.take_while(|(_, power)| bytes.trailing_zeros() >= 10 * power);
    let (unit, power) = fitting.last().unwrap_or(("", 0));
    format!("{}{unit}", bytes >> (10 * power))
}

/// Returns the bytes in a Kubernetes quantity, rounded up.
pub(crate) fn parse_bytes(text: &str) -> Option<i64> {
    parse_scaled(text, 0)
}

/// Returns the thousandths in a Kubernetes quantity, rounded up.
pub(crate) fn parse_millis(text: &str) -> Option<i64> {
    parse_scaled(text, 3)
}

/// Returns a quantity times ten to the power of `scale`.
fn parse_scaled(text: &str, scale: i32) -> Option<i64> {
    let end = text.find(char::is_alphabetic).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let binary = BINARY_UNITS.iter().position(|known| *known == unit);
    let decimal = DECIMAL_UNITS.iter().position(|known| *known == unit);
    let (factor, exponent) = match (binary, decimal) {
        (Some(index), _) => (1u128 << (10 * (index + 1)), 0),
        (None, Some(index)) => (1, DECIMAL_EXPONENTS[index]),
        (None, None) if unit.is_empty() => (1, 0),
        (None, None) => (1, unit.strip_prefix(['e', 'E'])?.parse::<i8>().ok()?.into()),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let exponent = exponent + scale - i32::try_from(fraction.len()).ok()?;
    let power = 10u128.checked_pow(exponent.unsigned_abs())?;
    let value = digits.checked_mul(factor)?;
    let value = if exponent < 0 {
        value.div_ceil(power)
    } else {
        value.checked_mul(power)?
    };
    value.try_into().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn quantities_are_converted_to_bytes() {
        for (text, bytes) in [
            ("8Gi", Some(8 << 30)),
            ("0.5Gi", Some(1 << 29)),
            (".5Gi", Some(1 << 29)),
            ("1.5k", Some(1500)),
            ("1.1Gi", Some(1_181_116_007)),
            // The API server writes 1.1Gi in thousandths of a byte.
            ("1181116006400m", Some(1_181_116_007)),
            ("2e9", Some(2_000_000_000)),
            ("1.5E3", Some(1500)),
            ("1E", Some(1_000_000_000_000_000_000)),
            ("8Ei", None),
            ("1e99", None),
            ("8GB", None),
            ("-1Gi", None),
            ("", None),
        ] {
            assert_eq!(parse_bytes(text), bytes, "{text}");
        }
        assert_eq!(["0.5", "50m"].map(parse_millis), [Some(500), Some(50)]);
    }

    #[test]
    fn a_size_is_a_text_or_an_integer() {
        for value in [json!("4Gi"), json!(4_i64 << 30)] {
            let size: Size = serde_json::from_value(value).unwrap();
            assert_eq!(size.bytes(), Some(4 << 30));
        }
    }
}
