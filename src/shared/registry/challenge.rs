//! The `WWW-Authenticate` header (RFC 9110, section 11.6.1).

/// An authentication scheme that a server offers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Challenge {
    /// Lowercase, like the parameter names.
    pub scheme: String,
    parameters: Vec<(String, String)>,
}

impl Challenge {
    pub(crate) fn parse(mut header: &str) -> Vec<Self> {
        let mut challenges: Vec<Self> = Vec::new();
        loop {
            header = header.trim_start_matches([' ', '\t', ',']);
            if header.is_empty() {
                return challenges;
            }
            let end = header.find([' ', '\t', ',', '=']).unwrap_or(header.len());
            let (name, rest) = header.split_at(end);
            let name = name.to_ascii_lowercase();
            if let Some(rest) = rest.trim_start().strip_prefix('=') {
                let (value, rest) = take_value(rest.trim_start());
                if let Some(challenge) = challenges.last_mut() {
                    challenge.parameters.push((name, value));
                }
                header = rest;
            } else {
                challenges.push(Self {
                    scheme: name,
                    parameters: Vec::new(),
                });
                header = rest;
            }
        }
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        let (_, value) = self.parameters.iter().find(|(it, _)| it == name)?;
        Some(value)
    }
}

fn take_value(text: &str) -> (String, &str) {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find([',', ' ']).unwrap_or(text.len()));
        return (value.to_owned(), rest);
    };
    let (mut value, mut characters) = (String::new(), quoted.chars());
    loop {
        match characters.next() {
            Some('"') | None => return (value, characters.as_str()),
            Some('\\') => value.extend(characters.next()),
            Some(character) => value.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_may_be_quoted_bare_or_in_any_case() {
        let header = r#"Basic realm="a \"b\"", BEARER Realm = https://t/x,scope="r:a:pull,push""#;
        let [basic, bearer] = &Challenge::parse(header)[..] else {
            panic!("expected two challenges");
        };
        assert_eq!(basic.parameter("realm"), Some("a \"b\""));
        assert_eq!(bearer.scheme, "bearer");
        assert_eq!(bearer.parameter("realm"), Some("https://t/x"));
        assert_eq!(bearer.parameter("scope"), Some("r:a:pull,push"));
        assert_eq!(Challenge::parse("== \"=,"), []);
    }
}
