//! Collects the password and the credentials of a repository.

use crate::context::Context;
use crate::exit::{CommandError, Outcome};
use crate::secret_input;
use aurora_base::config_file;
use aurora_restic::Repository;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::process::{Command, Stdio};

type Variables = BTreeMap<String, String>;

/// The prefixes of the variables that are taken from the environment.
const PREFIXES: [&str; 11] = [
    "AWS_",
    "AZURE_",
    "B2_",
    "GOOGLE_",
    "OS_",
    "RCLONE_",
    "RESTIC_PASSWORD",
    "RESTIC_REST_",
    "ST_",
    Repository::SSH_KEY,
    Repository::SSH_KNOWN_HOSTS,
];

/// Reads `env_file` or else the environment, and prompts for what is missing.
pub(super) fn read(
    ctx: &mut Context<'_>,
    address: &str,
    env_file: Option<&str>,
    is_setup: bool,
) -> Outcome<Repository> {
    secret_input::disable_core_dumps();
    let mut variables = match env_file {
        Some(path) => from_file(ctx, path)?,
        None => from_environment(),
    };
    // As for restic, an empty variable is an unset one.
    variables.retain(|_, value| !value.is_empty());
    variables.insert(Repository::ADDRESS.to_owned(), address.to_owned());
    let has_ssh = [Repository::SSH_KEY, Repository::SSH_KNOWN_HOSTS]
        .iter()
        .all(|it| variables.contains_key(*it));
    if is_setup && address.starts_with("sftp:") && !has_ssh {
        return Err(CommandError::parameter(
            "Schedulers cannot use your SSH files. In --env-file, set SSH_KEY to the text of a private key, and \
             SSH_KNOWN_HOSTS to the output of ssh-keyscan.",
        ));
    }
    let is_terminal = io::stdin().is_terminal();
    if is_terminal
        && address.starts_with("s3:")
        && !variables.keys().any(|it| it.starts_with("AWS_"))
    {
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
            variables.insert(name.to_owned(), secret_input::read(ctx, name)?.0);
        }
    }
    let given = take_password(&mut variables);
    let given = given
        .map_err(|error| CommandError::parameter(format!("Cannot read the password: {error}")))?;
    let password = given.map_or_else(|| prompt(ctx, is_setup && is_terminal), Ok)?;
    variables.insert(Repository::PASSWORD.to_owned(), password);
    Repository::new(variables).map_err(|error| CommandError::parameter(error.detail))
}

fn from_environment() -> Variables {
    let all = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    all.filter(|(name, _)| PREFIXES.iter().any(|it| name.starts_with(it)))
        .collect()
}

fn from_file(ctx: &mut Context<'_>, path: &str) -> Outcome<Variables> {
    let file = secret_input::read_text(path)
        .and_then(|it| aurora_env_file::parse_repository(&it).map_err(|it| it.to_string()))
        .map_err(|error| CommandError::parameter(format!("{path}: {error}")))?;
    for warning in &file.warnings {
        ctx.warn(&format!("{path}: {warning}"));
    }
    Ok(file
        .variables
        .iter()
        .map(|it| (it.name.clone(), it.value.0.clone()))
        .collect())
}

/// Resolves the password as restic does, because a file or a command would not work on the other schedulers.
fn take_password(variables: &mut Variables) -> io::Result<Option<String>> {
    let text =
        match ["RESTIC_PASSWORD_COMMAND", "RESTIC_PASSWORD_FILE"].map(|it| variables.remove(it)) {
            [Some(command), _] => {
                let output = Command::new("sh")
                    .args(["-c", &command])
                    .stderr(Stdio::inherit())
                    .output()?;
                if !output.status.success() {
                    return Err(io::Error::other("RESTIC_PASSWORD_COMMAND failed"));
                }
                String::from_utf8(output.stdout).map_err(io::Error::other)?
            }
            [None, Some(file)] => config_file::read(file.as_ref())?,
            [None, None] => return Ok(variables.remove(Repository::PASSWORD)),
        };
    Ok(Some(text.trim().to_owned()))
}

fn prompt(ctx: &mut Context<'_>, must_repeat: bool) -> Outcome<String> {
    let password = secret_input::read(ctx, Repository::PASSWORD);
    let password = password
        .map_err(|it| CommandError::new(it.exit, format!("RESTIC_PASSWORD: {}", it.message)))?;
    // Ask twice for a new password, because a typo would otherwise show only during a restore.
    if must_repeat && secret_input::read(ctx, "RESTIC_PASSWORD, again")? != password {
        return Err(CommandError::parameter(
            "The passwords differ; nothing was changed.",
        ));
    }
    Ok(password.0)
}
