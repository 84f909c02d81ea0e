//! The Date header.

use aurora_base::clock::Timestamp;
use aurora_base::sync::Mutex;
use jiff::fmt::rfc2822::DateTimePrinter;

/// The value of the Date header, formatted once per second.
#[derive(Debug, Default)]
pub(super) struct DateCache(Mutex<(i64, String)>);

impl DateCache {
    /// Appends the date of `now` to `out`.
    pub(super) fn write(&self, now: Timestamp, out: &mut Vec<u8>) {
        let second = now.as_ms().div_euclid(1000);
        let mut cached = self.0.lock();
        if cached.0 != second || cached.1.is_empty() {
            *cached = (second, imf_fixdate(second));
        }
        out.extend_from_slice(cached.1.as_bytes());
    }
}

/// Formats a Unix time as specified in RFC 9110 section 5.6.7.
fn imf_fixdate(second: i64) -> String {
    let time = jiff::Timestamp::from_second(second).unwrap_or_default();
    let text = DateTimePrinter::new().timestamp_to_rfc9110_string(&time);
    text.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_formatted_as_imf_fixdate() {
        assert_eq!(imf_fixdate(0), "Thu, 01 Jan 1970 00:00:00 GMT");
        assert_eq!(imf_fixdate(784_111_777), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(imf_fixdate(951_782_400), "Tue, 29 Feb 2000 00:00:00 GMT");
        assert_eq!(imf_fixdate(1_795_305_600), "Sun, 22 Nov 2026 00:00:00 GMT");
        assert_eq!(imf_fixdate(-1), "Wed, 31 Dec 1969 23:59:59 GMT");
    }
}
