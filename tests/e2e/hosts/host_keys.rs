//! Host keys: a removed host is out, a clone is a new host, and the other hosts follow every rotation.

use super::commands::{Agent, agent_args, expect, list, wait_for};
use crate::ensemble::failover::Ensemble;
use aurora_harness::world::{AURORA, World, client_program, processes_below, role, text, wait};
use aurora_net::host_key::HostKey;
use aurora_net::keyring::{self, Renewal};
use aurora_net::keys::{self, KeyKind};
use aurora_net::noise::HandshakeError;
use aurora_net::{Protocol, frames, machine, rt};
use aurora_protocol::bundles::{self, BundleId, Request, Response};
use aurora_storage::Tables;
use aurora_storage::backup::Decoder;
use aurora_storage::secrets::SecretCipher;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Starts an agent with its own copy of the agent key.
fn start(world: &World, directory: &str, host: &str, port: u16) -> Agent {
    let key = world.path(&format!("{directory}.key"));
    if !key.exists() {
        fs::copy(world.path("agent.key"), &key).unwrap();
    }
    let mut args = agent_args(world, directory, port);
    args.retain(|it| !it.starts_with("-agent_key_file=") && !it.starts_with("-hostname="));
    args.push(format!("-agent_key_file={}", key.display()));
    args.push(format!("-hostname={host}"));
    Agent(world.spawn(Path::new(AURORA), directory, &args))
}

fn worker(world: &World, host: &str, port: u16) -> Agent {
    let agent = start(world, host, host, port);
    wait_for(world, host, "/agent/connected", &true.into());
    agent
}

fn read(world: &World, file: &str) -> String {
    fs::read_to_string(world.path(file)).unwrap_or_default()
}

fn wait_for_log(world: &World, name: &str, part: &str) {
    wait(part, || read(world, &format!("{name}.log")).contains(part));
}

fn accepts(world: &World, port: u16, protocol: Protocol, file: &str, kind: KeyKind) -> bool {
    let (key, address) = (
        keys::load(&world.path(file), kind).unwrap(),
        format!("127.0.0.1:{port}"),
    );
    rt::block_on(async {
        let stream = smol::net::TcpStream::connect(address).await.unwrap();
        match frames::dial(stream, protocol, &key, 64, Duration::from_secs(30)).await {
            Ok(_) => true,
            Err(frames::ConnectionError::Handshake(HandshakeError::WrongKey(_))) => false,
            Err(error) => panic!("{error}"),
        }
    })
}

fn set_secret(world: &World, name: &str) {
    set_secret_to(world, name, &format!("value of {name}"));
}

fn set_secret_to(world: &World, name: &str, value: &str) {
    fs::write(world.path("value"), value).unwrap();
    let output = Command::new(client_program())
        .args(["secret", "set", &format!("local/{}/prod/{name}", role())])
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .stdin(fs::File::open(world.path("value")).unwrap())
        .output();
    assert!(
        output.as_ref().unwrap().status.success(),
        "{}",
        text(&output.unwrap())
    );
}

/// Runs a service on `host` that only stays up if it gets the secret `before` and its upload.
fn run_on(world: &World, name: &str, host: &str) {
    fs::create_dir_all(world.path("upload")).unwrap();
    fs::write(world.path("upload/file"), name).unwrap();
    let job = format!(
        "jobs = [Service(cluster='local', role='{}', environment='prod', name='{name}', constraints={{'host': '{host}'}},
           env={{'V': Secret('before')}}, files=[Files('upload')], update_config=UpdateConfig(watch_secs=1),
           task=Task(processes=[Process(name='main', cmdline='test \"$V\" = \"value of before\" && exec sleep 1000')],
                     resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB)))]",
        role()
    );
    fs::write(world.path("job.aurora"), job).unwrap();
    expect(
        world,
        &format!("deploy --yes {}", world.path("job.aurora").display()),
        0,
        "",
    );
}

fn wait_for_doctor(world: &World, part: &str, is_shown: bool) {
    wait(part, || {
        text(&world.client(&["doctor"])).contains(part) == is_shown
    });
}

#[test]
fn removed_worker_is_out_and_the_others_renew_their_key() {
    let mut world = World::new("host-keys-worker");
    world.start_scheduler();
    world.wait_for_leader();
    let (world, port) = (&world, world.peer_port);
    let [up, down, gone] = ["up", "down", "gone"].map(|host| worker(world, host, port));
    set_secret(world, "before");
    run_on(world, "left", "gone");
    let (replica_key, gone_key) = (read(world, "replica.key"), read(world, "gone.key"));
    drop((down, gone));
    wait_for(world, "gone", "/health", &"dead".into());
    expect(world, "host remove gone", 0, "Its keys are revoked");
    assert_eq!(
        read(world, "replica.key"),
        replica_key,
        "operators keep a copy of it"
    );
    assert!(!accepts(
        world,
        port,
        Protocol::Agent,
        "gone.key",
        KeyKind::Agent
    ));

    // The host that is down misses two rotations, one of which replaces the key behind its ticket.
    let backup = world.path("old.backup").display().to_string();
    expect(world, &format!("backup save {backup}"), 0, "");
    expect(
        world,
        "host rotate-keys",
        0,
        "does not decrypt the secrets in new backups",
    );
    let _down = worker(world, "down", port);
    for host in ["up", "down"] {
        run_on(world, host, host);
        assert_eq!(
            read(world, &format!("{host}.key")),
            read(world, "agent.key")
        );
    }
    check_uploads(world);
    assert!(!processes_below(&world.path("gone")).is_empty());
    let gone = start(world, "gone", "gone", port);
    wait_for_log(world, "gone", "this host was removed");
    drop(gone);
    wait("the removed host's task to stop", || {
        processes_below(&world.path("gone")).is_empty()
    });
    assert_eq!(read(world, "gone.key"), gone_key);

    // Its ticket does not make it another host, and neither does the agent key.
    let ticket = keys::load(&world.path("up/ticket"), KeyKind::Token).unwrap();
    let own = HostKey::open(&world.path("gone/host.key")).unwrap().into();
    let renewal = rt::block_on(keyring::request(&format!("127.0.0.1:{port}"), ticket, &own));
    assert!(matches!(renewal, Renewal::Unknown));
    fs::create_dir(world.path("impostor")).unwrap();
    fs::copy(world.path("up/agent_id"), world.path("impostor/agent_id")).unwrap();
    drop(up);
    let _impostor = start(world, "impostor", "up", port);
    wait_for_log(world, "impostor", "does not have the host key");

    check_saved_key(world, &replica_key);
}

/// Each upload is served only to the host whose task uses it.
fn check_uploads(world: &World) {
    let hosts = ["up", "down"].map(|host| {
        let own = HostKey::open(&world.path(&format!("{host}/host.key"))).unwrap();
        keys::load(&world.path("agent.key"), KeyKind::Agent)
            .unwrap()
            .with_host(Some(own.into()))
    });
    let stored = fs::read_dir(world.path(&format!("db/files/roles/{}", role()))).unwrap();
    let served = stored.map(|it| {
        let id = BundleId::new(&role(), it.unwrap().file_name().to_str().unwrap()).unwrap();
        hosts
            .each_ref()
            .map(|key| rt::block_on(is_served(world.peer_port, key, &id)))
    });
    let mut served = Vec::from_iter(served);
    served.sort_unstable();
    assert_eq!(served, [[false, false], [false, true], [true, false]]);
}

async fn is_served(port: u16, key: &keys::SecretKey, id: &BundleId) -> bool {
    let stream = smol::net::TcpStream::connect(("127.0.0.1", port))
        .await
        .unwrap();
    let dialed = frames::dial(
        stream,
        Protocol::AgentFiles,
        key,
        1 << 20,
        Duration::from_secs(30),
    );
    let mut connection = dialed.await.unwrap();
    connection
        .writer
        .send(&bundles::encode(&Request::Get(id.clone())))
        .await
        .unwrap();
    let response = bundles::decode(&connection.reader.receive().await.unwrap()).unwrap();
    !matches!(response, Response::Failed(_))
}

/// `doctor` asks for a new copy of the replica key until the operator has verified one.
fn check_saved_key(world: &World, replica_key: &str) {
    wait_for_doctor(world, "verify-key", true);
    fs::copy(world.path("replica.key"), world.path("saved.key")).unwrap();
    fs::write(world.path("saved.key"), replica_key).unwrap();
    let verify = |file| format!("backup verify-key {}", world.path(file).display());
    expect(
        world,
        &verify("saved.key"),
        10,
        "not the current replica key",
    );
    expect(
        world,
        &verify("replica.key"),
        0,
        "is the current replica key",
    );
    wait_for_doctor(world, "verify-key", false);
}

#[test]
fn restore_keeps_revocations_and_reads_the_secrets_of_an_earlier_key() {
    let mut world = World::new("host-keys-restore");
    world.start_scheduler();
    world.wait_for_leader();
    let port = world.peer_port;
    let _agents = ["stays", "gone"].map(|host| worker(&world, host, port));
    set_secret(&world, "before");
    run_on(&world, "first", "stays");
    let backup = world.path("old.backup").display().to_string();
    expect(&world, &format!("backup save {backup}"), 0, "");
    expect(&world, "host remove gone", 0, "Its keys are revoked");
    expect(&world, "host rotate-keys", 0, "The keys are rotated");
    let view = world.view();
    let restore =
        std::thread::spawn(move || expect(&view, &format!("backup restore --yes {backup}"), 0, ""));
    assert_eq!(world.join_scheduler(), 0);
    world.start_scheduler();
    restore.join().unwrap();
    run_on(&world, "second", "stays");
    let ticket = keys::load(&world.path("gone/ticket"), KeyKind::Token).unwrap();
    let own = HostKey::open(&world.path("gone/host.key")).unwrap().into();
    let renewal = rt::block_on(keyring::request(&format!("127.0.0.1:{port}"), ticket, &own));
    assert!(matches!(renewal, Renewal::Removed));
}

fn start_member(ensemble: &mut Ensemble, index: usize) {
    let file = |kind| ensemble.world.path(&format!("{kind}{index}.key"));
    let (agent, replica) = (file("agent"), file("replica"));
    if !replica.exists() {
        fs::copy(ensemble.world.path("replica.key"), &replica).unwrap();
        fs::copy(ensemble.world.path("agent.key"), &agent).unwrap();
    }
    ensemble.members[index].agents_key = Some(agent);
    ensemble.flags = vec![format!("-replica_key_file={}", replica.display())];
    ensemble.start(index);
}

/// Starts three schedulers, each with its own key files.
fn start_ensemble(name: &str) -> Ensemble {
    let mut ensemble = Ensemble::new(name);
    let uris = ensemble
        .members
        .iter()
        .map(|it| format!("http://127.0.0.1:{}", it.http));
    let clusters = format!(
        r#"[{{"name": "local", "scheduler_uri": "{}"}}]"#,
        Vec::from_iter(uris).join(",")
    );
    fs::write(ensemble.world.path("clusters.json"), clusters).unwrap();
    (0..3).for_each(|index| start_member(&mut ensemble, index));
    wait("all replicas to vote", || ensemble.all_vote());
    ensemble
}

#[test]
fn followers_lead_after_a_crash_right_after_a_rotation() {
    let mut ensemble = start_ensemble("host-keys-crash");
    let _worker = worker(&ensemble.world, "worker", ensemble.peer(0));
    set_secret(&ensemble.world, "before");
    run_on(&ensemble.world, "job", "worker");
    let (leader, old) = (
        ensemble.wait_for_leader(),
        read(&ensemble.world, "agent0.key"),
    );
    expect(&ensemble.world, "host rotate-keys", 0, "are rotated");
    wait("the new key files", || {
        (0..3).all(|it| read(&ensemble.world, &format!("agent{it}.key")) != old)
    });
    (1..4).for_each(|it| ensemble.kill((leader + it) % 3));
    (1..3).for_each(|it| start_member(&mut ensemble, (leader + it) % 3));
    assert_ne!(ensemble.wait_for_leader(), leader);
}

#[test]
fn removed_scheduler_decrypts_no_secret_and_a_member_that_was_down_catches_up() {
    let mut ensemble = start_ensemble("host-keys-scheduler");
    let _worker = worker(&ensemble.world, "worker", ensemble.peer(0));
    set_secret(&ensemble.world, "before");
    expect(
        &ensemble.world,
        "host rotate-keys",
        0,
        "The keys are rotated",
    );

    // Only the returning member can complete the quorum, so it has to renew its key from a follower.
    let leader = ensemble.wait_for_leader();
    let (down, other) = ((leader + 1) % 3, (leader + 2) % 3);
    ensemble.kill(down);
    expect(
        &ensemble.world,
        "host rotate-keys",
        0,
        "The keys are rotated",
    );
    let key =
        |ensemble: &Ensemble, index: usize| read(&ensemble.world, &format!("replica{index}.key"));
    wait("the follower's key", || {
        key(&ensemble, other) == key(&ensemble, leader)
    });
    assert_ne!(key(&ensemble, down), key(&ensemble, leader));
    ensemble.kill(leader);
    start_member(&mut ensemble, down);
    ensemble.wait_for_leader();
    start_member(&mut ensemble, leader);
    let is_healthy = |it: &serde_json::Value| it["health"] == "healthy";
    wait("all hosts", || list(&ensemble.world).iter().all(is_healthy));

    let gone = ensemble.wait_for_leader();
    let (world, stays) = (&ensemble.world, (gone + 1) % 3);
    expect(
        world,
        &format!("host remove {}", ensemble.address(gone)),
        0,
        // The rotation may interrupt the request, and the reply to a retry is worded differently.
        "keys are revoked",
    );
    // The removed scheduler keeps running, and is the first that the client tries.
    let uris = [gone, stays].map(|it| format!("http://127.0.0.1:{}", ensemble.members[it].http));
    let clusters = format!(
        r#"[{{"name": "local", "scheduler_uri": "{}"}}]"#,
        uris.join(",")
    );
    fs::write(world.path("clusters.json"), clusters).unwrap();
    set_secret(world, "after");
    run_on(world, "job", "worker");
    let (replica, agent) = (format!("replica{gone}.key"), format!("agent{gone}.key"));
    for (protocol, file, kind) in [
        (Protocol::Forward, &replica, KeyKind::Replica),
        (Protocol::Agent, &agent, KeyKind::Agent),
    ] {
        assert!(
            !accepts(world, ensemble.peer(stays), protocol, file, kind),
            "{file}"
        );
    }
    check_backup(world, &replica, &format!("replica{stays}.key"), 2);
}

#[test]
fn next_leader_completes_a_removal_without_the_client() {
    let mut ensemble = Ensemble::new("host-keys-interrupted");
    (0..3).for_each(|index| start_member(&mut ensemble, index));
    wait("all replicas to vote", || ensemble.all_vote());
    let gone = ensemble.wait_for_leader();
    let uris = ensemble
        .members
        .iter()
        .map(|it| format!("http://127.0.0.1:{}", it.http));
    let clusters = format!(
        r#"[{{"name": "local", "scheduler_uri": "{}"}}]"#,
        Vec::from_iter(uris).join(",")
    );
    let world = &ensemble.world;
    fs::write(world.path("clusters.json"), clusters).unwrap();
    expect(world, "host rotate-keys", 0, "The keys are rotated");
    let file = format!("replica{}.key", (gone + 1) % 3);
    let current = read(world, &format!("replica{gone}.key"));
    wait("the follower's key", || read(world, &file) == current);
    let gone = ensemble.wait_for_leader();
    let (world, file) = (&ensemble.world, format!("replica{}.key", (gone + 1) % 3));
    let mut command = Command::new(client_program());
    command
        .args(["host", "remove", &ensemble.address(gone)])
        .env("AURORA_CONFIG_ROOT", &world.dir);
    let mut client = command.spawn().unwrap();
    let others = (0..3).filter(|it| *it != gone);
    let others = Vec::from_iter(others.map(|it| ensemble.address(it))).join(", ");
    let has_left = |log: fs::DirEntry| {
        let is_log = log.path().extension().is_some_and(|it| it == "log");
        is_log
            && fs::read_to_string(log.path())
                .is_ok_and(|it| it.contains(&format!("the members are {others};")))
    };
    wait("the leader to leave", || {
        if fs::read_dir(&world.dir).unwrap().flatten().any(has_left) {
            return true;
        }
        // The removal is rejected until both followers have reconnected with the new key.
        if client.try_wait().unwrap().is_some_and(|it| !it.success()) {
            client = command.spawn().unwrap();
        }
        false
    });
    client.kill().unwrap();
    client.wait().unwrap();
    wait("the rotation", || read(world, &file) != current);
}

#[test]
fn rotation_encrypts_more_secrets_than_fit_in_an_entry() {
    let mut world = World::new("host-keys-many");
    world.start_scheduler();
    world.wait_for_leader();
    // An entry holds 16 MiB.
    (0..260).for_each(|it| set_secret_to(&world, &format!("s{it}"), &"x".repeat(65_000)));
    fs::copy(world.path("replica.key"), world.path("old.key")).unwrap();
    expect(&world, "host rotate-keys", 0, "The keys are rotated");
    check_backup(&world, "old.key", "replica.key", 260);
}

/// Returns the state that the cluster has committed.
pub(crate) fn saved_tables(world: &World) -> Tables {
    let backup = world.path("new.backup");
    expect(world, &format!("backup save {}", backup.display()), 0, "");
    let bytes = fs::read(backup).unwrap();
    let decode = |at: usize| {
        let mut decoder = Decoder::new();
        decoder.take(&bytes[at..]).ok()?;
        Some(decoder.finish().unwrap().tables)
    };
    // Uploads precede the tables.
    (0..bytes.len()).find_map(decode).unwrap()
}

fn check_backup(world: &World, removed_key: &str, current_key: &str, count: usize) {
    let tables = saved_tables(world);
    let readable = |file: &str| {
        let key = keys::load(&world.path(file), KeyKind::Replica).unwrap();
        let cipher = SecretCipher::new(&key.derive(SecretCipher::KEY_LABEL));
        tables
            .secrets()
            .all()
            .filter(|it| cipher.open(it).is_some())
            .count()
    };
    assert_eq!((readable(removed_key), readable(current_key)), (0, count));
}

#[test]
fn clone_is_a_new_host_a_renamed_host_is_not_and_one_name_for_two_is_reported() {
    let mut world = World::new("host-keys-clone");
    world.start_scheduler();
    world.wait_for_leader();
    let (world, port) = (&world, world.peer_port);
    drop(worker(world, "one", port));
    let copied = Command::new("cp")
        .arg("-a")
        .args([world.path("one"), world.path("two")])
        .status();
    assert!(copied.unwrap().success());
    let identity = |directory: &str| {
        ["agent_id", "host.key"].map(|it| read(world, &format!("{directory}/{it}")))
    };
    let original = identity("one");
    let clone = worker(world, "two", port);
    assert!(
        identity("two")
            .iter()
            .zip(&original)
            .all(|(new, old)| new != old)
    );
    assert!(read(world, "two.log").contains("copied from another machine"));

    let _renamed = start(world, "one", "two", port);
    wait_for_doctor(world, "2 hosts are named two", true);
    assert_eq!(identity("one"), original);
    drop(clone);
    wait_for_doctor(world, "hosts are named", false);
}

#[test]
fn witness_follows_a_rotation_and_renews_a_member() {
    let mut ensemble = Ensemble::new("host-keys-witness");
    let world = &ensemble.world;
    let uris = [0, 1].map(|it| format!("http://127.0.0.1:{}", ensemble.members[it].http));
    let clusters = format!(
        r#"[{{"name": "local", "scheduler_uri": "{}"}}]"#,
        uris.join(",")
    );
    fs::write(world.path("clusters.json"), clusters).unwrap();
    fs::copy(world.path("replica.key"), world.path("witness.key")).unwrap();
    let args = [
        "log".to_owned(),
        "replica".to_owned(),
        format!("--path={}", ensemble.disk(2).display()),
        format!(
            "--peers={}",
            [0, 1, 2].map(|it| ensemble.address(it)).join(",")
        ),
        format!("--address={}", ensemble.address(2)),
        format!("--port={}", ensemble.peer(2)),
        format!("--key={}", world.path("witness.key").display()),
        "--ip=127.0.0.1".to_owned(),
    ];
    ensemble.members[2].child = Some(world.spawn(Path::new(AURORA), "witness", &args));
    (0..2).for_each(|index| start_member(&mut ensemble, index));
    wait("all replicas to vote", || ensemble.all_vote());
    expect(
        &ensemble.world,
        "host rotate-keys",
        0,
        "The keys are rotated",
    );
    let leader = ensemble.wait_for_leader();
    ensemble.kill(1 - leader);
    expect(
        &ensemble.world,
        "host rotate-keys",
        0,
        "The keys are rotated",
    );
    let key = read(&ensemble.world, &format!("replica{leader}.key"));
    assert_ne!(key, read(&ensemble.world, "replica.key"));
    wait("the witness's key", || {
        read(&ensemble.world, "witness.key") == key
    });
    ensemble.kill(leader);
    start_member(&mut ensemble, 1 - leader);
    ensemble.wait_for_leader();
}

#[test]
fn rotation_waits_for_a_host_without_a_key() {
    let mut world = World::new("host-keys-deferred");
    world.start_scheduler();
    world.wait_for_leader();
    let (world, port) = (&world, world.peer_port);
    // Without a usable key file, it proves only the agent key.
    fs::create_dir_all(world.path("old/host.key")).unwrap();
    fs::write(world.path("old/agent_id"), "old\n").unwrap();
    let [old, _gone] = ["old", "gone"].map(|host| worker(world, host, port));
    expect(world, "host remove gone", 0, "would lock out old");
    expect(world, "host rotate-keys", 10, "would lock out old");
    wait_for_doctor(world, "gone still holds", true);
    drop(old);
    fs::remove_dir(world.path("old/host.key")).unwrap();
    let _old = worker(world, "old", port);
    wait_for_log(world, "gone", "this host was removed");
    wait_for_doctor(world, "gone still holds", false);
    wait("the new key", || {
        read(world, "old.key") == read(world, "agent.key")
    });
}

#[test]
fn undetected_copy_of_a_connected_agent_becomes_a_new_host() {
    let mut world = World::new("host-keys-duplicate");
    world.flags = vec!["-agent_timeout=10secs".into()];
    world.start_scheduler();
    world.wait_for_leader();
    let (world, port) = (&world, world.peer_port);
    let _original = worker(world, "one", port);
    let id = read(world, "one/agent_id");
    fs::create_dir(world.path("copy")).unwrap();
    for file in ["agent_id", "host.key", "machine"] {
        fs::copy(world.path("one").join(file), world.path("copy").join(file)).unwrap();
    }
    // Only the directory differs, as after a move to a new disk.
    let offline = start(world, "copy", "one", aurora_harness::world::free_port());
    wait("the first start of the copy", || {
        !machine::has_changed(&world.path("copy"), "machine", "one")
    });
    drop(offline);
    let mut copy = start(world, "copy", "one", port);
    wait("the copy to exit", || copy.0.try_wait().unwrap().is_some());
    assert!(read(world, "copy.log").contains("copy of a running one"));
    let _copy = start(world, "copy", "one", port);
    wait_for_doctor(world, "2 hosts are named one", true);
    assert_ne!(read(world, "copy/agent_id"), id);
    assert!(!machine::has_changed(&world.path("one"), "machine", "one"));
    assert_eq!(read(world, "one/agent_id"), id);
}

#[test]
fn keys_from_a_disk_image_are_reported_until_they_are_rotated() {
    let mut world = World::new("host-keys-image");
    for key in ["agent.key", "replica.key"] {
        drop(fs::remove_file(world.path(key)));
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/bin/make-keys");
    let owner = nix::unistd::getuid().to_string();
    assert!(
        Command::new(script)
            .arg(&world.dir)
            .arg(owner)
            .status()
            .unwrap()
            .success()
    );
    let (file, origin) = (
        world.path("replica.key"),
        read(&world, "replica.key.origin"),
    );
    let key = keys::load(&file, KeyKind::Replica).unwrap();
    assert!(!machine::is_key_from_image(&key, &file));

    // A hardware ID and the network cards are all that differs in some copies.
    let links = fs::read_dir("/sys/class/net").into_iter().flatten();
    let has_card = links.flatten().any(|it| it.path().join("device").exists());
    assert!(!has_card || origin.contains("\nMAC "), "{origin}");

    let elsewhere = origin
        .replace("name ", "name builder-")
        .replace("-id ", "-id 0")
        .replace("hardware ", "hardware 0")
        .replace("MAC ", "MAC 0");
    fs::write(world.path("replica.key.origin"), elsewhere).unwrap();
    if !machine::is_key_from_image(&key, &file) {
        assert_eq!(
            origin.lines().filter(|it| it.ends_with(' ')).count(),
            2,
            "{origin}"
        );
        return aurora_testkit::skip("this machine has neither a machine ID nor a hardware ID");
    }
    let installed = keys::SecretKey::random(KeyKind::Replica);
    assert!(!machine::is_key_from_image(&installed, &file));
    world.start_scheduler();
    world.wait_for_leader();
    wait_for_doctor(&world, "every copy of that disk image", true);
    expect(&world, "host rotate-keys", 0, "The keys are rotated");
    wait_for_doctor(&world, "every copy of that disk image", false);
}

#[test]
fn renamed_scheduler_has_no_key_under_its_former_address() {
    let mut world = World::new("host-keys-renamed");
    for host in ["127.0.0.1", "localhost"] {
        world.flags = vec![format!("-hostname={host}")];
        world.start_scheduler();
        world.wait_for_leader();
        let notes = text(&world.client(&["host", "rotate-keys"]));
        assert!(
            notes.contains("The keys are rotated") && !notes.contains("not a voter"),
            "{notes}"
        );
        world.kill_scheduler();
    }
}

#[test]
fn clone_of_a_member_does_not_take_its_vote() {
    let mut ensemble = Ensemble::new("host-keys-member-clone");
    ensemble.start_all();
    wait("all replicas to vote", || ensemble.all_vote());
    ensemble.kill(2);
    let file = keyring::machine_file(&ensemble.disk(2));
    let facts = fs::read_to_string(&file).unwrap();
    let facts = facts
        .replace("directory ", "directory 1")
        .replace("machine-id ", "machine-id 1");
    fs::write(&file, facts.replace("MAC ", "MAC 1")).unwrap();
    for _ in 0..2 {
        ensemble.start(2);
        assert_eq!(ensemble.join(2), 72);
    }
    fs::remove_file(file).unwrap();
    ensemble.start(2);
    wait("the replacement to vote", || ensemble.all_vote());
}
