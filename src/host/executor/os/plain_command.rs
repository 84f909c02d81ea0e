//! Runs a command line without bash if bash would only look up one program and replace itself with it.

use nix::unistd::execve;
use std::collections::BTreeMap;
use std::ffi::CString;
use std::path::Path;

/// The keywords and builtins of bash that are plain words. Some also exist as programs, which behave differently.
const BUILTINS: &str = ". : alias bg bind break builtin caller case cd command compgen complete compopt continue \
    coproc declare dirs disown do done echo elif else enable esac eval exec exit export false fc fg fi for function \
    getopts hash help history if in jobs kill let local logout mapfile popd printf pushd pwd read readarray readonly \
    return select set shift shopt source suspend test then time times trap true type typeset ulimit umask unalias \
    unset until wait while";
/// Prefixes of the variables that bash acts on, changes or removes.
const SHELL_VARIABLES: &str = "_ BASH COLUMNS COMP_ DIRSTACK EPOCH EUID EXECIGNORE FUNCNAME GROUPS HISTCMD IFS LINE \
    OLDPWD OPT PIPESTATUS POSIX PPID PS1 PS2 PS4 PWD RANDOM SECONDS SHELLOPTS SHLVL SRANDOM SSH UID";

/// A command that needs no shell.
#[derive(Debug, PartialEq)]
pub(super) struct PlainCommand {
    words: Vec<String>,
    environment: BTreeMap<String, String>,
    has_exec: bool,
}

fn is_plain(text: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"+,-./:=@_".contains(&it);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Returns the program that a command line starts with, if the command cannot succeed without that program.
pub fn first_program(cmdline: &str) -> Option<&str> {
    let command = cmdline.strip_prefix("exec ").unwrap_or(cmdline);
    let program = command.split(' ').next()?;
    let needs_shell = !is_plain(program)
        || program.starts_with('-')
        || program.contains('=')
        || BUILTINS.split_whitespace().any(|it| it == program);
    let has_further_commands = command.contains([';', '|', '\n']) || command.contains(" & ");
    (!needs_shell && !has_further_commands).then_some(program)
}

impl PlainCommand {
    /// Accepts plain words, in which `$PORT` may be the end of an argument, and which `exec` may precede.
    pub(super) fn parse(cmdline: &str, environment: &[(String, String)]) -> Option<Self> {
        let environment = BTreeMap::from_iter(environment.iter().cloned());
        let is_special = |name: &String| {
            let mut prefixes = SHELL_VARIABLES.split_whitespace();
            prefixes.any(|it| name.starts_with(it))
        };
        let command = cmdline.strip_prefix("exec ");
        let expand = |word: &str| {
            let word = match word.strip_suffix("$PORT") {
                Some(start) => start.to_owned() + environment.get("PORT")?,
                None => word.to_owned(),
            };
            is_plain(&word).then_some(word)
        };
        let words = command.unwrap_or(cmdline).split(' ');
        let words: Vec<String> = words.map(expand).collect::<Option<_>>()?;
        let needs_shell = first_program(cmdline).is_none() || environment.keys().any(is_special);
        (!needs_shell).then_some(Self {
            words,
            environment,
            has_exec: command.is_some(),
        })
    }

    /// Replaces this process with the program. Returns on any failure, which the shell then handles in its own way.
    pub(super) fn exec(&self) -> Option<()> {
        let program = &self.words[0];
        let path = if program.contains('/') {
            // Leave `exec ./program` to the shell, whose `exec` makes the path absolute.
            (program.starts_with('/') || !self.has_exec).then(|| program.clone())?
        } else {
            let directories = self.environment.get("PATH")?.split(':');
            let is_normal = |it: &&str| it.starts_with('/') && !it.ends_with('/');
            let mut paths = directories
                .take_while(is_normal)
                .map(|it| format!("{it}/{program}"));
            paths.find(|it| Path::new(it).exists())?
        };
        let directory = std::env::current_dir().ok()?;
        let mut variables =
            Vec::from_iter(self.environment.iter().map(|(a, b)| format!("{a}={b}")));
        variables.extend([format!("PWD={}", directory.to_str()?), "SHLVL=0".to_owned()]);
        variables.extend((!self.has_exec).then(|| format!("_={path}")));
        let (words, variables) = (c_strings(&self.words)?, c_strings(&variables)?);
        execve(&CString::new(path).ok()?, &words, &variables)
            .ok()
            .map(drop)
    }
}

fn c_strings(texts: &[String]) -> Option<Vec<CString>> {
    texts
        .iter()
        .map(|it| CString::new(it.as_str()).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anything_that_bash_would_interpret_goes_to_bash() {
        let parse = |cmdline, name: &str, value: &str| {
            let parsed = PlainCommand::parse(cmdline, &[(name.to_owned(), value.to_owned())]);
            parsed.map(|it| it.words.join("|"))
        };
        let words = parse("exec a -b=c :$PORT", "PORT", "80");
        assert_eq!(words.as_deref(), Some("a|-b=c|:80"));
        for cmdline in
            "|a *|a ~|a 'b'|a;b|a\nb|a #|a $PORTS|a $B|A=b c|echo a|time a|exec -a b c|%1"
                .split('|')
        {
            assert_eq!(parse(cmdline, "PORT", "80"), None, "{cmdline}");
        }
        assert_eq!(parse("a $PORT", "PORT", "1 2"), None);
        assert_eq!(parse("a $PORT", "OTHER", "1"), None);
        assert_eq!(parse("a", "BASH_ENV", "profile"), None);
    }
}
