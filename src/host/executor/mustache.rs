//! Substitutes the template values that are only known on the host, such as `{{thermos.ports[http]}}` and
//! `{{mesos.instance}}`.

use aurora_base::template;
use serde_json::Value;
use std::collections::BTreeMap;
use thiserror::Error;

/// Maximum number of substitution passes.
const PASSES_MAX: usize = 100;

/// A reference that cannot be resolved.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum ReferenceError {
    /// The substitution does not terminate.
    #[error("circular references in '{0}'")]
    Circular(String),
    /// A reserved name has no value.
    #[error("'{{{{{0}}}}}' has no value on this host")]
    Unbound(String),
}

/// The template values of one task.
#[derive(Clone, Debug, Default)]
pub(crate) struct Values(pub BTreeMap<String, String>);

impl Values {
    /// Replaces every reference to a value in `text`, innermost first.
    ///
    /// `{{&x}}` becomes the literal `{{x}}`. References outside the `thermos` and `mesos` namespaces are left
    /// unchanged: the client has already resolved what it could, so they are probably meant for the command.
    ///
    /// # Errors
    ///
    /// A reference in one of the two namespaces has no value.
    pub(crate) fn fill(&self, text: &str) -> Result<String, ReferenceError> {
        self.resolve(text).map(|it| template::unescape(&it))
    }

    fn resolve(&self, text: &str) -> Result<String, ReferenceError> {
        let mut text = text.to_owned();
        for _ in 0..PASSES_MAX {
            let next = template::replace(&text, |name| self.value(name))?;
            if next == text {
                return Ok(text);
            }
            text = next;
        }
        Err(ReferenceError::Circular(text.chars().take(80).collect()))
    }

    /// Substitutes in every string of `value` except keys. The JSON parser limits the recursion depth.
    pub(crate) fn fill_json(&self, value: &mut Value) -> Result<(), ReferenceError> {
        match value {
            Value::String(text) => self.fill(text).map(|filled| *text = filled),
            Value::Array(items) => items.iter_mut().try_for_each(|it| self.fill_json(it)),
            Value::Object(members) => members.values_mut().try_for_each(|it| self.fill_json(it)),
            Value::Bool(_) | Value::Null | Value::Number(_) => Ok(()),
        }
    }

    /// Substitutes in the values of environment variables. Leaves secrets and escapes to [`fill_once`].
    pub(crate) fn fill_variables(
        &self,
        variables: &BTreeMap<String, String>,
    ) -> Result<Vec<(String, String)>, ReferenceError> {
        let fill = |(name, text): (&String, &String)| Ok((name.clone(), self.resolve(text)?));
        variables.iter().map(fill).collect()
    }

    fn value(&self, name: &str) -> Result<Option<String>, ReferenceError> {
        let value = self.0.get(name).cloned();
        // In a job without data directories, `{{data[x]}}` is ordinary text.
        let is_data = |name: &str| name.starts_with("data[");
        let is_reserved = || {
            name.starts_with("thermos.")
                || name.starts_with("mesos.")
                || is_data(name) && self.0.keys().any(|it| is_data(it))
        };
        if value.is_none() && is_reserved() {
            return Err(ReferenceError::Unbound(name.to_owned()));
        }
        Ok(value)
    }
}

/// Replaces the references and escapes whose name `is_reference` accepts. It takes one pass, so values are never
/// scanned and escapes never yield a value.
pub(crate) fn fill_once(
    text: &str,
    is_reference: impl Fn(&str) -> bool,
    mut value: impl FnMut(&str) -> Option<String>,
) -> String {
    let mut fill = |part: &str| {
        let (before, token) = part.strip_suffix("}}")?.rsplit_once("{{")?;
        if !is_reference(token.trim_start_matches('&')) {
            return None;
        }
        Some(value(token).map_or_else(|| template::unescape(part), |it| before.to_owned() + &it))
    };
    let parts = text.split_inclusive("}}");
    parts
        .map(|it| fill(it).unwrap_or_else(|| it.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(text: &str) -> Result<String, ReferenceError> {
        let pairs = [
            ("thermos.ports[http]", "8080"),
            ("thermos.ports[i3]", "9003"),
            ("mesos.instance", "3"),
            ("loop", "{{loop}}x"),
        ];
        let own = |(a, b): (&str, &str)| (a.to_owned(), b.to_owned());
        Values(pairs.into_iter().map(own).collect()).fill(text)
    }

    #[test]
    fn nested_references_resolve_innermost_first() {
        assert_eq!(
            fill("a {{thermos.ports[http]}} b").as_deref(),
            Ok("a 8080 b")
        );
        assert_eq!(
            fill("{{thermos.ports[i{{mesos.instance}}]}}").as_deref(),
            Ok("9003")
        );
        assert_eq!(fill("{{{mesos.instance}}}").as_deref(), Ok("{3}"));
    }

    #[test]
    fn other_braces_are_left_unchanged() {
        for text in [
            "{{}}",
            "{ {x} }",
            "}}{{",
            "awk '{{print $1}}'",
            "{{a",
            "ä}}ö",
        ] {
            assert_eq!(fill(text).as_deref(), Ok(text));
        }
        assert_eq!(fill("{{&x}}").as_deref(), Ok("{{x}}"));
        assert_eq!(
            fill("{{&mesos.instance}}").as_deref(),
            Ok("{{mesos.instance}}")
        );
    }

    #[test]
    fn unassigned_port_is_an_error() {
        let name = "thermos.ports[admin]".to_owned();
        assert_eq!(
            fill("{{thermos.ports[admin]}}"),
            Err(ReferenceError::Unbound(name))
        );
        assert!(matches!(fill("{{loop}}"), Err(ReferenceError::Circular(_))));
    }
}
