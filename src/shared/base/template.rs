//! Template references in double braces, such as `{{mesos.instance}}`.
//!
//! The innermost pairs of braces are references. `{{&x}}` is an escape for the literal text `{{x}}`.

use std::convert::Infallible;

/// Replaces each reference for which `value` returns a string, in one pass. Escapes are left unchanged.
///
/// # Errors
///
/// The first error returned by `value`.
pub fn replace<E>(
    text: &str,
    mut value: impl FnMut(&str) -> Result<Option<String>, E>,
) -> Result<String, E> {
    replace_tokens(text, |token| match escaped(token) {
        Some(_) => Ok(None),
        None => value(token),
    })
}

/// Replaces each escape `{{&x}}` by `{{x}}`.
pub fn unescape(text: &str) -> String {
    let literal =
        |token: &str| Ok::<_, Infallible>(escaped(token).map(|name| ["{{", name, "}}"].concat()));
    let Ok(text) = replace_tokens(text, literal);
    text
}

fn escaped(token: &str) -> Option<&str> {
    token.strip_prefix('&').filter(|rest| !rest.is_empty())
}

fn replace_tokens<E>(
    text: &str,
    mut value: impl FnMut(&str) -> Result<Option<String>, E>,
) -> Result<String, E> {
    let mut out = String::with_capacity(text.len());
    let (mut copied, mut at) = (0, 0);
    while let Some(open) = text[at..].find("{{").map(|offset| at + offset) {
        let inner = &text[open + 2..];
        let (token, rest) = inner.split_at(inner.find(['{', '}']).unwrap_or(0));
        at = open + 1;
        if !token.is_empty()
            && rest.starts_with("}}")
            && let Some(value) = value(token)?
        {
            out.push_str(&text[copied..open]);
            out.push_str(&value);
            at = open + token.len() + 4;
            copied = at;
        }
    }
    Ok(out + &text[copied..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_innermost_unescaped_references_are_replaced() {
        let upper = |name: &str| Ok::<_, ()>((name != "keep").then(|| name.to_uppercase()));
        for (text, expected) in [
            ("{{a}}-{{b}}", "A-B"),
            ("{{{a}}}", "{A}"),
            ("{{a[{{b}}]}}", "{{a[B]}}"),
            ("{{keep}}{{&a}}{{\u{e4}}}", "{{keep}}{{&a}}\u{c4}"),
            ("{{}} }}{{ {{a} {{a", "{{}} }}{{ {{a} {{a"),
        ] {
            assert_eq!(replace(text, upper).as_deref(), Ok(expected));
        }
        assert_eq!(unescape("{{&a}} {{b}} {{&}}"), "{{a}} {{b}} {{&}}");
    }
}
