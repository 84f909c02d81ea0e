//! Decodes the path and query of a request.

use aurora_base::percent;

/// A decoded request target.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// The non-empty path segments.
    pub(super) parts: Vec<String>,
    query: Vec<(String, String)>,
}

impl Target {
    /// Decodes a path and a query; `None` if they are not percent-encoded UTF-8.
    pub(super) fn parse(path: &str, query: Option<&str>) -> Option<Self> {
        let parts = path.split('/').filter(|p| !p.is_empty());
        let query = percent::decode_pairs(query.unwrap_or_default());
        Some(Self {
            parts: parts.map(percent::decode).collect::<Option<_>>()?,
            query: query
                .map(|(name, value)| name.zip(value))
                .collect::<Option<_>>()?,
        })
    }

    /// Returns the first value of the query parameter `name`.
    pub(super) fn query(&self, name: &str) -> Option<&str> {
        let found = self.query.iter().find(|(n, _)| n == name);
        found.map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_and_query_are_decoded() {
        let target = Target::parse("//task/a%20b%2Fc/", Some("offset=-1&x=a+b&flag")).unwrap();
        assert_eq!(target.parts, ["task", "a b/c"]);
        assert_eq!(target.query("offset"), Some("-1"));
        assert_eq!(target.query("x"), Some("a b"));
        assert_eq!(target.query("flag"), Some(""));
        assert_eq!(target.query("none"), None);
        for bad in ["/%", "/%2", "/%zz", "/%ff"] {
            assert_eq!(Target::parse(bad, None), None, "{bad}");
        }
    }
}
