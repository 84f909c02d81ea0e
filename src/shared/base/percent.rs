//! Percent-encoding of path segments, query values and forms.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Encodes one path segment or query value.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

/// Decodes a path segment; `None` if an escape is malformed or the result is not UTF-8.
pub fn decode(text: &str) -> Option<String> {
    // The crate would pass a malformed escape through.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    text.split('%')
        .skip(1)
        .all(is_escape)
        .then(|| decoded.into_owned())
}

/// Decodes the user info of a URL as curl does: a malformed escape stays, and the result may be any bytes.
pub fn decode_user_info(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

/// Decodes the names and values of a query or form, where `+` is a space. A malformed one is `None`.
pub fn decode_pairs(text: &str) -> impl Iterator<Item = (Option<String>, Option<String>)> {
    text.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let pair = pair.replace('+', " ");
        let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
        (decode(name), decode(value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_encoded_and_decoded_once() {
        assert_eq!(encode("a/b \u{e9}-._~%"), "a%2Fb%20%C3%A9-._~%25");
        assert_eq!(decode("%2525+caf%C3%a9").unwrap(), "%25+caf\u{e9}");
        for bad in ["%", "%4", "%zz", "%%41", "%ff"] {
            assert_eq!(decode(bad), None, "{bad}");
        }
    }

    #[test]
    fn plus_is_a_space_in_pairs() {
        let some = |text: &str| Some(text.to_owned());
        let pairs: Vec<_> = decode_pairs("a=b+c%2B&&flag&bad=%").collect();
        assert_eq!(
            pairs,
            [
                (some("a"), some("b c+")),
                (some("flag"), some("")),
                (some("bad"), None)
            ]
        );
    }
}
