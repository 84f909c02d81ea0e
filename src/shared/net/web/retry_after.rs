//! The `Retry-After` header (RFC 9110 section 10.2.3).

use aurora_base::clock::{self, Timestamp};
use jiff::civil::DateTime;
use jiff::fmt::rfc2822::DateTimeParser;
use jiff::tz::Offset;
use std::time::Duration;
use ureq::http::HeaderMap;

/// Returns the delay that a response requests. The caller must bound it.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let header = |name: &str| Some(headers.get(name)?.to_str().ok()?.trim());
    let value = header("retry-after")?;
    // Some services send fractional seconds.
    if value.bytes().all(|it| it.is_ascii_digit() || it == b'.') {
        let seconds: f64 = value.parse().ok()?;
        return Some(Duration::from_secs_f64(seconds.min(u32::MAX.into())));
    }
    // The server's clock may differ from ours.
    let now = header("date").and_then(parse_date);
    Some(parse_date(value)?.since(now.unwrap_or_else(clock::wall)))
}

fn parse_date(text: &str) -> Option<Timestamp> {
    let obsolete = || {
        let formats = ["%A, %d-%b-%y %T GMT", "%a %b %e %T %Y"];
        let time = formats
            .iter()
            .find_map(|it| DateTime::strptime(it, text).ok());
        Offset::UTC.to_timestamp(time?).ok()
    };
    let at = DateTimeParser::new().parse_timestamp(text).ok();
    Some(Timestamp(at.or_else(obsolete)?.as_millisecond()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_is_seconds_or_a_date_on_the_servers_clock() {
        let mut headers = HeaderMap::new();
        headers.insert("date", "Sun, 06 Nov 1994 08:49:30 GMT".parse().unwrap());
        for (value, seconds) in [
            ("7", Some(7)),
            ("7.5", Some(7)),
            ("99999999999999999999999", Some(u64::from(u32::MAX))),
            ("", None),
            ("-1", None),
            ("NaN", None),
            ("Sun Nov  6 08:49:37 1994", Some(7)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(7)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(7)),
        ] {
            headers.insert("retry-after", value.parse().unwrap());
            assert_eq!(
                retry_after(&headers).map(|it| it.as_secs()),
                seconds,
                "{value}"
            );
        }
        headers.remove("date");
        assert_eq!(retry_after(&headers), Some(Duration::ZERO));
    }
}
