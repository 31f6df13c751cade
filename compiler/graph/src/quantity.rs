//! Canonical text form of sizes, durations and percentages.

use std::time::Duration;

const BYTE_UNITS: [(&str, u64); 5] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
];
const DURATION_UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("min", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// Error when parsing a quantity.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected}, found \"{text}\"")]
pub struct QuantityError {
    /// The invalid text.
    pub text: String,
    /// Expected format with an example.
    pub expected: &'static str,
}

fn format_in(amount: u64, units: &[(&str, u64)], smallest: &str) -> String {
    for (name, factor) in units {
        if amount != 0 && amount.is_multiple_of(*factor) {
            return format!("{}{name}", amount / factor);
        }
    }
    format!("{amount}{smallest}")
}

fn parse_in<T: TryFrom<u64>>(
    text: &str,
    units: &[(&str, u64)],
    expected: &'static str,
) -> Result<T, QuantityError> {
    let error = || QuantityError {
        text: text.to_owned(),
        expected,
    };
    let digits = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().map_err(|_| error())?;
    let (_, factor) = units
        .iter()
        .find(|(name, _)| *name == unit)
        .ok_or_else(error)?;
    let amount = number.checked_mul(*factor).ok_or_else(error)?;
    T::try_from(amount).map_err(|_| error())
}

/// Formats a size in bytes with the largest unit that divides it: `20GiB`, `1536MiB`, `10B`.
#[must_use]
pub fn format_bytes(bytes: u64) -> String {
    format_in(bytes, &BYTE_UNITS, "B")
}

/// Formats a duration with the largest unit that divides it: `90s`, `5min`.
#[must_use]
pub fn format_duration(duration: Duration) -> String {
    let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    format_in(duration_ms, &DURATION_UNITS, "ms")
}

/// Parses a size and returns it in bytes.
///
/// # Errors
/// If the text is not an integer with one of the units B, KiB, MiB, GiB and TiB.
pub fn parse_bytes(text: &str) -> Result<u64, QuantityError> {
    parse_in(text, &BYTE_UNITS, "size, such as 20GiB")
}

/// Parses a duration.
///
/// # Errors
/// If the text is not an integer with one of the units ms, s, min, h and d.
pub fn parse_duration(text: &str) -> Result<Duration, QuantityError> {
    parse_in(text, &DURATION_UNITS, "duration, such as 30s").map(Duration::from_millis)
}

/// Parses a percentage.
///
/// # Errors
/// If the text is not an integer followed by `%`.
pub fn parse_percent(text: &str) -> Result<u32, QuantityError> {
    parse_in(text, &[("%", 1)], "percentage, such as 25%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_and_parse_round_trip() {
        for bytes in [0, 10, 1024, 20 << 30, 1536 << 20, u64::MAX] {
            assert_eq!(parse_bytes(&format_bytes(bytes)), Ok(bytes));
        }
        for duration in [0, 1, 30_000, 90_000, 300_000, 86_400_000].map(Duration::from_millis) {
            assert_eq!(parse_duration(&format_duration(duration)), Ok(duration));
        }
        assert_eq!(format_bytes(20 << 30), "20GiB");
        assert_eq!(format_duration(Duration::from_secs(90)), "90s");
        assert_eq!(parse_percent("25%"), Ok(25));
        assert!(parse_bytes("10GB").is_err());
        assert!(parse_bytes("99999999999TiB").is_err());
        assert!(parse_percent("%").is_err());
    }
}
