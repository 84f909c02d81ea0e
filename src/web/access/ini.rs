//! Comments and line continuation in the security file.
//!
//! Shiro has only full-line comments. We also accept them at the end of a line: text that looks commented out must
//! never grant anything.

use aurora_base::config_file::ParseError;

/// A section header or definition that is being assembled from physical lines.
#[derive(Default)]
struct LogicalLine {
    number: usize,
    text: String,
    is_quoted: bool,
    /// Whether the text ends in a user's name or password, which may contain comment characters.
    is_in_password: bool,
}

impl LogicalLine {
    /// Appends `line` up to its comment, and returns whether it has one.
    fn append(&mut self, number: usize, line: &str) -> Result<bool, ParseError> {
        for (at, c) in line.char_indices() {
            match c {
                '"' => self.is_quoted = !self.is_quoted,
                _ if self.is_quoted => {}
                ',' => self.is_in_password = false,
                '#' | ';' if self.starts_comment(&line[at + 1..]) => return Ok(true),
                '#' if !self.is_in_password => {
                    let message =
                        "ambiguous #: put a space before a comment, or quotes around the value";
                    return Err(ParseError::new(number, message));
                }
                _ => {}
            }
            self.text.push(c);
        }
        Ok(false)
    }

    /// Whether a comment character between the current text and `rest` starts a comment.
    fn starts_comment(&self, rest: &str) -> bool {
        let follows_space = self.text.ends_with(char::is_whitespace);
        if !self.is_in_password {
            return follows_space || self.text.ends_with([',', '=', ']', '"', '\\']);
        }
        let before = self.text.trim_end();
        let is_complete = ["\"", " _", "=_"].iter().any(|end| before.ends_with(end));
        follows_space && (is_complete || rest.is_empty() || rest.starts_with([' ', '\t', ',']))
    }
}

/// Returns the section headers and definitions without comments, each with the number of its first line.
///
/// # Errors
///
/// A `#` that could be either a comment or part of a role or permission.
pub(super) fn logical_lines(text: &str) -> Result<Vec<(usize, String)>, ParseError> {
    let mut lines = Vec::new();
    let mut open: Option<LogicalLine> = None;
    let (mut is_users, mut follows_comment) = (false, false);
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with(['#', ';']) {
            follows_comment = true;
            continue;
        }
        // If the end of a list is commented out, the list must not absorb the next definition.
        lines.extend(open.take_if(|_| follows_comment && starts_definition(line)));
        let mut current = open.take().unwrap_or(LogicalLine {
            number,
            is_in_password: is_users && !line.starts_with('['),
            ..LogicalLine::default()
        });
        follows_comment = current.append(number, line)?;
        current.text.truncate(current.text.trim_end().len());
        if let Some(name) = section_name(&current.text) {
            is_users = name == "users";
            lines.push(current);
        } else if is_continued(&current.text) {
            current.text.pop();
            open = Some(current);
        } else if is_continued(line) && current.text.ends_with([',', '=']) {
            open = Some(current);
        } else {
            lines.push(current);
        }
    }
    lines.extend(open);
    Ok(lines.into_iter().map(|it| (it.number, it.text)).collect())
}

/// Returns the name in a line of the form `[name]`.
pub(super) fn section_name(line: &str) -> Option<&str> {
    Some(line.strip_prefix('[')?.strip_suffix(']')?.trim())
}

fn is_continued(line: &str) -> bool {
    (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

/// Whether a line starts with a section header or a name, rather than with a list item or password hash.
fn starts_definition(line: &str) -> bool {
    let first = line.split([',', '"', '#', ';', '\\', '$']).next();
    let first = first.unwrap_or_default().trim_end();
    first.starts_with('[') || first.ends_with(':') || first.contains(['=', ' ', '\t'])
}

#[cfg(test)]
mod tests {
    use super::super::security_file::SecurityFile;
    use aurora_base::rng::Rng;

    #[test]
    fn comment_after_password_removes_only_roles() {
        for (value, password, is_admin) in [
            ("pear, admin # remark", "pear", true),
            ("pear, other # , admin", "pear", false),
            ("pear, #other, admin", "pear", false),
            ("pear #, admin", "pear", false),
            ("pear ; was: plum, admin", "pear", false),
            ("\"pear\" #old, admin", "pear", false),
            ("#p;e#ar#, admin", "#p;e#ar#", true),
            ("my #1 pear, admin", "my #1 pear", true),
            ("\"a # b\", admin", "a # b", true),
        ] {
            let text = format!("[users] # all\nann = {value}\n[roles] #x\nadmin = * # everything");
            let file = SecurityFile::parse(&text).unwrap();
            assert!(file.password("ann").unwrap().verify(password), "{value}");
            assert_eq!(file.permits("ann", "x"), is_admin, "{value}");
        }
        let error = SecurityFile::parse("[roles]\nteam = a, \\\n b#, c").unwrap_err();
        assert_eq!(error.line, 3, "{error}");
    }

    #[test]
    fn property_only_uncommented_permissions_are_granted() {
        for seed in 0..2_000 {
            let mut rng = Rng::from_seed(seed);
            let (mut text, mut granted) = ("[roles]\n".to_owned(), Vec::new());
            for role in 0..3 {
                text.push_str(&format!("r{role}{} \\\n", [" =", "=", ":"][rng.index(3)]));
                for item in 0..3 {
                    let name = format!("p:{role}{item}");
                    let mark = ["#", "# ", ";", "; "][rng.index(4)];
                    let (comma, slash) = if item < 2 { (",", " \\") } else { ("", "") };
                    let form = rng.below(6);
                    text.push_str(&match form {
                        0 | 1 => format!("  {mark}off, {name}{comma}{slash}\n"),
                        2 => format!("  {name}{comma} {mark}off, off{comma}{slash}\n"),
                        3 => format!("  {name}{comma}{slash} {mark}a \"remark, off\n"),
                        4 => format!("\n\t\"{name}\"{comma}{slash}\n"),
                        _ => format!("{name}{comma}{slash}\n"),
                    });
                    granted.push((name, (form > 1).then_some(role)));
                }
            }
            text.push_str("[users]\nu0 = x, r0\nu1 = x, r1\nu2 = x, r2");
            granted.push(("off".to_owned(), None));
            let file = SecurityFile::parse(&text);
            let file = file.unwrap_or_else(|error| panic!("seed {seed}: {error}\n{text}"));
            for (name, owner) in granted {
                for role in 0..3 {
                    let permits = file.permits(&format!("u{role}"), &name);
                    assert_eq!(permits, owner == Some(role), "seed {seed}: {name}\n{text}");
                }
            }
        }
    }

    #[test]
    fn property_arbitrary_text_parses_or_reports_line() {
        let parts = "[users]\n|[roles]\n|\n|\na = |b|=|:|,|\"|\\|#|;| |*|{|[|]|/|$argon2id|$m=|$6$|$2b$|$|\u{e9}|\u{a0}|\0";
        let parts: Vec<&str> = parts.split('|').collect();
        let mut accepted = 0;
        for seed in 0..20_000 {
            let mut rng = Rng::from_seed(seed);
            let mut text = ["", "{", "[users]\nu = ", "[roles]\nr = "][rng.index(4)].to_owned();
            text.extend((0..rng.below(12)).map(|_| parts[rng.index(parts.len())]));
            match SecurityFile::parse(&text) {
                Ok(_) => accepted += 1,
                Err(error) => assert!(
                    (1..=text.split('\n').count()).contains(&error.line),
                    "seed {seed}"
                ),
            }
        }
        assert!(accepted > 1_000, "{accepted}");
    }
}
