//! Pastes every flag that a message or the manual recommends into the packages' configuration files.
//!
//! The flags are found in the sources, so a new remedy is covered without a change here.

use super::{
    AGENT_FLAGS, Flag, Kind, OBSERVER_FLAGS, QUICKSTART_FLAGS, SCHEDULER_FLAGS, Values, find,
};
use aurora_policy::validate::EnvironmentRule;
use aurora_testkit::{repository, temp_dir};
use regex_lite::Regex;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A daemon, with its configuration file and the variable for additional flags in each package family.
pub(super) struct Daemon {
    name: &'static str,
    table: &'static [Flag],
    deb: (&'static str, &'static str),
    rpm: (&'static str, &'static str),
}

pub(super) const SCHEDULER: Daemon = Daemon {
    name: "scheduler",
    table: SCHEDULER_FLAGS,
    deb: ("default/aurora-scheduler", "EXTRA_SCHEDULER_ARGS"),
    rpm: ("sysconfig/aurora-scheduler", "AURORA_FLAGS"),
};
pub(super) const AGENT: Daemon = Daemon {
    name: "agent",
    table: AGENT_FLAGS,
    deb: ("default/thermos", "EXTRA_THERMOS_OBSERVER_ARGS"),
    rpm: ("sysconfig/thermos-observer", "OBSERVER_ARGS"),
};

#[derive(Clone, Copy, Debug)]
enum Place {
    CommandLine,
    Deb,
    DropIn,
    Rpm,
}

const PLACES: [Place; 4] = [Place::CommandLine, Place::DropIn, Place::Deb, Place::Rpm];

impl Daemon {
    /// Returns the flags that the daemon runs with after `text` is pasted into `place`.
    fn paste(&self, place: Place, text: &str) -> Result<Values, String> {
        match place {
            Place::CommandLine => self.run(
                "bash",
                &format!(r"printf '%s\0' '' {text}"),
                temp_dir("remedy").path(),
            ),
            Place::Deb => self.start("deb", &format!("{}=\"{text}\"", self.deb.1), &[]),
            Place::DropIn => self.start("deb", "", &[("local.flags", text.as_bytes())]),
            Place::Rpm => self.start("rpm", &format!("{}+=({text})", self.rpm.1), &[]),
        }
    }

    /// Runs the startup script with `line` added to the packaged shell file. Its warnings count as errors.
    pub(super) fn start(
        &self,
        family: &str,
        line: &str,
        drop_ins: &[(&str, &[u8])],
    ) -> Result<Values, String> {
        let (shell, file) = match family {
            "deb" => ("sh", self.deb.0),
            _ => ("bash", self.rpm.0),
        };
        let (temp, packaging) = (temp_dir("remedy"), repository().join("packaging"));
        let read = |path: &str| fs::read_to_string(packaging.join(path)).unwrap();
        fs::write(temp.path().join("settings"), read(file) + line).unwrap();
        let directory = temp.path().join(format!("{}.d", self.name));
        fs::create_dir(&directory).unwrap();
        for (name, content) in drop_ins {
            fs::write(directory.join(name), content).unwrap();
        }
        let script = read(&format!("bin/aurora-{}-startup.{family}", self.name))
            .replace(&format!("/etc/{file}"), "settings")
            .replace("/etc/aurora/", "$PWD/")
            .replace("/usr/lib/aurora/", r#"sh "$PACKAGING"/bin/"#);
        self.run(shell, &script, temp.path())
    }

    fn run(&self, shell: &str, script: &str, directory: &Path) -> Result<Values, String> {
        let mut command = Command::new(shell);
        command.args(["-c", script]).current_dir(directory);
        command.env("PACKAGING", repository().join("packaging"));
        let output = command.env("AURORA_PRINT_FLAGS", "1").output().unwrap();
        if !output.status.success() || !output.stderr.is_empty() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        let stdout = String::from_utf8(output.stdout).unwrap();
        let args: Vec<_> = stdout.split_terminator('\0').map(str::to_owned).collect();
        Values::parse(self.table, &args[1..]).map_err(|error| error.to_string())
    }

    /// Checks that each place gives the flag the value that a reader sees.
    fn check(&self, name: &str, value: &str) -> Result<(), String> {
        if value.ends_with(['.', ',', ';', ':', ')']) {
            return Err("the punctuation after it would be copied too".to_owned());
        }
        for place in PLACES {
            let flags = self.paste(place, &format!("-{name}={value}"));
            let flags = flags.map_err(|error| format!("{place:?}: {error}"))?;
            let actual = flags.text(name).unwrap_or_default();
            if actual != value.trim_matches(['\'', '"']) {
                return Err(format!("{place:?}: the value becomes {actual}"));
            }
        }
        Ok(())
    }
}

fn files_below(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files_below(&path, files);
        } else {
            files.push(path);
        }
    }
}

/// Returns the string literals outside comments and tests, without line continuations.
fn literals(source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let token = r##"(?s)//[^\n]*|'\\?"'|r#".*?"#|"((?:[^"\\]|\\.)*)""##;
    let (token, continuation) = (Regex::new(token).unwrap(), Regex::new(r"\\\n\s*").unwrap());
    let found = token.captures_iter(code).filter_map(|it| it.get(1));
    let found = found.map(|it| continuation.replace_all(it.as_str(), ""));
    found.map(|it| it.replace(r"\n", "\n")).collect()
}

/// Returns the texts in which a file may recommend flags.
fn texts(path: &str, content: &str) -> Vec<String> {
    if path.ends_with(".rs") {
        // A flag and a colon at the start report the value that was given.
        let echo = Regex::new(r"^-\w+=\S*:( |$)").unwrap();
        let without_echo = |it: &String| echo.replace(it, "").into_owned();
        literals(content).iter().map(without_echo).collect()
    } else if path.ends_with(".md") {
        // Code blocks are complete commands or files, which the tests of the manual run.
        let prose: String = content.split("```").step_by(2).collect();
        vec![prose.replace('`', " ").replace(r"\|", "|")]
    } else {
        let printed = Regex::new(r#"(?s)<<-?'?END'?[^\n]*\n(.*?)\nEND|echo "([^"]*)""#).unwrap();
        let found = printed.captures_iter(content);
        let text =
            |it: regex_lite::Captures<'_>| Some(it.get(1).or(it.get(2))?.as_str().to_owned());
        found.filter_map(text).collect()
    }
}

/// Returns each text of the programs, the maintainer scripts and the manual, with its file.
fn all_texts() -> Vec<(String, String)> {
    let root = repository();
    let mut files = vec![root.join("README.md")];
    for directory in "src debian packaging/bin packaging/manual packaging/rpm".split(' ') {
        files_below(&root.join(directory), &mut files);
    }
    let mut all = Vec::new();
    for file in files {
        let path = file.strip_prefix(root).unwrap().to_str().unwrap();
        // The flag reference shows types in place of values. Its descriptions come from the sources.
        let is_skipped = path.contains("tests") || path.ends_with("flags.md");
        if let (false, Ok(content)) = (is_skipped, fs::read_to_string(&file)) {
            let texts = texts(path, &content).into_iter();
            all.extend(texts.map(|text| (path.to_owned(), text)));
        }
    }
    all
}

/// Replaces the placeholders in a value, such as `{count}` or `FILE`, and keeps what surrounds them.
fn fill_in(flag: &Flag, value: &str) -> String {
    let placeholder = Regex::new(r"\{[^}]*\}(secs)?|^[A-Z]+$|\.\.\.$").unwrap();
    let sample = match flag.kind {
        Kind::Bool => "true",
        Kind::Data => "7MB",
        Kind::Time => "7secs",
        Kind::Float | Kind::Int | Kind::Text => "7",
    };
    placeholder.replace_all(value, sample).into_owned()
}

#[test]
fn recommended_flags_work_wherever_they_are_pasted() {
    let assignment = Regex::new(r"(?:^|[\s(])-([a-z_]{2,})=(\S+)").unwrap();
    let mut remedies = BTreeMap::new();
    let mut wrong = Vec::new();
    for (file, text) in all_texts().into_iter().filter(|it| it.1.contains('=')) {
        for found in assignment.captures_iter(&text) {
            let (name, value) = (&found[1], &found[2]);
            let tables = [
                SCHEDULER_FLAGS,
                AGENT_FLAGS,
                OBSERVER_FLAGS,
                QUICKSTART_FLAGS,
            ];
            match tables.into_iter().find_map(|table| find(table, name)) {
                Some(flag) => {
                    drop(remedies.insert((flag.name, fill_in(flag, value)), file.clone()))
                }
                None if name.contains('_') => wrong.push(format!("{file}: -{name} does not exist")),
                None => {}
            }
        }
    }
    // The examples in the help, except those of JSON files.
    let example = Regex::new(r"such as ([^\s{]*[=:]\S*?)[;,]?(?: |$)").unwrap();
    for flag in SCHEDULER_FLAGS.iter().chain(AGENT_FLAGS) {
        if let Some(found) = example.captures(flag.help) {
            remedies.insert((flag.name, found[1].to_owned()), "the help".to_owned());
        }
    }
    assert!(remedies.len() > 30, "the search is broken: {remedies:?}");
    for ((name, value), file) in &remedies {
        for daemon in [SCHEDULER, AGENT] {
            if find(daemon.table, name).is_some()
                && let Err(error) = daemon.check(name, value)
            {
                wrong.push(format!("{file}: -{name}={value}: {error}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn flags_are_recommended_for_the_daemon_that_has_them() {
    let mention = r"\b(scheduler|agent)(?:'s|s'|s? with|s? needs?| another)\s+-([a-z_]{2,})";
    let mention = Regex::new(mention).unwrap();
    for (file, text) in all_texts().into_iter().filter(|it| it.1.contains(" -")) {
        for found in mention.captures_iter(&text) {
            let daemon = [SCHEDULER, AGENT]
                .into_iter()
                .find(|it| it.name == &found[1]);
            let flag = find(daemon.unwrap().table, &found[2]);
            assert!(flag.is_some(), "{file}: {}", &found[0]);
        }
    }
}

fn environments(flags: &Values) -> EnvironmentRule {
    EnvironmentRule::new(flags.text("allowed_job_environments").unwrap()).unwrap()
}

#[test]
fn successive_remedies_allow_every_environment() {
    let mut rule = EnvironmentRule::default();
    for environment in ["production", "qa-1.eu"] {
        let remedy = rule.check(environment).unwrap_err().remedy.unwrap();
        let (_, arguments) = remedy.split_once("aurora setting set ").unwrap();
        rule = environments(
            &SCHEDULER
                .paste(Place::CommandLine, &format!("-{arguments}"))
                .unwrap(),
        );
    }
    for environment in ["prod", "staging1", "production", "qa-1.eu"] {
        assert_eq!(rule.check(environment), Ok(()));
    }
    assert!(rule.check("other").is_err());
}

#[test]
fn recommended_settings_exist() {
    let command = Regex::new(r"aurora setting set ([a-z]+_[a-z_]+)").unwrap();
    let mut count = 0;
    for (file, text) in all_texts()
        .into_iter()
        .filter(|it| it.1.contains("setting set"))
    {
        for found in command.captures_iter(&text) {
            assert!(
                aurora_model::settings::NAMES.contains(&&found[1]),
                "{file}: {}",
                &found[0]
            );
            count += 1;
        }
    }
    assert!(count > 10, "the search is broken");
}

#[test]
fn pasted_remedies_of_release_0_5_0_work() {
    for value in [
        r"'^(prod|devel|test|staging\d*)$|production'",
        r"'^(prod|devel|test|staging\d*)$|production'.",
        r"''^(prod|devel|test|staging\d*)$|production'|devel'",
    ] {
        let flags = SCHEDULER.paste(Place::Deb, &format!("-allowed_job_environments={value}"));
        let rule = environments(&flags.unwrap());
        for environment in ["prod", "devel", "production"] {
            assert_eq!(rule.check(environment), Ok(()), "{value}");
        }
    }
}

#[test]
fn quotes_in_other_values_are_kept_and_reported() {
    let flags = AGENT.paste(Place::Deb, "-data_dir='/srv/data'").unwrap();
    assert_eq!(flags.text("data_dir"), Some("'/srv/data'"));
    assert!(flags.warnings()[0].contains("quotes around the value of -data_dir"));
}

#[test]
fn replaced_values_are_reported_and_stay_secret() {
    let pasted = "-zk_digest_credentials=a:old -zk_digest_credentials=a:new";
    for place in [Place::Deb, Place::Rpm] {
        let flags = SCHEDULER.paste(place, pasted).unwrap();
        let warnings = flags.warnings().join("\n");
        assert!(warnings.contains("has no effect"));
        assert!(!warnings.contains("a:old"), "{warnings}");
        assert_eq!(flags.secrets(), ["a:new", "a:old"]);
    }
}

#[test]
fn conflicting_access_control_fails_startup() {
    let error = SCHEDULER.paste(Place::Deb, "-protected_mode=true -protected_mode=false");
    assert!(error.unwrap_err().contains("more than once"));
}
