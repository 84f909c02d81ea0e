//! Describes the effects of an update that every plan points out, in the client and on the page.

use aurora_base::advice::shell_word;
use aurora_model::{DataDirectory, JobKey, RuntimeConfig};
use std::collections::BTreeSet;

/// The environment variables that database images store at their first start, and ignore afterwards.
const INITIAL_PASSWORDS: [&str; 7] = [
    "MARIADB_PASSWORD",
    "MARIADB_ROOT_PASSWORD",
    "MONGO_INITDB_ROOT_PASSWORD",
    "MYSQL_PASSWORD",
    "MYSQL_ROOT_PASSWORD",
    "POSTGRES_PASSWORD",
    "RABBITMQ_DEFAULT_PASS",
];

/// Describes each change of a job's domains, public ports, data, stored passwords and isolation.
pub fn major_changes(job: &JobKey, old: &RuntimeConfig, new: &RuntimeConfig) -> Vec<String> {
    [
        public_changes(old, new),
        data_changes(job, old, new),
        describe_deleted_paths(old, new),
        password_changes(old, new),
        isolation_changes(old, new),
    ]
    .concat()
}

/// Describes changes of domains and public ports, which also matter for a job that is created or removed.
pub fn public_changes(old: &RuntimeConfig, new: &RuntimeConfig) -> Vec<String> {
    let mut lines = Vec::new();
    for domain in old.domains.difference(&new.domains) {
        lines.push(format!("the job no longer serves https://{domain}"));
    }
    for domain in new.domains.difference(&old.domains) {
        lines.push(format!("the job becomes public at https://{domain}"));
    }
    let old_ports = public_ports(old);
    let new_ports = public_ports(new);
    for port in old_ports.difference(&new_ports) {
        lines.push(format!("port {port} is no longer public"));
    }
    for port in new_ports.difference(&old_ports) {
        lines.push(format!(
            "port {port} becomes public, on all addresses of every host"
        ));
    }
    lines
}

fn public_ports(runtime: &RuntimeConfig) -> BTreeSet<u16> {
    let public = runtime.expose.iter().filter(|it| it.is_public);
    public.map(|it| it.port).collect()
}

/// Describes a data directory that its job no longer declares.
pub fn describe_detached_data(name: &str) -> String {
    format!(
        "data '{name}' stays behind, and the job no longer has it. Files outside a Data directory are lost when a task \
         is replaced"
    )
}

/// Describes a data directory that the job used to have, and that now starts empty.
pub fn describe_vanished_data(name: &str) -> String {
    format!("data '{name}' no longer exists, and starts empty")
}

/// Describes a change of a directory's path. The link to a single file leads to the same name in the directory.
fn describe_path_change(
    job: &JobKey,
    old: &DataDirectory,
    new: &DataDirectory,
    runtime: &RuntimeConfig,
) -> String {
    let name = &new.name;
    if new.is_workdir() {
        return format!(
            "data '{name}' was not created as a working directory, so the job cannot start unless that is empty. Give \
             the Data a new name, and copy the files"
        );
    }
    if old.is_workdir() {
        return format!(
            "data '{name}' is no longer the working directory. The job finds those files in its directory 'app'"
        );
    }
    let (old_file, new_file) = match (old.file_name(), new.file_name()) {
        (Some(old_file), Some(new_file)) if old_file != new_file => (old_file, new_file),
        (None, Some(file)) => {
            return format!(
                "the job now uses only the file {file} of data '{name}', and starts empty if there is none"
            );
        }
        _ => return format!("the job finds data '{name}' at another path"),
    };
    // The new version may have run already, so the script renames its files instead of overwriting them.
    let script = format!(
        "cd {{{{data[{name}]}}}} && ls -- \"$1\" && for s in \"\" -wal -shm -journal; do \
         [ ! -e \"$2$s\" ] || mv -- \"$2$s\" \"replaced-$2$s\"; [ ! -e \"$1$s\" ] || mv -- \"$1$s\" \"$2$s\"; done"
    );
    let effect = if runtime.has_clean_workdir {
        format!("has no file {new_file}, so the job fails (with SQLite) or starts empty")
    } else {
        format!("starts empty as {new_file}")
    };
    format!(
        "data '{name}' {effect}, unless you rename its file {old_file}. To do that, run \
         `aurora stop {job}`, and stop any job that shares the data. Then run \
         `aurora run {job} -- sh -c '{script}' sh {} {}`, and deploy or revert as planned",
        shell_word(old_file),
        shell_word(new_file)
    )
}

fn data_changes(job: &JobKey, old: &RuntimeConfig, new: &RuntimeConfig) -> Vec<String> {
    let mut lines = Vec::new();
    for directory in &old.data {
        let name = &directory.name;
        let kept = new
            .data
            .iter()
            .find(|it| it.name == *name && it.of == directory.of);
        lines.push(match (kept, &directory.of) {
            (Some(kept), _) if kept == directory => continue,
            (Some(kept), _) => describe_path_change(job, directory, kept, new),
            (None, Some(owner)) => format!("the job no longer shares data '{name}' of {owner}"),
            (None, None) => describe_detached_data(name),
        });
    }
    for directory in &new.data {
        let name = &directory.name;
        if !old
            .data
            .iter()
            .any(|it| it.name == *name && it.of == directory.of)
        {
            let owner = directory.of.as_ref().map(|it| format!(" of {it}"));
            lines.push(format!(
                "the job gets data '{name}'{}",
                owner.unwrap_or_default()
            ));
        }
    }
    lines
}

/// Describes the paths that will now be deleted from a kept working directory. For other jobs, `disposable` deletes
/// nothing.
fn describe_deleted_paths(old: &RuntimeConfig, new: &RuntimeConfig) -> Vec<String> {
    let Some(data) = new.kept_workdir().filter(|it| it.of.is_none()) else {
        return Vec::new();
    };
    let mut lines = Vec::new();
    for path in new.disposable.iter().filter(|it| !it.starts_with('/')) {
        if old.kept_workdir().is_none() || !old.disposable.contains(path) {
            lines.push(format!(
                "this and every later start deletes {path} from data '{}', because it is disposable",
                data.name
            ));
        }
    }
    lines
}

fn password_changes(old: &RuntimeConfig, new: &RuntimeConfig) -> Vec<String> {
    if new.image_process.is_none() || old.data.is_empty() {
        return Vec::new();
    }
    let is_changed = |name: &&str| match (old.secrets.get(*name), new.secrets.get(*name)) {
        (Some(before), Some(after)) => before != after,
        _ => false,
    };
    let describe = |name| {
        format!(
            "{name} changes, but a database's image reads it only while its data is empty. Unless you have changed \
             the password in the database too, its clients are locked out; see secrets.md in the manual"
        )
    };
    INITIAL_PASSWORDS
        .into_iter()
        .filter(is_changed)
        .map(describe)
        .collect()
}

fn isolation_changes(old: &RuntimeConfig, new: &RuntimeConfig) -> Vec<String> {
    let sees_host = |it: &RuntimeConfig| !it.is_isolated() && it.image_process.is_none();
    let mut lines = Vec::new();
    let mut add = |is_changed: bool, text: &str| lines.extend(is_changed.then(|| text.to_owned()));
    add(
        sees_host(old) && new.is_isolated(),
        "the job becomes isolated: it no longer sees its home, /srv, /var or the host's /tmp. List the directories \
         that it needs in paths=[...], or set isolate=False",
    );
    add(
        sees_host(old) && new.image_process.is_some(),
        "the job moves into an image, and no longer sees the host's files",
    );
    add(
        !sees_host(old) && sees_host(new),
        "the job is no longer isolated: it can read and change all files of its user",
    );
    add(
        old.has_private_network() && !new.has_private_network(),
        "the job leaves its private network, and shares that of its host",
    );
    add(
        !old.has_private_network() && new.has_private_network(),
        "the job gets a private network, in which only its exposed ports are reachable",
    );
    if let (Some(before), Some(after)) = (&old.isolation, &new.isolation) {
        for path in &before.paths {
            add(
                !after.shows(path.as_ref()),
                &format!("the job no longer sees {path}"),
            );
        }
        for path in &after.paths {
            add(
                !before.shows(path.as_ref()),
                &format!("the job gets access to {path}"),
            );
        }
    }
    lines
}
