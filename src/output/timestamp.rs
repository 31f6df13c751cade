//! Timestamps, always in UTC: operators of one cluster may be in different time zones.

use kit_model::Timestamp;

/// Returns the current time: `2026-11-24T19:30:00Z`.
pub(crate) fn now_rfc3339() -> String {
    jiff::Timestamp::now()
        .strftime("%Y-%m-%dT%H:%M:%SZ")
        .to_string()
}

/// Formats a timestamp to the millisecond.
pub(crate) fn date_and_time(time: Timestamp) -> String {
    written(time, "%Y-%m-%d %H:%M:%S%.3fZ")
}

/// Formats a timestamp to the minute.
pub(crate) fn date_and_minute(time: Timestamp) -> String {
    written(time, "%Y-%m-%d %H:%MZ")
}

/// Formats a timestamp to the second.
pub(crate) fn date_and_second(time: Timestamp) -> String {
    written(time, "%Y-%m-%d %H:%M:%SZ")
}

/// Formats a timestamp. A time outside the calendar, from a wrong clock, is printed in
/// milliseconds.
fn written(time: Timestamp, format: &str) -> String {
    let timestamp = i64::try_from(time.as_millis())
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    timestamp.map_or_else(
        || format!("{} ms", time.as_millis()),
        |timestamp| timestamp.strftime(format).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_have_a_date() {
        assert_eq!(
            date_and_time(Timestamp::from_millis(0)),
            "1970-01-01 00:00:00.000Z"
        );
        assert_eq!(
            date_and_time(Timestamp::from_millis(1_795_548_600_004)),
            "2026-11-24 19:30:00.004Z"
        );
        assert_eq!(
            date_and_minute(Timestamp::from_millis(1_795_548_600_004)),
            "2026-11-24 19:30Z"
        );
    }

    #[test]
    fn invalid_timestamp_is_shown_in_milliseconds() {
        assert_eq!(date_and_time(Timestamp::MAX), "18446744073709551615 ms");
    }
}
