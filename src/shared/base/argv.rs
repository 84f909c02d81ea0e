//! Parses command lines against a table of flags, accepting all common flag styles.
//!
//! `--flag=value`, `--flag value`, `-flag=value`, `-flag value`, with `_` or `-` inside the name; `-f value` and
//! `-fvalue` for short flags; `-switch`, `-switch=false`, `-no_switch`. Everything after `--` is positional. This
//! module handles only flag names and arity; the caller interprets the values.

use strsim::levenshtein;
use thiserror::Error;

/// Whether a flag takes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arity {
    /// Always takes a value, even one that looks like a flag.
    Value,
    /// Enabled when present; also accepts `=true`, `=false` and a `no_` prefix.
    Switch,
}

/// A flag definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flag {
    /// The name without leading dashes; `_` and `-` are equivalent.
    pub name: String,
    /// The single-letter alias, if any.
    pub short: Option<char>,
    /// Whether the flag takes a value.
    pub takes: Arity,
}

impl Flag {
    /// Creates a flag without a short alias.
    pub fn new(name: &str, takes: Arity) -> Self {
        Self {
            name: name.to_owned(),
            short: None,
            takes,
        }
    }
}

/// The flags of a program and the parsing options.
#[derive(Clone, Debug, Default)]
pub struct Table {
    /// The flag definitions.
    pub flags: Vec<Flag>,
    /// Whether an unambiguous prefix of a name is accepted.
    pub prefixes: bool,
    /// Whether a switch consumes a following `true` or `false` argument.
    pub switch_words: bool,
}

/// A parsed command-line argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arg {
    Flag {
        /// Index in [`Table::flags`].
        index: usize,
        /// The value; `true` or `false` for a switch.
        value: String,
    },
    /// A positional argument.
    Word(String),
}

/// A command-line parse error. Flags are reported as the user typed them.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ArgvError {
    /// No flag has this name.
    #[error("unknown option '{typed}'{}", did_you_mean(.nearest.as_deref()))]
    Unknown {
        /// The flag as typed, without its value.
        typed: String,
        /// The most similar valid flag, with the same number of dashes.
        nearest: Option<String>,
    },
    /// The prefix matches several flags.
    #[error("option '{typed}' could be {}", .candidates.join(" or "))]
    Ambiguous {
        /// The flag as typed.
        typed: String,
        /// The matching flags.
        candidates: Vec<String>,
    },
    /// The value is missing.
    #[error("option '{typed}' needs a value")]
    NoValue {
        /// The flag as typed.
        typed: String,
    },
    /// A switch has a value that is neither `true` nor `false`.
    #[error("option '{typed}' is a boolean: '{value}' is neither true nor false")]
    NotSwitch {
        /// The flag as typed.
        typed: String,
        /// The invalid value.
        value: String,
    },
}

/// Formats the result of [`nearest`] as the end of an error message.
pub fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |name| format!("; did you mean '{name}'?"))
}

/// Normalizes a flag name for comparison by replacing underscores with dashes.
fn normalize(name: &str) -> String {
    name.replace('_', "-")
}

impl Table {
    /// Parses a command line. `args` excludes the program name.
    ///
    /// # Errors
    ///
    /// Returns the first invalid argument, as it was typed.
    pub fn parse(&self, args: &[String]) -> Result<Vec<Arg>, ArgvError> {
        let mut out = Vec::with_capacity(args.len());
        let mut rest = args.iter();
        while let Some(arg) = rest.next() {
            if arg == "--" {
                out.extend(rest.by_ref().cloned().map(Arg::Word));
            } else if !self.looks_like_flag(arg) {
                out.push(Arg::Word(arg.clone()));
            } else {
                self.parse_flag(arg, &mut rest, &mut out)?;
            }
        }
        Ok(out)
    }

    /// A single dash and negative numbers are positional.
    fn looks_like_flag(&self, arg: &str) -> bool {
        let Some(body) = arg.strip_prefix('-') else {
            return false;
        };
        !body.is_empty() && (body.parse::<f64>().is_err() || body.starts_with(['i', 'n', 'I', 'N']))
    }

    fn parse_flag(
        &self,
        arg: &str,
        rest: &mut std::slice::Iter<'_, String>,
        out: &mut Vec<Arg>,
    ) -> Result<(), ArgvError> {
        let (typed, given) = match arg.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (arg, None),
        };
        let dashes = if typed.starts_with("--") { 2 } else { 1 };
        let name = normalize(&typed[dashes..]);
        let (index, negated) = match self.find(&name, dashes == 2)? {
            FlagMatch::Flag(index) => (index, false),
            FlagMatch::Negated(index) => (index, true),
            FlagMatch::Several(candidates) => {
                return Err(ArgvError::Ambiguous {
                    typed: typed.to_owned(),
                    candidates,
                });
            }
            FlagMatch::Nothing if dashes == 1 => return self.parse_letters(arg, rest, out),
            FlagMatch::Nothing => return Err(self.unknown(typed)),
        };
        let value = match self.flags[index].takes {
            Arity::Value => {
                given
                    .or_else(|| rest.next().cloned())
                    .ok_or_else(|| ArgvError::NoValue {
                        typed: typed.to_owned(),
                    })?
            }
            Arity::Switch => {
                let next = rest.as_slice().first().map(String::as_str);
                let word = match (given, next) {
                    (None, Some(word @ ("true" | "false"))) if self.switch_words => {
                        rest.next();
                        Some(word.to_owned())
                    }
                    (given, _) => given,
                };
                switch(typed, word.as_deref(), negated)?
            }
        };
        out.push(Arg::Flag { index, value });
        Ok(())
    }

    /// Parses short flags: `-v`, `-mtext`, `-m text`, `-m=text`, `-vn`.
    fn parse_letters(
        &self,
        arg: &str,
        rest: &mut std::slice::Iter<'_, String>,
        out: &mut Vec<Arg>,
    ) -> Result<(), ArgvError> {
        let typed = arg.split('=').next().unwrap_or(arg);
        let mut letters = arg.strip_prefix('-').unwrap_or(arg).chars();
        let mut found = Vec::new();
        while let Some(letter) = letters.next() {
            let Some(index) = self.flags.iter().position(|f| f.short == Some(letter)) else {
                return Err(self.unknown(typed));
            };
            match self.flags[index].takes {
                Arity::Switch => found.push(Arg::Flag {
                    index,
                    value: "true".to_owned(),
                }),
                Arity::Value => {
                    let attached = letters.as_str();
                    let attached = attached.strip_prefix('=').unwrap_or(attached);
                    let value = if letters.as_str().is_empty() {
                        rest.next().cloned().ok_or_else(|| ArgvError::NoValue {
                            typed: format!("-{letter}"),
                        })?
                    } else {
                        attached.to_owned()
                    };
                    found.push(Arg::Flag { index, value });
                    break;
                }
            }
        }
        out.append(&mut found);
        Ok(())
    }

    fn find(&self, name: &str, long: bool) -> Result<FlagMatch, ArgvError> {
        let exact = |name: &str| self.flags.iter().position(|f| normalize(&f.name) == name);
        if let Some(index) = exact(name) {
            return Ok(FlagMatch::Flag(index));
        }
        if let Some(index) = name.strip_prefix("no-").and_then(exact)
            && self.flags[index].takes == Arity::Switch
        {
            return Ok(FlagMatch::Negated(index));
        }
        if !self.prefixes || !long || name.is_empty() {
            return Ok(FlagMatch::Nothing);
        }
        let begins = |(_, flag): &(usize, &Flag)| normalize(&flag.name).starts_with(name);
        let matching: Vec<_> = self.flags.iter().enumerate().filter(begins).collect();
        Ok(match matching.as_slice() {
            [] => FlagMatch::Nothing,
            [(index, _)] => FlagMatch::Flag(*index),
            several => FlagMatch::Several(
                several
                    .iter()
                    .map(|(_, f)| format!("--{}", f.name))
                    .collect(),
            ),
        })
    }

    fn unknown(&self, typed: &str) -> ArgvError {
        let name = normalize(typed.trim_start_matches('-'));
        let near = |flag: &&Flag| levenshtein(&normalize(&flag.name), &name) <= 1 + name.len() / 4;
        let nearest = self
            .flags
            .iter()
            .filter(near)
            .min_by_key(|flag| levenshtein(&normalize(&flag.name), &name));
        let dashes = if typed.starts_with("--") { "--" } else { "-" };
        ArgvError::Unknown {
            typed: typed.to_owned(),
            nearest: nearest.map(|flag| format!("{dashes}{}", flag.name)),
        }
    }
}

enum FlagMatch {
    Flag(usize),
    Negated(usize),
    Several(Vec<String>),
    Nothing,
}

fn switch(typed: &str, word: Option<&str>, negated: bool) -> Result<String, ArgvError> {
    let on = match word {
        None => true,
        Some(word) if word.eq_ignore_ascii_case("true") => true,
        Some(word) if word.eq_ignore_ascii_case("false") => false,
        Some(word) => {
            return Err(ArgvError::NotSwitch {
                typed: typed.to_owned(),
                value: word.to_owned(),
            });
        }
    };
    Ok((on != negated).to_string())
}

/// Returns the name most similar to `typed`, if any is close enough.
pub fn nearest<'a>(typed: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    names
        .into_iter()
        .filter(|name| levenshtein(name, typed) <= 1 + typed.chars().count() / 4)
        .min_by_key(|name| levenshtein(name, typed))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let mut message = Flag::new("message", Arity::Value);
        message.short = Some('m');
        let mut verbose = Flag::new("verbose", Arity::Switch);
        verbose.short = Some('v');
        Table {
            flags: vec![
                Flag::new("batch-size", Arity::Value),
                Flag::new("no-batching", Arity::Switch),
                Flag::new("enable_preemptor", Arity::Switch),
                message,
                verbose,
            ],
            prefixes: true,
            switch_words: false,
        }
    }

    fn parse(line: &str) -> Result<Vec<Arg>, ArgvError> {
        let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
        table().parse(&args)
    }

    fn flag(index: usize, value: &str) -> Arg {
        Arg::Flag {
            index,
            value: value.to_owned(),
        }
    }

    fn word(text: &str) -> Arg {
        Arg::Word(text.to_owned())
    }

    #[test]
    fn all_value_flag_styles_are_parsed() {
        for line in [
            "--batch-size=5",
            "--batch_size=5",
            "--batch-size 5",
            "-batch_size=5",
            "-batch_size 5",
            "--batch 5",
        ] {
            assert_eq!(parse(line).unwrap(), [flag(0, "5")], "{line}");
        }
        for line in ["-m x=-y", "-mx=-y", "-m=x=-y", "--message=x=-y"] {
            assert_eq!(parse(line).unwrap(), [flag(3, "x=-y")], "{line}");
        }
        assert_eq!(parse("--message -v").unwrap(), [flag(3, "-v")]);
    }

    #[test]
    fn switches_can_be_set_and_negated() {
        for (line, on) in [
            ("-enable_preemptor", "true"),
            ("--enable-preemptor=false", "false"),
            ("-no_enable_preemptor", "false"),
            ("-enable_preemptor=TRUE", "true"),
        ] {
            assert_eq!(parse(line).unwrap(), [flag(2, on)], "{line}");
        }
        assert_eq!(parse("--no-batching").unwrap(), [flag(1, "true")]);
        assert_eq!(parse("-v true").unwrap(), [flag(4, "true"), word("true")]);
        let mut words = table();
        words.switch_words = true;
        let args = ["-enable_preemptor", "false", "x"].map(str::to_owned);
        assert_eq!(words.parse(&args).unwrap(), [flag(2, "false"), word("x")]);
    }

    #[test]
    fn positionals_keep_order_and_double_dash_ends_flags() {
        let line = "a -v b - -1 -2.5 -- -m --x";
        let expected = [
            word("a"),
            flag(4, "true"),
            word("b"),
            word("-"),
            word("-1"),
            word("-2.5"),
            word("-m"),
            word("--x"),
        ];
        assert_eq!(parse(line).unwrap(), expected);
    }

    #[test]
    fn errors_quote_input_and_suggest_flag() {
        for (line, text) in [
            (
                "--batchsize=5",
                "unknown option '--batchsize'; did you mean '--batch-size'?",
            ),
            (
                "-batch_sise=5",
                "unknown option '-batch_sise'; did you mean '-batch-size'?",
            ),
            (
                "-enable_premptor",
                "unknown option '-enable_premptor'; did you mean '-enable_preemptor'?",
            ),
            ("--nothing_like_it", "unknown option '--nothing_like_it'"),
            ("--batch-size", "option '--batch-size' needs a value"),
            ("-m", "option '-m' needs a value"),
            (
                "--verbose=yes",
                "option '--verbose' is a boolean: 'yes' is neither true nor false",
            ),
        ] {
            assert_eq!(parse(line).unwrap_err().to_string(), text, "{line}");
        }
        let mut ambiguous = table();
        ambiguous.flags.push(Flag::new("batch-wait", Arity::Value));
        let error = ambiguous.parse(&["--bat=1".to_owned()]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "option '--bat' could be --batch-size or --batch-wait"
        );
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_input_is_parsed_or_rejected(
            args in proptest::collection::vec("(-{0,2})([a-z=_é-]{0,6}|batch-size|m)", 0..6),
        ) {
            if let Ok(parsed) = table().parse(&args) {
                for arg in parsed {
                    if let Arg::Word(word) = arg {
                        proptest::prop_assert!(args.contains(&word));
                    }
                }
            }
        }
    }

    #[test]
    fn nearest_name_uses_edit_distance() {
        assert_eq!(
            nearest("kilall", ["kill", "killall", "list"]),
            Some("killall")
        );
        assert_eq!(nearest("xyzzy", ["kill", "list"]), None);
    }
}
