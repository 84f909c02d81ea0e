//! Resolves the references of a job and coerces its values to their types.

use super::node::{Node, ValidationError, unexpected};
use super::pyjson;
use super::refs::{Component, Ref};
use super::schema::Kind;
use aurora_base::template;
use serde_json::{Map, Value};

const MAX_PASSES: usize = 100;
const MAX_REPLACEMENTS: usize = 20_000;

/// Sizes in bytes, where `0.1 * GB` is common and the fraction is irrelevant.
const BYTE_FIELDS: [&str; 3] = [".ram", ".disk", ".log_size"];

/// A name bound to a string.
#[derive(Clone, Debug)]
pub(in crate::jobfile) struct Binding {
    pub(super) name: Ref,
    pub(super) value: String,
}

impl Binding {
    /// Creates a binding, parsing `name` as a reference.
    pub(in crate::jobfile) fn new(name: &str, value: &str) -> Result<Self, String> {
        Ok(Self {
            name: Ref::parse(name)?,
            value: value.to_owned(),
        })
    }
}

/// A reference without a value.
#[derive(Debug)]
pub(super) struct UnboundRef {
    /// The parsed reference.
    pub reference: Ref,
    /// The field that contains the reference.
    pub field: String,
    /// Whether the field is a string. Only strings may keep unresolved references.
    pub in_text: bool,
}

/// The renderer of one job.
pub(super) struct Renderer<'a> {
    /// The first binding of a name wins.
    bindings: &'a [Binding],
    /// Unbound references found so far.
    pub open: Vec<UnboundRef>,
    /// Values that are accepted, but probably not as intended.
    pub warnings: Vec<ValidationError>,
}

/// The structs that enclose a value, outermost first.
type Scopes<'a> = Vec<&'a Node>;

impl<'a> Renderer<'a> {
    pub(super) fn new(bindings: &'a [Binding]) -> Self {
        Self {
            bindings,
            open: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Renders a node as JSON with coerced types and sorted keys.
    pub(super) fn render<'n>(
        &mut self,
        node: &'n Node,
        scopes: &Scopes<'n>,
        field: &str,
    ) -> Result<Value, ValidationError> {
        match node {
            Node::Leaf(kind, raw) => self.leaf(*kind, raw, scopes, field),
            Node::List(items) => {
                let mut values = Vec::with_capacity(items.len());
                for (at, item) in items.iter().enumerate() {
                    values.push(self.render(item, scopes, &format!("{field}[{at}]"))?);
                }
                Ok(Value::Array(values))
            }
            Node::Map(members) => {
                let mut values = Map::new();
                for (key, member) in members {
                    let inner = format!("{field}[{key}]");
                    let text = Value::from(key.as_str());
                    let key = self.leaf(Kind::String, &text, scopes, &inner)?;
                    let value = self.render(member, scopes, &inner)?;
                    values.insert(key.as_str().unwrap_or_default().to_owned(), value);
                }
                values.sort_keys();
                Ok(Value::Object(values))
            }
            Node::Struct(schema, members) => {
                let mut inside = scopes.clone();
                inside.push(node);
                let mut values = Map::new();
                for declared in &schema.fields {
                    let inner = format!("{field}.{}", declared.name);
                    if let Some(member) = members.get(declared.name.as_str()) {
                        let value = self.render(member, &inside, &inner)?;
                        values.insert(declared.name.clone(), value);
                    } else if let Some(reason) = declared.needed() {
                        return Err(ValidationError::new(inner, reason));
                    }
                }
                values.sort_keys();
                Ok(Value::Object(values))
            }
        }
    }

    fn leaf(
        &mut self,
        kind: Kind,
        raw: &Value,
        scopes: &Scopes<'_>,
        field: &str,
    ) -> Result<Value, ValidationError> {
        let at = |mut error: ValidationError| {
            field.clone_into(&mut error.field);
            error
        };
        let Value::String(text) = raw else {
            self.warnings.extend(truncation_warning(kind, raw, field));
            return typed(kind, raw).ok_or_else(|| at(unexpected(kind, raw)));
        };
        let (text, left) = self
            .resolve(text, scopes, 0)
            .map_err(|message| ValidationError::new(field, message))?;
        let stays = !left.is_empty();
        let in_text = matches!(kind, Kind::String);
        self.open
            .extend(left.into_iter().map(|reference| UnboundRef {
                reference,
                field: field.to_owned(),
                in_text,
            }));
        let text = Value::from(super::secrets::unescape(field, &text));
        if stays && !in_text {
            // The caller sees all unbound references and rejects this one.
            return Ok(text);
        }
        typed(kind, &text).ok_or_else(|| at(unexpected(kind, &text)))
    }

    /// Substitutes references until only unbound ones remain. Returns the text and the remaining references.
    fn resolve(
        &self,
        text: &str,
        scopes: &Scopes<'_>,
        depth: usize,
    ) -> Result<(String, Vec<Ref>), String> {
        let mut text = text.to_owned();
        let mut replaced = 0;
        for _ in 0..MAX_PASSES {
            let (mut left, mut last) = (Vec::new(), None);
            let next = template::replace(&text, |token| {
                let reference = Ref::parse(token)?;
                let found = self.find(&reference, scopes, depth)?;
                if found.is_some() {
                    replaced += 1;
                    last = Some(reference);
                } else {
                    left.push(reference);
                }
                Ok::<_, String>(found)
            })?;
            match last {
                None => return Ok((text, left)),
                Some(reference) if replaced > MAX_REPLACEMENTS => {
                    return Err(cycle_error(&reference));
                }
                Some(_) => text = next,
            }
        }
        Err("the references form a cycle".to_owned())
    }

    /// Returns the value of a reference.
    fn find(
        &self,
        reference: &Ref,
        scopes: &Scopes<'_>,
        depth: usize,
    ) -> Result<Option<String>, String> {
        let components = reference.0.as_slice();
        let is = |name: &str| matches!(components.first(), Some(Component::Name(n)) if n == name);
        for level in (0..scopes.len()).rev() {
            let own = is("self").then(|| descend(scopes, level, &components[1..]));
            let found = own.flatten().or_else(|| descend(scopes, level, components));
            if let Some((node, inside)) = found {
                return self.text_of(reference, node, &inside, depth).map(Some);
            }
        }
        let bound = self.bindings.iter().find(|one| one.name == *reference);
        if let Some(bound) = bound {
            return Ok(Some(bound.value.clone()));
        }
        if is("super") {
            for level in 0..scopes.len().saturating_sub(1) {
                if let Some((node, inside)) = descend(scopes, level, &components[1..]) {
                    return self.text_of(reference, node, &inside, depth).map(Some);
                }
            }
        }
        Ok(None)
    }

    fn text_of(
        &self,
        reference: &Ref,
        node: &Node,
        scopes: &Scopes<'_>,
        depth: usize,
    ) -> Result<String, String> {
        let Node::Leaf(kind, raw) = node else {
            return Err(format!("{{{{{reference}}}}} is not a string"));
        };
        if depth >= MAX_PASSES {
            return Err(cycle_error(reference));
        }
        let Value::String(text) = raw else {
            return Ok(pyjson::text(
                &typed(*kind, raw).unwrap_or_else(|| raw.clone()),
            ));
        };
        let (text, left) = self.resolve(text, scopes, depth + 1)?;
        if !left.is_empty() {
            return Ok(text);
        }
        let value = Value::from(text);
        Ok(pyjson::text(&typed(*kind, &value).unwrap_or(value)))
    }
}

/// COMPAT: upstream truncates with Python's `int`, so a fraction is not an error.
fn truncation_warning(kind: Kind, raw: &Value, field: &str) -> Option<ValidationError> {
    let is_truncated = matches!(kind, Kind::Integer) && raw.as_f64()?.fract() != 0.0;
    if !is_truncated || BYTE_FIELDS.iter().any(|it| field.ends_with(it)) {
        return None;
    }
    let message = format!(
        "{raw} is truncated to {}; use a whole number",
        integer(raw)?
    );
    Some(ValidationError::new(field, message))
}

fn cycle_error(reference: &Ref) -> String {
    format!("{{{{{reference}}}}} refers back to itself")
}

/// Follows `components` from the enclosing struct at `level`. Returns the node and its enclosing structs.
fn descend<'n>(
    scopes: &Scopes<'n>,
    level: usize,
    components: &[Component],
) -> Option<(&'n Node, Scopes<'n>)> {
    let mut inside = scopes[..level].to_vec();
    let mut node = *scopes.get(level)?;
    for component in components {
        if matches!(node, Node::Struct(..)) {
            inside.push(node);
        }
        node = node.part(component)?;
    }
    Some((node, inside))
}

/// Converts a leaf to its type as Python's `str`, `int` and `float` do.
fn typed(kind: Kind, raw: &Value) -> Option<Value> {
    match kind {
        Kind::Integer => integer(raw).map(Value::from),
        Kind::Number => {
            let number = match raw {
                Value::String(text) => text.trim().parse::<f64>().ok()?,
                Value::Bool(flag) => f64::from(u8::from(*flag)),
                _ => raw.as_f64()?,
            };
            serde_json::Number::from_f64(number).map(Value::Number)
        }
        Kind::Boolean => match raw {
            Value::Bool(_) => Some(raw.clone()),
            Value::String(text) => match text.to_lowercase().as_str() {
                "true" | "1" => Some(Value::Bool(true)),
                "false" | "0" => Some(Value::Bool(false)),
                _ => None,
            },
            _ => raw.as_f64().map(|number| Value::Bool(number != 0.0)),
        },
        Kind::Enum(words) => raw
            .as_str()
            .filter(|text| words.iter().any(|word| word == text))
            .map(Value::from),
        Kind::String
        | Kind::ScalarOr(..)
        | Kind::OneOrList(_)
        | Kind::List(_)
        | Kind::Map(_)
        | Kind::Struct(_)
        | Kind::Choice(_) => Some(Value::from(pyjson::text(raw))),
    }
}

fn integer(raw: &Value) -> Option<i64> {
    match raw {
        Value::Bool(flag) => Some(i64::from(*flag)),
        Value::String(text) => text.trim().parse().ok(),
        _ => raw.as_i64().or_else(|| {
            let number = raw.as_f64()?.trunc();
            // Every integer up to 2^53 is exactly representable as a float.
            #[expect(
                clippy::cast_possible_truncation,
                reason = "the value is an integer in range"
            )]
            (number.abs() <= 9_007_199_254_740_992.0).then_some(number as i64)
        }),
    }
}
