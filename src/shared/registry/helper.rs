//! Docker's credential helper protocol: `docker-credential-NAME get`.

use crate::Credentials;
use crate::credentials::CredentialError;
use crate::timeouts;
use crate::transport::printable;
use serde_json::Value;
use std::io::{self, Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};

const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The output of a helper that has no credentials for the server.
const NOT_FOUND: &str = "credentials not found";
/// The user name that marks the secret as an identity token.
const TOKEN_USER: &str = "<token>";

/// Looks up the credentials for `server` with the helper of this name in `PATH`.
pub(crate) fn get(name: &str, server: &str) -> Result<Option<Credentials>, CredentialError> {
    let program = format!("docker-credential-{name}");
    let result = if name.contains('/') {
        Err(io::Error::other("its name contains a slash"))
    } else {
        run(&mut Command::new(&program), server)
    };
    result.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => CredentialError::HelperMissing(printable(&program)),
        _ => CredentialError::HelperFailed(printable(&program), error),
    })
}

fn run(command: &mut Command, server: &str) -> io::Result<Option<Credentials>> {
    let command = command.arg("get").stdin(Stdio::piped());
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some(mut input) = child.stdin.take() {
        // A helper need not read its input.
        drop(input.write_all(server.as_bytes()));
    }
    let (output, errors) = (collect(child.stdout.take()), collect(child.stderr.take()));
    let limit = timeouts::CREDENTIAL_HELPER;
    let output = output.recv_timeout(limit);
    let errors = errors
        .recv_timeout(timeouts::CREDENTIAL_HELPER_STDERR)
        .unwrap_or_default();
    // Only the output matters, so do not wait for a helper that lingers.
    drop(child.kill());
    drop(child.wait());
    let output = output.map_err(|_| io::Error::other(format!("timed out after {limit:?}")))?;
    let Ok(json) = serde_json::from_str::<Value>(&output) else {
        if output.contains(NOT_FOUND) || errors.contains(NOT_FOUND) {
            return Ok(None);
        }
        // Malformed JSON may still contain the secret.
        let output = if output.contains('{') {
            "invalid JSON"
        } else {
            &output
        };
        return Err(io::Error::other(printable(&format!("{output} {errors}"))));
    };
    let field = |name: &str| json[name].as_str().unwrap_or_default().to_owned();
    Ok(match (field("Username"), field("Secret")) {
        (_, secret) if secret.is_empty() => None,
        (user, secret) if user == TOKEN_USER => Some(Credentials::IdentityToken(secret)),
        (user, password) => Some(Credentials::Password { user, password }),
    })
}

/// Reads a pipe on another thread, so that the caller can time out.
fn collect(pipe: Option<impl Read + Send + 'static>) -> Receiver<String> {
    let (sender, receiver) = sync_channel(1);
    let read = move || {
        let text = pipe.map(|it| io::read_to_string(it.take(OUTPUT_BYTES_MAX)));
        drop(sender.send(text.and_then(Result::ok).unwrap_or_default()));
    };
    drop(
        std::thread::Builder::new()
            .name("credentials".into())
            .spawn(read),
    );
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helper_output_parses_to_credentials_or_error() {
        let run = |script: &str| match run(Command::new("sh").args(["-c", script]), "r.example") {
            Ok(credentials) => credentials.map(|it| it.to_string()).unwrap_or_default(),
            Err(error) => format!("error: {error}"),
        };
        for (script, expected) in [
            (
                r#"printf '{"Username":"%s %s","Secret":"s"}' $0 "$(cat)""#,
                "the password of 'get r.example'",
            ),
            (
                r#"echo '{"Username":"<token>","Secret":"s"}'"#,
                "the identity token",
            ),
            ("echo credentials not found in native keychain; exit 1", ""),
            ("echo locked >&2; exit 1", "error: locked"),
            (r#"echo '{"Secret":"s"'"#, "error: invalid JSON"),
        ] {
            assert_eq!(run(script), expected);
        }
        assert!(get("absent", "r").is_err_and(|it| it.to_string().contains("not in PATH")));
    }
}
