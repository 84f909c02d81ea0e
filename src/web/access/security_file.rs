//! The security file (`-shiro_ini_path`): users with their passwords and roles, and roles with their permissions. The
//! format is Apache Shiro's INI, or its JSON equivalent.

use super::ini;
use super::password::Password;
use super::permission::Permission;
use aurora_base::config_file::{Json, ParseError};
use serde::Deserialize;
use serde::de::{Deserializer, Error as _, MapAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

#[derive(Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
struct User {
    password: Password,
    #[serde(default)]
    roles: Vec<String>,
}

/// The content of the file.
#[derive(Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub(super) struct SecurityFile {
    #[serde(default, deserialize_with = "unique")]
    users: BTreeMap<String, User>,
    #[serde(default, deserialize_with = "unique")]
    roles: BTreeMap<String, Vec<Permission>>,
}

impl SecurityFile {
    /// Parses the file's content.
    ///
    /// # Errors
    ///
    /// The first parse error.
    pub(super) fn parse(text: &str) -> Result<Self, ParseError> {
        let json = Json::new(text);
        if json.as_str().trim_start().starts_with('{') {
            json.parse()
        } else {
            parse_ini(text)
        }
    }

    /// Returns a user's password, or `None` for an unknown user.
    pub(super) fn password(&self, user: &str) -> Option<&Password> {
        self.users.get(user).map(|user| &user.password)
    }

    /// Returns a password to verify against for unknown users, so that the check takes as long as for most known users.
    pub(super) fn decoy(&self) -> Option<&Password> {
        let all = self.users.values().map(|user| &user.password);
        let mut all = all.filter(|password| **password != Password::None);
        let slow = all.clone().find(|password| password.is_hashed());
        slow.or_else(|| all.next())
    }

    /// Whether a user has a permission for `required`.
    pub(super) fn permits(&self, user: &str, required: &str) -> bool {
        let roles = self.users.get(user).map(|user| &user.roles[..]);
        let roles = roles.unwrap_or_default().iter();
        let mut granted = roles.filter_map(|role| self.roles.get(role)).flatten();
        granted.any(|permission| permission.covers(required))
    }

    /// Describes the roles and permissions that grant nothing.
    pub(super) fn ineffective_entries(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (role, user) in self.undefined_roles() {
            found.push(format!(
                "{user} has the undefined role {role}, which grants no permissions"
            ));
        }
        for (role, permissions) in &self.roles {
            for (number, permission) in (1..).zip(permissions) {
                let reason = super::catalog::mismatch(permission);
                found.extend(reason.map(|it| format!("role {role}, permission {number}: {it}")));
            }
        }
        found
    }

    /// Returns the roles that are assigned but not defined, which are likely typos, each with one of its users.
    fn undefined_roles(&self) -> BTreeMap<&str, &str> {
        let pairs = self.users.iter().flat_map(|(name, user)| {
            let roles = user.roles.iter();
            roles.map(move |role| (role.as_str(), name.as_str()))
        });
        let undefined = pairs.filter(|(role, _)| !self.roles.contains_key(*role));
        undefined.collect()
    }

    /// Whether the file contains plaintext passwords.
    pub(super) fn has_plain_passwords(&self) -> bool {
        let mut all = self.users.values();
        all.any(|user| matches!(user.password, Password::Plain(_)))
    }
}

#[derive(Clone, Copy)]
enum Section {
    Roles,
    Users,
}

fn parse_ini(text: &str) -> Result<SecurityFile, ParseError> {
    let mut file = SecurityFile::default();
    let mut section = None;
    for (line, text) in ini::logical_lines(text)? {
        let error_at = |text: String| ParseError::new(line, text);
        if let Some(name) = ini::section_name(&text) {
            section = Some(match name {
                "roles" => Section::Roles,
                "users" => Section::Users,
                other => {
                    return Err(error_at(format!(
                        "unknown section [{other}]; expected [users] or [roles]"
                    )));
                }
            });
            continue;
        }
        let Some(section) = section else {
            let text = "expected [users] or [roles] before anything else";
            return Err(error_at(text.to_owned()));
        };
        // A role may be empty: rejecting the file would keep its commented-out permissions in force.
        let pair = pair(&text).filter(|it| !it.1.is_empty() || matches!(section, Section::Roles));
        let (name, value) = pair.ok_or_else(|| {
            error_at("expected NAME = VALUE with a non-empty name and value".to_owned())
        })?;
        // Otherwise the remaining roles of a commented-out user would define a user and a password.
        if name.ends_with(',') {
            return Err(error_at(
                "list without a name; comment out every line of a definition".to_owned(),
            ));
        }
        let is_duplicate = match section {
            Section::Users => {
                let user =
                    user(value).map_err(|reason| error_at(format!("user {name}: {reason}")))?;
                file.users.insert(name.to_owned(), user).is_some()
            }
            Section::Roles => {
                let permissions = fields(value).into_iter().filter(|it| !it.is_empty());
                let permissions = permissions.map(|text| Permission::parse(&text));
                let permissions: Result<_, _> = permissions.collect();
                let permissions =
                    permissions.map_err(|reason| error_at(format!("role {name}: {reason}")))?;
                file.roles.insert(name.to_owned(), permissions).is_some()
            }
        };
        if is_duplicate {
            return Err(error_at(format!("{name} is already defined")));
        }
    }
    if section.is_none() {
        return Err(ParseError::new(
            1,
            "the file is empty: it needs a section [users]",
        ));
    }
    Ok(file)
}

fn user(value: &str) -> Result<User, String> {
    let mut fields = fields(value).into_iter();
    let password = Password::parse(&fields.next().unwrap_or_default())?;
    let roles = fields.filter(|role| !role.is_empty()).collect();
    Ok(User { password, roles })
}

/// Splits a line at its first space, `=` or `:`, as Shiro does.
fn pair(line: &str) -> Option<(&str, &str)> {
    let parts = |c: char| c.is_whitespace() || matches!(c, '=' | ':');
    let (name, value) = line.split_once(parts)?;
    let value = value.trim_start_matches(parts);
    (!name.is_empty()).then_some((name, value))
}

/// Splits a value at commas outside double quotes.
fn fields(value: &str) -> Vec<String> {
    // The parameters of an Argon2 hash also contain commas.
    let parameters = value
        .starts_with("$argon2")
        .then(|| value.find("$m="))
        .flatten();
    let kept = parameters.and_then(|at| Some(at + 1 + value[at + 1..].find('$')?));
    let (field, rest) = value.split_at(kept.unwrap_or(0));
    let mut field = field.to_owned();
    let mut fields = Vec::new();
    let mut is_quoted = false;
    for c in rest.chars() {
        match c {
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(std::mem::take(&mut field).trim().to_owned()),
            c => field.push(c),
        }
    }
    fields.push(field.trim().to_owned());
    fields
}

impl TryFrom<String> for Password {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
    }
}

impl TryFrom<String> for Permission {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
    }
}

/// Deserializes an object and rejects duplicate keys, which would otherwise silently overwrite each other.
fn unique<'de, D: Deserializer<'de>, V: Deserialize<'de>>(
    from: D,
) -> Result<BTreeMap<String, V>, D::Error> {
    struct Unique<V>(PhantomData<V>);

    impl<'de, V: Deserialize<'de>> Visitor<'de> for Unique<V> {
        type Value = BTreeMap<String, V>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut all = BTreeMap::new();
            while let Some((name, value)) = map.next_entry::<String, V>()? {
                if all.contains_key(&name) {
                    return Err(A::Error::custom(format!("{name} is already defined")));
                }
                all.insert(name, value);
            }
            Ok(all)
        }
    }

    from.deserialize_map(Unique(PhantomData))
}

#[cfg(test)]
mod tests {
    use super::super::password::tests::HASHES;
    use super::*;

    /// The example from upstream's documentation.
    const EXAMPLE: &str = "\
[users]
sally = apple, admin
jim = 123456, accounting
becky = letmein, webapp
larry = 654321,accounting
steve = password

[roles]
admin = *
accounting = thrift.AuroraAdmin:setQuota
webapp = thrift.AuroraSchedulerManager:*:webapp
";

    #[test]
    fn example_file_grants_expected_permissions() {
        let json = r#"{"users": {
            "sally": {"password": "apple", "roles": ["admin"]},
            "jim": {"password": "123456", "roles": ["accounting"]},
            "becky": {"password": "letmein", "roles": ["webapp"]},
            "larry": {"password": "654321", "roles": ["accounting"]},
            "steve": {"password": "password"}},
          "roles": {
            "admin": ["*"],
            "accounting": ["thrift.AuroraAdmin:setQuota"],
            "webapp": ["thrift.AuroraSchedulerManager:*:webapp"]}}"#;
        let file = SecurityFile::parse(EXAMPLE).unwrap();
        assert_eq!(file, SecurityFile::parse(json).unwrap());
        let kill = "thrift.AuroraSchedulerManager:killTasks:webapp:prod:web";
        let quota = "thrift.AuroraAdmin:setQuota";
        let may = |user: &str| (file.permits(user, kill), file.permits(user, quota));
        assert_eq!(may("sally"), (true, true));
        assert_eq!(may("jim"), (false, true));
        assert_eq!(may("becky"), (true, false));
        assert_eq!(may("larry"), (false, true));
        assert_eq!(may("steve"), (false, false));
        assert_eq!(may("nobody"), (false, false));
        let is = |user: &str, given: &str| file.password(user).is_some_and(|it| it.verify(given));
        assert!(is("sally", "apple") && is("steve", "password"));
        assert!(!is("sally", "apple, admin") && !is("nobody", "apple"));
    }

    #[test]
    fn values_can_be_quoted_hashed_or_continued() {
        let text = format!(
            "; a comment\r\n[users]\r\na: {}, one,two\r\nb \"x, y\", one\\\r\n  ,two\r\n[roles]\n\
             one = \"thrift.AuroraAdmin:setQuota,snapshot\", x:y\ntwo = z",
            HASHES[0]
        );
        let file = SecurityFile::parse(&text).unwrap();
        assert!(file.password("a").unwrap().verify("apple"));
        assert_eq!(
            file.password("b"),
            Some(&Password::Plain("x, y".to_owned()))
        );
        for user in ["a", "b"] {
            for required in ["thrift.AuroraAdmin:snapshot", "x:y", "z"] {
                assert!(file.permits(user, required), "{user} {required}");
            }
        }
        assert!(!file.permits("a", "thrift.AuroraAdmin:pruneTasks"));
    }

    #[test]
    fn parse_errors_report_line_without_passwords() {
        for (text, line, part) in [
            ("", 1, "[users]"),
            ("# only this", 1, "[users]"),
            ("a = secret", 1, "before anything else"),
            ("[users]\n[main]\na = secret", 2, "[main]"),
            ("[users]\n\nsecret", 3, "NAME = VALUE"),
            ("[users]\n#a = secret, \\\n b, c, admin", 3, "every line"),
            ("[users]\na =", 2, "NAME = VALUE"),
            ("[users]\na = , admin", 2, "no password"),
            ("[users]\na = $6$secret, admin", 2, "SHA-crypt"),
            ("[users]\na = secret\na = secret2", 3, "already defined"),
            ("[roles]\nadmin = a::b", 2, "empty part"),
            ("{\n\"users\": {\"a\": \"secret\"}}", 2, "expected struct"),
            (
                "{\"users\": {\n\"a\": {\"password\": \"$6$secret\"}}}",
                2,
                "SHA-crypt",
            ),
            ("{\"roles\": {\"a\": [],\n\"a\": []}}", 2, "already defined"),
            ("{\"user\": {}}", 1, "unknown field"),
        ] {
            let error = SecurityFile::parse(text).unwrap_err();
            let output = error.to_string();
            assert_eq!(error.line, line, "{text}: {output}");
            assert!(
                output.contains(part) && !output.contains("secret"),
                "{text}: {output}"
            );
        }
    }

    #[test]
    fn undefined_role_is_detected() {
        let file = SecurityFile::parse("[users]\na = x, admim, ops\n[roles]\nops = *").unwrap();
        assert_eq!(file.undefined_roles(), BTreeMap::from([("admim", "a")]));
        assert!(file.has_plain_passwords());
    }
}
