//! One of three schedulers runs out of disk space. It logs the cause and exits with a distinct status while the others
//! continue, and it rejoins once space is available.

use super::chaos::call_with_retries;
use super::failover::{Ensemble, start_steady_job};
use aurora_harness::job::create;
use aurora_harness::world::wait;
use aurora_testkit::require_root;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

/// Exit status of a scheduler whose log has failed.
const LOG_POISONED: i32 = 70;

/// A file system of a few megabytes. Unmounted when dropped.
struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts the file system at `path` and copies the existing files into it.
    fn over(path: &Path) -> Self {
        let aside = path.with_extension("aside");
        fs::rename(path, &aside).unwrap();
        fs::create_dir(path).unwrap();
        mount(
            Some("tmpfs"),
            path,
            Some("tmpfs"),
            MsFlags::empty(),
            Some("size=12m"),
        )
        .unwrap();
        let small = Self(path.to_path_buf());
        let copied = std::process::Command::new("cp")
            .args(["-a", "--sparse=always"])
            .arg(aside.join("."))
            .arg(path)
            .status();
        assert!(copied.unwrap().success());
        small
    }

    /// Fills the file system and returns the path of the filler file.
    fn fill(&self) -> PathBuf {
        let path = self.0.join("lost+found");
        fs::create_dir_all(&path).unwrap();
        let path = path.join("filler");
        let mut file = File::create(&path).unwrap();
        while file.write_all(&[1; 4096]).is_ok() {}
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // If it is busy, it is unmounted later.
        umount2(&self.0, MntFlags::MNT_DETACH).ok();
    }
}

#[test]
fn full_disk_stops_only_affected_scheduler() {
    if !require_root() {
        return;
    }
    let mut ensemble = Ensemble::new("full-disk");
    let record_file = ensemble.world.path("judge");
    let small = SmallDisk::over(&ensemble.disk(2));
    ensemble.start_all();
    ensemble.wait_for_leader();
    wait("all replicas to vote", || ensemble.all_vote());
    // A leader would reject the jobs that use up its reserve.
    if ensemble.wait_for_leader() == 2 {
        ensemble.kill(2);
        ensemble.wait_for_leader();
        ensemble.start(2);
        wait("all replicas to vote", || ensemble.all_vote());
    }
    start_steady_job(&ensemble, &record_file);
    let filler = small.fill();
    let mut count = 0;
    wait("the full disk to be detected", || {
        count += 1;
        let name = format!("full{count}");
        call_with_retries(&ensemble.world, &create(&name, 1, true, "true"), &name);
        let child = ensemble.members[2].child.as_mut().unwrap();
        child.try_wait().unwrap().is_some()
    });
    assert_eq!(ensemble.join(2), LOG_POISONED);
    let log = fs::read_to_string(ensemble.world.path("scheduler2.log")).unwrap();
    assert!(log.contains("the replicated log has failed"), "{log}");
    // The other members still accept changes.
    ensemble.wait_for_leader();
    for number in 0..5 {
        let name = format!("without{number}");
        call_with_retries(&ensemble.world, &create(&name, 1, true, "true"), &name);
    }
    fs::remove_file(filler).unwrap();
    ensemble.start(2);
    wait("all replicas to vote again", || ensemble.all_vote());
    // It votes again, so the quorum survives the loss of another member.
    let leader = ensemble.wait_for_leader();
    let other = (0..3).find(|at| *at != leader && *at != 2);
    ensemble.kill(other.unwrap_or((leader + 1) % 3));
    let name = "with-it-again";
    call_with_retries(&ensemble.world, &create(name, 1, true, "true"), name);
    ensemble.kill(2);
}
