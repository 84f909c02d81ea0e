//! Logins of registries, in the format of the files that `docker login` writes.

use super::reference::Reference;
use aurora_base::address::UrlParts;
use aurora_base::base64;
use serde_json::Value;

/// The key of Docker's own registry in these files.
const DOCKER_HUB_KEY: &str = "index.docker.io";

/// A user of a registry.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The name.
    pub user: String,
    /// The password, or a token in its place.
    pub password: String,
}

impl Credentials {
    /// Finds the login for an image in the text of such a file.
    pub fn find(image: &Reference, text: &str) -> Option<Self> {
        let file: Value = serde_json::from_str(text).ok()?;
        // The older format has no level above the registries.
        let all = file.get("auths").unwrap_or(&file).as_object()?;
        let is_meant = |key: &str| {
            let host = UrlParts::split(key).authority;
            host == image.registry || host == DOCKER_HUB_KEY && image.registry == "docker.io"
        };
        let (_, entry) = all.iter().find(|(key, _)| is_meant(key))?;
        let word = |name: &str| Some(entry.get(name)?.as_str()?.to_owned());
        if let (Some(user), Some(password)) = (word("username"), word("password")) {
            return Some(Self { user, password });
        }
        let pair = String::from_utf8(base64::decode(&word("auth")?)?).ok()?;
        let (user, password) = pair.split_once(':')?;
        Some(Self {
            user: user.to_owned(),
            // Docker pads some with zeros.
            password: password.trim_end_matches('\0').to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_found_by_the_registry_of_the_image() {
        let text = r#"{"auths": {"https://index.docker.io/v1/": {"auth": "aHViOnB3"},
            "127.0.0.1:5000": {"auth": "bWU6YTpi"}, "r.example": {}}}"#;
        let login = |image: &str| {
            let login = Credentials::find(&Reference::parse(image).unwrap(), text)?;
            Some(format!("{} {}", login.user, login.password))
        };
        assert_eq!(login("nginx").as_deref(), Some("hub pw"));
        assert_eq!(login("127.0.0.1:5000/a").as_deref(), Some("me a:b"));
        assert_eq!(login("127.0.0.1:5001/a"), None);
        assert_eq!(login("r.example/a"), None);
        let old = r#"{"r.example": {"username": "u", "password": "p"}}"#;
        let image = Reference::parse("r.example/a").unwrap();
        assert!(Credentials::find(&image, old).is_some_and(|it| it.user == "u"));
    }
}
