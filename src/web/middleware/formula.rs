//! Formulas for `/graphview`: arithmetic on metrics, such as `rate(a)/rate(b)/1e6`.

use std::iter::Peekable;
use std::str::CharIndices;

/// Maximum nesting depth of a formula.
const DEPTH_MAX: usize = 50;

/// A formula, which evaluates to one value per sample time.
#[derive(Clone, Debug)]
pub(crate) enum Formula {
    Apply(fn(f64) -> f64, Box<Formula>),
    /// Operations from left to right. As a tree, a long chain would overflow the stack despite [`DEPTH_MAX`].
    Chain(Box<Formula>, Vec<(fn(f64, f64) -> f64, Formula)>),
    Number(f64),
    /// Change per second, over a window of this many seconds.
    Rate(f64, Box<Formula>),
    Variable(String),
}

/// Unary functions.
const FUNCTIONS: [(&str, fn(f64) -> f64); 6] = [
    ("abs", f64::abs),
    ("ceil", f64::ceil),
    ("floor", f64::floor),
    ("log", f64::ln),
    ("round", f64::round),
    ("sqrt", f64::sqrt),
];

/// Parses comma-separated formulas and returns each with its source text.
///
/// `longest` returns the length of the longest metric name at the start of a string, because names may contain
/// operators.
///
/// # Errors
///
/// Returns a message with the expected token and its position.
pub(crate) fn parse_all<'t>(
    text: &'t str,
    longest: &dyn Fn(&str) -> Option<usize>,
) -> Result<Vec<(&'t str, Formula)>, String> {
    let mut reader = Parser {
        text,
        at: 0,
        longest,
    };
    let mut found = Vec::new();
    loop {
        while reader.take(&[',']).is_some() {}
        if reader.peek().is_none() {
            return Ok(found);
        }
        let start = reader.at;
        let formula = reader.sum(DEPTH_MAX)?;
        found.push((text[start..reader.at].trim(), formula));
        if !matches!(reader.peek(), None | Some(',')) {
            return reader.fail("an operator");
        }
    }
}

struct Parser<'t, 'n> {
    text: &'t str,
    at: usize,
    longest: &'n dyn Fn(&str) -> Option<usize>,
}

impl Parser<'_, '_> {
    fn fail<T>(&self, expected: &str) -> Result<T, String> {
        let rest: String = self.text[self.at..].chars().take(40).collect();
        Err(if rest.is_empty() {
            format!("expected {expected} at the end")
        } else {
            format!("expected {expected} before {rest}")
        })
    }

    fn peek(&mut self) -> Option<char> {
        let rest = self.text[self.at..].trim_start_matches([' ', '\t']);
        self.at = self.text.len() - rest.len();
        rest.chars().next()
    }

    fn take(&mut self, any: &[char]) -> Option<char> {
        let found = self.peek().filter(|next| any.contains(next))?;
        self.at += found.len_utf8();
        Some(found)
    }

    fn sum(&mut self, depth: usize) -> Result<Formula, String> {
        let (first, mut rest) = (self.product(depth)?, Vec::new());
        while let Some(operator) = self.take(&['+', '-']) {
            let combine: fn(f64, f64) -> f64 = match operator {
                '+' => |a, b| a + b,
                _ => |a, b| a - b,
            };
            rest.push((combine, self.product(depth)?));
        }
        Ok(first.chain(rest))
    }

    fn product(&mut self, depth: usize) -> Result<Formula, String> {
        let (first, mut rest) = (self.operand(depth)?, Vec::new());
        while let Some(operator) = self.take(&['*', '/']) {
            let combine: fn(f64, f64) -> f64 = match operator {
                '*' => |a, b| a * b,
                _ => |a, b| a / b,
            };
            rest.push((combine, self.operand(depth)?));
        }
        Ok(first.chain(rest))
    }

    fn operand(&mut self, depth: usize) -> Result<Formula, String> {
        let Some(depth) = depth.checked_sub(1) else {
            return self.fail("a less deeply nested formula");
        };
        if self.take(&['(']).is_some() {
            let inner = self.sum(depth)?;
            return self.closed(inner);
        }
        if self.take(&['-']).is_some() {
            return Ok(Formula::Apply(|a| -a, Box::new(self.operand(depth)?)));
        }
        self.peek();
        let rest = &self.text[self.at..];
        let is_part = |c: char| c.is_ascii_alphanumeric() || ['_', '.'].contains(&c);
        let word = number(rest.char_indices().peekable())
            .unwrap_or_else(|| rest.find(|c| !is_part(c)).unwrap_or(rest.len()));
        let end = (self.longest)(rest).map_or(word, |known| known.max(word));
        if end == 0 {
            return self.fail("a metric or a number");
        }
        let word = &rest[..end];
        self.at += end;
        if self.take(&['(']).is_some() {
            return self.call(word, depth);
        }
        Ok(match word.parse() {
            Ok(number) if word.starts_with(|c: char| c.is_ascii_digit() || c == '.') => {
                Formula::Number(number)
            }
            _ => Formula::Variable(word.to_owned()),
        })
    }

    fn closed(&mut self, formula: Formula) -> Result<Formula, String> {
        match self.take(&[')']) {
            Some(_) => Ok(formula),
            None => self.fail("')'"),
        }
    }

    /// Parses the arguments of a function. `rate` accepts an optional window length as its first argument.
    fn call(&mut self, name: &str, depth: usize) -> Result<Formula, String> {
        let argument = self.sum(depth)?;
        if name == "rate" {
            let formula = match (&argument, self.take(&[','])) {
                (_, None) => Formula::Rate(0.0, Box::new(argument)),
                (Formula::Number(window), Some(_)) => {
                    Formula::Rate(*window, Box::new(self.sum(depth)?))
                }
                (_, Some(_)) => return Err("the window of rate() must be a number".to_owned()),
            };
            return self.closed(formula);
        }
        let Some((_, function)) = FUNCTIONS.iter().find(|(known, _)| *known == name) else {
            let known = FUNCTIONS.map(|(name, _)| name).join(", ");
            return Err(format!(
                "unknown function {name}: expected one of rate, {known}"
            ));
        };
        self.closed(Formula::Apply(*function, Box::new(argument)))
    }
}

/// Returns the length of the number at the start of the input, if any. Note that `1e-6` contains an operator.
fn number(mut chars: Peekable<CharIndices<'_>>) -> Option<usize> {
    let mut end = 0;
    let mut before = ' ';
    while let Some((at, next)) = chars.next_if(|(_, next)| {
        next.is_ascii_digit()
            || *next == '.'
            || (before != ' ' && next.eq_ignore_ascii_case(&'e'))
            || (before.eq_ignore_ascii_case(&'e') && ['+', '-'].contains(next))
    }) {
        (end, before) = (at + 1, next);
    }
    (end > 0).then_some(end)
}

impl Formula {
    fn chain(self, rest: Vec<(fn(f64, f64) -> f64, Self)>) -> Self {
        if rest.is_empty() {
            self
        } else {
            Self::Chain(Box::new(self), rest)
        }
    }

    /// Returns the values at `times`, which are in milliseconds. Unknown values are NaN.
    ///
    /// # Errors
    ///
    /// Returns the name of a metric for which `of` has no values.
    pub(crate) fn values(
        &self,
        times: &[i64],
        of: &dyn Fn(&str) -> Option<Vec<f64>>,
    ) -> Result<Vec<f64>, String> {
        Ok(match self {
            Self::Apply(function, inner) => {
                let inner = inner.values(times, of)?;
                inner.into_iter().map(function).collect()
            }
            Self::Chain(first, rest) => {
                let mut values = first.values(times, of)?;
                for (combine, operand) in rest {
                    for (left, right) in values.iter_mut().zip(operand.values(times, of)?) {
                        *left = combine(*left, right);
                    }
                }
                values
            }
            Self::Number(number) => vec![*number; times.len()],
            Self::Rate(window, inner) => rates(times, &inner.values(times, of)?, *window),
            Self::Variable(name) => of(name).ok_or_else(|| name.clone())?,
        })
    }
}

/// Returns the change per second since the latest sample that is at least `window` seconds old, or else since the first
/// sample.
fn rates(times: &[i64], values: &[f64], window: f64) -> Vec<f64> {
    let mut from = 0;
    let rate = |(at, (time, value)): (usize, (&i64, &f64))| {
        let is_old = |other: usize| (time - times[other]) as f64 >= window * 1_000.0;
        while from + 1 < at && is_old(from + 1) {
            from += 1;
        }
        (value - values[from]) * 1_000.0 / (time - times[from]) as f64
    };
    times.iter().zip(values).enumerate().map(rate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMES: [i64; 5] = [0, 10_000, 20_000, 30_000, 40_000];

    /// Evaluates the formulas in `text` at the last sample time.
    fn last(text: &str) -> Result<Vec<f64>, String> {
        let known = ["a", "count", "tasks_LOST_r/e/x-1"];
        let longest = |text: &str| {
            let begins = known.iter().filter(|name| text.starts_with(**name));
            begins.map(|name| name.len()).max()
        };
        let of = |name: &str| {
            Some(match name {
                "a" => vec![0.0, 1.0, 4.0, 9.0, 16.0],
                "count" => vec![f64::NAN, 100.0, 200.0, 300.0, 400.0],
                "tasks_LOST_r/e/x-1" => vec![7.0; 5],
                _ => return None,
            })
        };
        let all = parse_all(text, &longest)?;
        let value = |(_, formula): &(&str, Formula)| Ok(formula.values(&TIMES, &of)?[4]);
        all.iter().map(value).collect()
    }

    #[test]
    fn valid_formulas_are_evaluated() {
        for (text, value) in [
            ("a", 16.0),
            ("a+count*2-1", 815.0),
            ("(a + count) * 2", 832.0),
            ("rate(count)", 10.0),
            ("rate(count)/rate(a)/1e-1", 10.0 / 0.7 / 0.1),
            ("rate(20, a)", 0.6),
            ("rate(1000, a)", 0.4),
            ("sqrt(a) / -2", -2.0),
            ("round(1.5E+1/10)", 2.0),
            ("tasks_LOST_r/e/x-1-a", -9.0),
        ] {
            let found = last(text).unwrap();
            assert!((found[0] - value).abs() < 1e-9, "{text}: {found:?}");
        }
        assert_eq!(
            last("a, rate(20, count),count,").unwrap(),
            [16.0, 10.0, 400.0]
        );
        assert_eq!(last(" ,"), Ok(vec![]));
    }

    #[test]
    fn long_chains_do_not_overflow_the_stack() {
        let text = format!("a{}{}", "*1".repeat(16_000), "-1".repeat(16_000));
        assert_eq!(last(&text), Ok(vec![16.0 - 16_000.0]));
    }

    #[test]
    fn invalid_formulas_are_rejected() {
        let deep = "(".repeat(100_000);
        for (text, part) in [
            ("a b", "an operator before b"),
            ("a+", "a metric or a number at the end"),
            ("(a", "')' at the end"),
            ("rate(a, 1)", "the window"),
            ("sum(a)", "unknown function sum: expected one of rate, abs"),
            ("missing", "missing"),
            ("é", "before é"),
            (deep.as_str(), "less deep"),
        ] {
            let output = last(text).unwrap_err();
            assert!(output.contains(part), "{output}");
        }
    }
}
