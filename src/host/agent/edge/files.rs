//! The files from which Caddy reads its configuration.

use super::Sites;
use crate::settings::EdgeSettings;
use aurora_base::missing::MissingOk;
use aurora_base::sha256::Sha256;
use aurora_model::{Volume, VolumeMode, edge};
use aurora_protocol::order::Order;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Path, PathBuf};

const TOP: &str = "edge";
const CONFIG: &str = "edge/config";
const STORAGE: &str = "edge/storage";
const CADDYFILE: &str = "Caddyfile";

/// Contents by path, relative to the configuration directory.
type Files = BTreeMap<PathBuf, String>;

/// Creates the directories of an edge task, and adds their mounts. Blocks.
pub(crate) fn add_mounts(work_dir: &Path, order: &mut Order) -> io::Result<()> {
    create_config(work_dir)?;
    create_directory(&work_dir.join(STORAGE), 0o700)?;
    let user = &order.identity;
    lchown(
        work_dir.join(STORAGE),
        user.is_switched.then_some(user.uid),
        None,
    )?;
    for (outside, inside, mode) in [
        (CONFIG, edge::CONFIG_DIRECTORY, VolumeMode::ReadOnly),
        (STORAGE, edge::STORAGE_DIRECTORY, VolumeMode::ReadWrite),
    ] {
        order.mounts.push(Volume {
            host_path: work_dir.join(outside).display().to_string(),
            container_path: inside.to_owned(),
            mode,
        });
    }
    Ok(())
}

fn create_config(work_dir: &Path) -> io::Result<()> {
    // This mode alone protects the private keys. The task reaches them through its mounts.
    create_directory(&work_dir.join(TOP), 0o700)?;
    create_directory(&work_dir.join(CONFIG), 0o755)
}

/// Also corrects the mode of an existing directory, since it protects keys.
fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Updates the configuration. Without `settings`, the last ones stay in effect. Blocks.
pub(super) fn write(
    work_dir: &Path,
    sites: &Sites,
    settings: Option<&EdgeSettings>,
) -> io::Result<()> {
    let config = work_dir.join(CONFIG);
    if sites.task.is_none() {
        return remove_others(&config, Path::new(""), &Files::new());
    }
    create_config(work_dir)?;
    let mut files = Files::new();
    for (name, port) in sites.ports.iter().filter(|(name, _)| edge::is_domain(name)) {
        files.insert(format!("names/{name}/{port}").into(), String::new());
    }
    for (position, ip) in (1..).zip(&sites.peers) {
        let address = SocketAddr::new(*ip, edge::HTTP_PORT);
        files.insert(
            format!("peers/{}/{address}", "p".repeat(position)).into(),
            String::new(),
        );
    }
    let caddyfile = settings.map(|it| caddyfile(it, &mut files));
    for (path, content) in &files {
        put(&config, path, content)?;
    }
    // ORDER: Caddy starts or reloads when this file is written, and then needs the others.
    if let Some(caddyfile) = caddyfile {
        put(&config, Path::new(CADDYFILE), &caddyfile)?;
        remove_others(&config, Path::new("tls"), &files)?;
    }
    remove_others(&config, Path::new("names"), &files)?;
    remove_others(&config, Path::new("peers"), &files)
}

/// Returns the Caddyfile, and adds the files that it names.
fn caddyfile(settings: &EdgeSettings, files: &mut Files) -> String {
    // Caddy reloads only if the configuration itself differs, so new content needs a new path.
    let path_for = |content: &str| format!("tls/{:.16}", Sha256::of(content).hex());
    // Use only HTTP challenges: unlike TLS ones, they can be passed on if they arrive at another edge host.
    let mut issuer = vec!["disable_tlsalpn_challenge".to_owned()];
    issuer.extend(settings.acme_server.iter().map(|it| format!("dir {it}")));
    issuer.extend(settings.acme_email.iter().map(|it| format!("email {it}")));
    if let Some(authorities) = &settings.acme_ca {
        let path = path_for(authorities) + ".pem";
        issuer.push(format!("trusted_roots {}/{path}", edge::CONFIG_DIRECTORY));
        files.insert(path.into(), authorities.clone());
    }
    let mut supplied = String::new();
    if let Some(certificates) = &settings.certificates {
        let path = path_for(certificates);
        supplied = format!("load {}/{path}", edge::CONFIG_DIRECTORY);
        for (index, pair) in aurora_net::tls::split_key_pairs("", certificates)
            .unwrap_or_default()
            .into_iter()
            .enumerate()
        {
            files.insert(format!("{path}/{index}.pem").into(), pair);
        }
    }
    let lowercase =
        ('A'..='Z').map(|it| format!("request_header Host {it} {}\n", it.to_ascii_lowercase()));
    include_str!("Caddyfile")
        .replace("%LOWERCASE%", &String::from_iter(lowercase))
        .replace("%REMOVALS%", &super::headers::removal_directives())
        .replace("%DIRECTORY%", edge::CONFIG_DIRECTORY)
        .replace("%CERTIFICATES%", &supplied)
        .replace("%ISSUER%", &issuer.join("\n"))
}

/// Replaces a file atomically, unless it has this content.
fn put(config: &Path, path: &Path, content: &str) -> io::Result<()> {
    if fs::read(config.join(path)).is_ok_and(|it| it == content.as_bytes()) {
        return Ok(());
    }
    for parent in path.ancestors().skip(1) {
        create_directory(&config.join(parent), 0o755)?;
    }
    // DURABILITY: no sync is needed. A power failure ends the edge's task, and the next one gets new files.
    let temporary = config.join("new");
    fs::write(&temporary, content)?;
    fs::set_permissions(&temporary, Permissions::from_mode(0o644))?;
    fs::rename(temporary, config.join(path))
}

/// Removes what is below `directory` and does not belong to `files`.
fn remove_others(config: &Path, directory: &Path, files: &Files) -> io::Result<()> {
    for entry in fs::read_dir(config.join(directory))
        .missing_ok()?
        .into_iter()
        .flatten()
    {
        let entry = entry?;
        let path = directory.join(entry.file_name());
        let next = files.range(path.clone()..).next();
        let is_wanted = next.is_some_and(|(it, _)| it.starts_with(&path));
        match (entry.file_type()?.is_dir(), is_wanted) {
            (true, true) => remove_others(config, &path, files)?,
            (true, false) => fs::remove_dir_all(entry.path())?,
            (false, true) => {}
            (false, false) => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn names_and_peers_change_without_a_reload() {
        let work = tempfile::tempdir().unwrap();
        let (config, settings) = (work.path().join(CONFIG), EdgeSettings::default());
        let mut sites = Sites {
            task: Some(PathBuf::new()),
            ports: [("a.test".into(), 1), ("b.test".into(), 2)].into(),
            ..Sites::default()
        };
        write(work.path(), &sites, Some(&settings)).unwrap();
        let inode = || config.join(CADDYFILE).metadata().unwrap().ino();
        let before = inode();
        sites.ports = [("a.test".into(), 3), ("../x.test".into(), 4)].into();
        sites.peers = ["10.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap()].into();
        for settings in [None, Some(&settings)] {
            write(work.path(), &sites, settings).unwrap();
            assert_eq!(inode(), before);
        }
        for path in [
            "names/a.test/3",
            "peers/p/10.0.0.1:80",
            "peers/pp/[fd00::1]:80",
        ] {
            assert!(config.join(path).exists(), "{path}");
        }
        for path in ["names/a.test/1", "names/b.test", "x.test"] {
            assert!(!config.join(path).exists(), "{path}");
        }
        write(work.path(), &Sites::default(), None).unwrap();
        assert_eq!(fs::read_dir(config).unwrap().count(), 0);
    }
}
