//! Mistakes with variables and shell notation in `command` and `env`.

use super::Job;

/// Warns if a string `command` uses an unset `$PORT`, or seems to listen on the port that the forwarder holds.
pub(super) fn wrong_port(job: &Job<'_>) -> Option<String> {
    let command = job.shell_command()?;
    if reads_unset_variable(job, command, "port") {
        return Some("uses $port, which is empty. Write $PORT, in uppercase.".to_owned());
    }
    if reads_unset_variable(job, command, "PORT") {
        let message = "uses $PORT, which aurora sets only with expose. Without it, a server may open its default port \
                       to the network. Add expose=8000, or another port.";
        return Some(message.to_owned());
    }
    let exposed = job.runtime.expose.first()?;
    let port = exposed.port.to_string();
    let mut numbers = command.split(|character: char| !character.is_ascii_digit());
    let is_fixed = numbers.any(|number| number == port);
    let is_assigned = command.contains("PORT") || command.contains("thermos.ports[");
    if !is_fixed || is_assigned || exposed.target.is_some() {
        return None;
    }
    Some(format!(
        "becomes ready only if it listens on $PORT, to which port {port} is forwarded. Replace {port} with $PORT in \
         its command."
    ))
}

/// Whether a command expands a variable that neither it nor its job sets. An image may set any variable.
fn reads_unset_variable(job: &Job<'_>, command: &str, variable: &str) -> bool {
    if job.runs_as_built() || job.variables().contains(&variable) {
        return false;
    }
    let is_separator =
        |character: char| !character.is_alphanumeric() && !"$_{}-".contains(character);
    let words = Vec::from_iter(command.split(is_separator));
    let uses = [format!("${variable}"), format!("${{{variable}}}")];
    uses.iter().any(|word| words.contains(&word.as_str())) && !words.contains(&variable)
}

/// Whether text has `$NAME` or `${NAME}` at the start of a word. The `$` inside a password or hash is not one.
fn has_variable(text: &str) -> bool {
    let words = text.split([' ', ':', '/', '@', '=']);
    let mut names = words.filter_map(|word| word.strip_prefix("${").or(word.strip_prefix('$')));
    names.any(|name| name.starts_with(|first: char| first.is_ascii_uppercase()))
}

pub(super) fn literal_variables(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    if !job.source.warns_about_mistakes {
        return messages;
    }
    for (name, value) in &job.runtime.env {
        if !has_variable(value) {
            continue;
        }
        // `export` needs a string command, so do not suggest it where that would replace the image's entrypoint.
        let export = if job.runs_as_built() && !job.source.has_string_command {
            String::new()
        } else {
            format!(" To expand it, start the command with 'export {name}=...;'.")
        };
        messages.push(format!(
            "gets the $ in env['{name}'] literally.{export} For a value from your shell, write os.environ['NAME'], \
             and for a secret, Secret('NAME')."
        ));
    }
    messages
}

/// Whether a variable that gets a warning in the `new` job has another value in the `old` one.
pub(super) fn literal_variables_differ(old: &Job<'_>, new: &Job<'_>) -> bool {
    let mut variables = new.runtime.env.iter();
    variables.any(|(name, value)| has_variable(value) && old.runtime.env.get(name) != Some(value))
}

pub(super) fn list_without_shell(job: &Job<'_>) -> Option<String> {
    let process = job.runtime.image_process.as_ref()?;
    let arguments = &process.command;
    if process.entrypoint.is_some() || arguments.iter().any(|argument| argument.ends_with("sh")) {
        return None;
    }
    let is_line = matches!(&arguments[..], [only] if only.contains(' '));
    let needs_shell = is_line || arguments.iter().any(|argument| has_variable(argument));
    let message = "has a list as its command, which no shell splits or expands. Make each argument an item of the \
                   list, or write one string, which a shell runs instead of the image's entrypoint.";
    needs_shell.then(|| message.to_owned())
}

/// `env=['A=1', 'B=2']` is read as the name 'A=1' with the value 'B=2', which the scheduler then rejects.
pub(super) fn assignment_as_name(job: &Job<'_>) -> Option<String> {
    let has_assignment = job.variables().iter().any(|name| name.contains('='));
    has_assignment.then(|| "has '=' in a variable's name. Write env={'NAME': 'value'}.".to_owned())
}
