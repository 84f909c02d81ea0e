//! A `.netrc` parser that accepts the same quoting, comments and macros as curl.

use aurora_base::address::strip_brackets;
use aurora_base::config_file::ParseError;

/// The credentials for one host.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Credentials {
    pub user: String,
    pub password: String,
    /// Whether they come from the `default` entry, which may be meant for other servers.
    pub is_default: bool,
}

/// Returns the first entry for `host` that has a password, or else the default entry.
///
/// # Errors
///
/// Fails on an unterminated quote. As in curl, the text after the host's entry is not checked.
pub(crate) fn find(text: &str, host: &str) -> Result<Option<Credentials>, ParseError> {
    let mut tokens = Tokens {
        lines: text.lines(),
        rest: "",
        line: 0,
    };
    let (mut is_host, mut is_default) = (false, false);
    let (mut user, mut password) = (None, None);
    let mut default = None;
    loop {
        let keyword = tokens.next()?.map(|token| token.to_ascii_lowercase());
        match keyword.as_deref() {
            Some("login") => user = tokens.next()?,
            Some("password") => password = tokens.password()?,
            Some("account") => drop(tokens.next()?),
            Some("macdef") => tokens.skip_macro(),
            next @ (None | Some("machine" | "default")) => {
                let user = user.take().unwrap_or_default();
                let entry = password.take().map(|password| Credentials {
                    user,
                    password,
                    is_default,
                });
                if is_host && entry.is_some() {
                    return Ok(entry);
                }
                default = default.or(entry.filter(|_| is_default));
                if next.is_none() {
                    return Ok(default);
                }
                is_default = next == Some("default");
                is_host =
                    !is_default && tokens.next()?.is_some_and(|name| is_same_host(&name, host));
            }
            Some(_) => {}
        }
    }
}

fn is_same_host(one: &str, other: &str) -> bool {
    strip_brackets(one).eq_ignore_ascii_case(strip_brackets(other))
}

struct Tokens<'t> {
    lines: std::str::Lines<'t>,
    /// The unread part of the current line.
    rest: &'t str,
    line: usize,
}

impl Tokens<'_> {
    fn next(&mut self) -> Result<Option<String>, ParseError> {
        loop {
            self.rest = self.rest.trim_ascii_start();
            match self.rest.chars().next() {
                Some('"') => return self.quoted().map(Some),
                None | Some('#') => {
                    if !self.next_line() {
                        return Ok(None);
                    }
                }
                Some(_) => return Ok(Some(self.word())),
            }
        }
    }

    /// Like [`Self::next`], but `password #abc` is a password, as it is for upstream's Python client.
    fn password(&mut self) -> Result<Option<String>, ParseError> {
        self.rest = self.rest.trim_ascii_start();
        match self.rest.as_bytes() {
            [b'#', next, ..] if !next.is_ascii_whitespace() => Ok(Some(self.word())),
            _ => self.next(),
        }
    }

    fn next_line(&mut self) -> bool {
        let line = self.lines.next();
        self.rest = line.unwrap_or_default();
        self.line += 1;
        line.is_some()
    }

    fn word(&mut self) -> String {
        let parts = self.rest.split_once(|c: char| c.is_ascii_whitespace());
        let (word, rest) = parts.unwrap_or((self.rest, ""));
        self.rest = rest;
        word.to_owned()
    }

    fn quoted(&mut self) -> Result<String, ParseError> {
        let mut token = String::new();
        let mut chars = self.rest[1..].chars();
        while let Some(c) = chars.next() {
            match c {
                '"' => {
                    self.rest = chars.as_str();
                    return Ok(token);
                }
                '\\' => token.extend(chars.next().map(|escaped| match escaped {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                })),
                c => token.push(c),
            }
        }
        let message = r#"missing closing quote; inside quotes, write \" for a literal quote"#;
        Err(ParseError::new(self.line, message))
    }

    /// Skips an FTP macro, which ends at an empty line.
    fn skip_macro(&mut self) {
        while self.next_line() && !self.rest.trim().is_empty() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;

    fn credentials(text: &str, host: &str) -> Option<String> {
        let found = find(text, host).unwrap();
        found.map(|it| format!("{}:{}", it.user, it.password))
    }

    #[test]
    fn accepts_quotes_comments_and_macros() {
        for (text, expected) in [
            ("machine a\n login u\n password p", "u:p"),
            ("MACHINE A Password p LOGIN u", "u:p"),
            (
                r#"machine "a" login "u v" password "p # \"\\\t""#,
                "u v:p # \"\\\t",
            ),
            ("machine a login u password p # new password soon", "u:p"),
            ("machine a login u password p#q", "u:p#q"),
            ("machine a login u password #q", "u:#q"),
            ("machine a login u password # below\np", "u:p"),
            (
                "machine a login machine account login password default",
                "machine:default",
            ),
            (
                "default login d password q\nmachine a login u password p",
                "u:p",
            ),
            (
                "machine b login u password p\ndefault login d password q",
                "d:q",
            ),
            (
                "macdef m\nmachine a password \"\n\nmachine a login u password p",
                "u:p",
            ),
            ("machine a login u password p\nmachine b password \"", "u:p"),
        ] {
            assert_eq!(credentials(text, "a").as_deref(), Some(expected), "{text}");
        }
        assert_eq!(
            credentials("machine ::1 login u password p", "[::1]").unwrap(),
            "u:p"
        );
    }

    #[test]
    fn unterminated_quote_is_reported_without_the_password() {
        let error = find("# one\nmachine a\npassword \"secret\\\"", "a").unwrap_err();
        assert_eq!(error.line, 3);
        assert!(!error.message.contains("secret"), "{error}");
    }

    /// Generates a random line of keywords and special characters.
    fn noise(rng: &mut Rng) -> String {
        const PARTS: [&str; 13] = [
            "machine ",
            "default ",
            "login ",
            "password ",
            "macdef ",
            "host0 ",
            "other ",
            "\"",
            "\\",
            "#",
            " ",
            "\t",
            "\u{e9}",
        ];
        (0..rng.below(8))
            .map(|_| PARTS[rng.index(PARTS.len())])
            .collect()
    }

    #[test]
    fn property_each_host_gets_only_its_own_password() {
        for seed in 0..2_000 {
            let rng = &mut Rng::from_seed(seed);
            let passwords = [0, 1, 2].map(|index| format!("{}{index}", noise(rng)));
            let mut text = String::new();
            for (index, password) in passwords.iter().enumerate() {
                let quoted = format!(
                    "\"{}\"",
                    password.replace('\\', "\\\\").replace('"', "\\\"")
                );
                for token in [
                    "machine",
                    &format!("host{index}"),
                    "login",
                    "u",
                    "password",
                    &quoted,
                ] {
                    let comment = format!(" # {}\n", noise(rng));
                    text.push_str(token);
                    text.push_str([" ", "\t", "\n", "\n\n", &comment][rng.index(5)]);
                }
                if rng.one_in(4) {
                    text.push_str(&format!("macdef init\nget {}\n\n", noise(rng)));
                }
            }
            for (index, password) in passwords.iter().enumerate() {
                let found = credentials(&text, &format!("host{index}"));
                assert_eq!(found, Some(format!("u:{password}")), "seed {seed}: {text}");
            }
            assert_eq!(credentials(&text, "other"), None, "seed {seed}: {text}");
        }
    }

    #[test]
    fn property_arbitrary_text_parses_or_reports_line() {
        for seed in 0..5_000 {
            let rng = &mut Rng::from_seed(seed);
            let lines: Vec<String> = (0..rng.below(6)).map(|_| noise(rng)).collect();
            match find(&lines.join("\n"), "unnamed") {
                Ok(found) => assert!(found.is_none_or(|it| it.is_default), "seed {seed}"),
                Err(error) => assert!(lines[error.line - 1].contains('"'), "seed {seed}"),
            }
        }
    }
}
