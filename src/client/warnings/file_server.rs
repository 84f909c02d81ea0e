//! Warns if a public job serves its whole working directory, and the directory also holds secrets, data or logs.

use super::Job;
use aurora_model::workdir;

/// File servers that serve the working directory, including hidden files, with their options for another directory.
const FILE_SERVERS: [(&str, &[&str]); 4] = [
    ("-m http.server", &["-d", "--directory"]),
    ("busybox httpd", &["-h"]),
    ("caddy file-server", &["-r", "--root"]),
    ("php -S", &["-t", "--docroot"]),
];

pub(super) fn serves_private_files(job: &Job<'_>) -> Option<String> {
    let is_public = job.runtime.expose.iter().any(|exposed| exposed.is_public);
    if !is_public && job.runtime.domains.is_empty() {
        return None;
    }
    let contents = private_contents(job)?;
    let command = job.shell_command()?;
    let (server, options) = FILE_SERVERS.into_iter().find(|it| command.contains(it.0))?;
    let (before, after) = command.split_once(server)?;
    let mut arguments = after.split([' ', '=']);
    // PHP's router script decides what is served.
    let is_safe = |it: &str| options.contains(&it) || it.ends_with(".php");
    if before.contains("cd ") || arguments.any(is_safe) {
        return None;
    }
    Some(format!(
        "serves its whole working directory to the public, with {contents}. Move the site \
         into a directory such as public, and add '{} public' to the server's options.",
        options[0]
    ))
}

/// Names what the working directory has beside the release.
fn private_contents(job: &Job<'_>) -> Option<&'static str> {
    let runtime = &job.runtime;
    if !runtime.has_clean_workdir {
        return Some("any secret files, data and logs");
    }
    if runtime
        .secret_files
        .iter()
        .any(|file| !file.path.starts_with('/') && workdir::below_home(&file.path).is_none())
    {
        return Some("its secret files");
    }
    let has_data = runtime.data.iter().any(|data| data.link.is_some());
    has_data.then_some("its data")
}

#[cfg(test)]
mod tests {
    use crate::warnings::tests::warns;
    use serde_json::json;

    const NAME: &str = "served-directory";

    #[test]
    fn public_server_needs_a_directory_of_its_own() {
        for (command, is_exposed) in [
            ("python3 -m http.server $PORT", true),
            ("exec php -S 0.0.0.0:$PORT", true),
            ("python3 -m http.server -d public $PORT", false),
            ("python3 -m http.server --directory=public $PORT", false),
            ("cd public && python3 -m http.server $PORT", false),
            ("php -S 0.0.0.0:$PORT index.php", false),
            ("gunicorn app:app", false),
        ] {
            let port = json!({"name": "http", "port": 80, "public": true});
            let with_port = json!({"command": command, "clean_workdir": false, "expose": port});
            let with_domain =
                json!({"command": command, "clean_workdir": false, "domain": "example.com"});
            assert_eq!(warns(NAME, &with_domain), is_exposed, "{command}");
            assert_eq!(warns(NAME, &with_port), is_exposed, "{command}");
            assert!(!warns(
                NAME,
                &json!({"command": command, "clean_workdir": false, "expose": 80})
            ));
        }
    }

    #[test]
    fn clean_working_directory_is_reported_only_with_secrets_or_data() {
        for (field, value, is_exposed) in [
            ("files", json!([{"path": "."}]), false),
            ("data", json!([{"name": "db"}]), false),
            ("data", json!([{"name": "db", "path": "shop.db"}]), true),
            ("files", json!([{"name": "key", "file": "key.pem"}]), true),
            (
                "env",
                json!({"KEY": {"name": "key", "file": "key.pem"}}),
                true,
            ),
        ] {
            let job = json!({"command": "php -S :$PORT", "domain": "example.com", "clean_workdir": true, field: value});
            assert_eq!(warns(NAME, &job), is_exposed, "{job}");
        }
    }
}
