//! References in double braces.

use std::fmt;

/// One part of a reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Component {
    /// `.name`
    Name(String),
    /// `[index]`
    Index(String),
}

/// A reference such as `thermos.ports[http]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ref(pub Vec<Component>);

impl fmt::Display for Ref {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, component) in self.0.iter().enumerate() {
            match component {
                Component::Name(name) if at == 0 => f.write_str(name)?,
                Component::Name(name) => write!(f, ".{name}")?,
                Component::Index(index) => write!(f, "[{index}]")?,
            }
        }
        Ok(())
    }
}

fn is_word(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

/// Splits a leading identifier, which starts with a letter or `_`, off `text`.
fn word(text: &str) -> Option<(&str, &str)> {
    if !text.starts_with(|c: char| c == '_' || c.is_ascii_alphabetic()) {
        return None;
    }
    let end = text.find(|c| !is_word(c)).unwrap_or(text.len());
    Some(text.split_at(end))
}

impl Ref {
    /// Parses a reference. The error message explains the syntax.
    pub(super) fn parse(address: &str) -> Result<Self, String> {
        Self::read(address).ok_or_else(|| {
            format!(
                "{{{{{address}}}}} is not a reference (a name, then .name or [index]); write {{{{&{address}}}}} for \
                 literal braces"
            )
        })
    }

    fn read(address: &str) -> Option<Self> {
        let (first, mut rest) = word(address)?;
        let mut components = vec![Component::Name(first.to_owned())];
        while !rest.is_empty() {
            if let Some(dotted) = rest.strip_prefix('.') {
                let (name, after) = word(dotted)?;
                components.push(Component::Name(name.to_owned()));
                rest = after;
            } else {
                let (index, after) = rest.strip_prefix('[')?.split_once(']')?;
                let legal = |c: char| is_word(c) || "-./".contains(c);
                if index.is_empty() || !index.chars().all(legal) {
                    return None;
                }
                components.push(Component::Index(index.to_owned()));
                rest = after;
            }
        }
        Some(Self(components))
    }

    /// Returns whether the reference consists of exactly these names, without indexes.
    fn is(&self, names: &[&str]) -> bool {
        self.0.len() == names.len()
            && self
                .0
                .iter()
                .zip(names)
                .all(|(component, name)| matches!(component, Component::Name(own) if own == name))
    }

    /// Returns `NAME` of `thermos.ports[NAME]`.
    pub(super) fn port(&self) -> Option<&str> {
        match self.0.as_slice() {
            [
                Component::Name(one),
                Component::Name(two),
                Component::Index(port),
            ] if one == "thermos" && two == "ports" => Some(port),
            _ => None,
        }
    }

    /// Returns `NAME` of `data[NAME]`.
    pub(super) fn data(&self) -> Option<&str> {
        self.index_of("data")
    }

    /// Returns `NAME` of `secret[NAME]`.
    pub(super) fn secret(&self) -> Option<&str> {
        self.index_of("secret")
    }

    fn index_of(&self, map: &str) -> Option<&str> {
        match self.0.as_slice() {
            [Component::Name(first), Component::Index(name)] if first == map => Some(name),
            _ => None,
        }
    }

    /// Returns `NAME` and `TAG` of `docker.image[NAME][TAG]`.
    pub(super) fn image(&self) -> Option<(&str, &str)> {
        match self.0.as_slice() {
            [
                Component::Name(one),
                Component::Name(two),
                Component::Index(name),
                Component::Index(tag),
            ] if one == "docker" && two == "image" => Some((name, tag)),
            _ => None,
        }
    }

    /// Returns whether the reference is resolved at run time, on the task's host.
    pub(super) fn is_runtime(&self) -> bool {
        self.port().is_some()
            || self.data().is_some()
            || self.secret().is_some()
            || self.is(&["thermos", "task_id"])
            || self.is(&["mesos", "instance"])
            || self.is(&["mesos", "hostname"])
    }
}
