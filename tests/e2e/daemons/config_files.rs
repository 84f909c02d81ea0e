//! Configuration files as Windows editors save them, and the location of errors in them.

use aurora_harness::world::{World, text};
use std::fs;

/// Writes UTF-16 with a byte order mark and CRLF, and returns the path.
fn write_utf16(world: &World, name: &str, text: &str) -> String {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(world.path(name), bytes).unwrap();
    world.path(name).display().to_string()
}

#[test]
fn scheduler_and_client_accept_utf16_files() {
    let mut world = World::new("utf16");
    let key = fs::read_to_string(world.path("agent.key")).unwrap();
    let pem = include_str!("../../fixtures/tls/server.pem");
    let mut args = world.scheduler_args();
    args.push("-http_authentication_mechanism=BASIC".to_owned());
    for (flag, text) in [
        (
            "shiro_ini_path",
            "[users]\nann = p\u{e4}r, all\n[roles]\nall = *\n",
        ),
        (
            "tier_config",
            "// Tiers\n{\"default\": \"a\", \"tiers\": {\"a\": {},}}",
        ),
        ("tls_certificate_file", pem),
        ("tls_key_file", pem),
    ] {
        args.push(format!("-{flag}={}", write_utf16(&world, flag, text)));
    }
    let uri = format!("https://localhost:{}", world.http_port);
    let clusters =
        format!(r#"[{{"name": "local", "scheduler_uri": "{uri}", "ca_file": "ca.pem"}}]"#);
    write_utf16(&world, "agent.key", &key);
    write_utf16(&world, "clusters.json", &clusters);
    write_utf16(
        &world,
        "ca.pem",
        include_str!("../../fixtures/tls/authority.pem"),
    );
    write_utf16(
        &world,
        ".netrc",
        "machine localhost\nlogin ann\npassword p\u{e4}r\n",
    );
    world.start_scheduler_as(args);
    world.wait_for_leader();
    let snapshot = || world.client(&["admin", "scheduler_snapshot", "local"]);
    let output = snapshot();
    assert!(output.status.success(), "{}", text(&output));
    for (name, content, expected) in [
        (
            ".netrc",
            "machine localhost\npassword \"",
            ".netrc: line 2: ",
        ),
        (
            "clusters.json",
            "[\n{\"name\": 1}]",
            "clusters.json: line 2: ",
        ),
        (
            "clusters.json",
            "[\n{\"name\": \"local\"}]",
            "clusters.json, line 2",
        ),
    ] {
        write_utf16(&world, name, content);
        let error = text(&snapshot());
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn scheduler_reports_file_and_line_of_invalid_configuration() {
    let world = World::new("lines");
    let mesos = format!("-mesos_master_address=127.0.0.1:{}", world.observer_port);
    let basic = "-http_authentication_mechanism=BASIC";
    for (flag, content, required) in [
        (
            "tier_config",
            "{\"tiers\": {},\n\"default\": \"a\"\n}",
            None,
        ),
        (
            "tier_config",
            "{\"tiers\":\n{\"a\": {\"revocable\": 1}}\n}",
            None,
        ),
        (
            "webhook_config",
            "{\"headers\": {},\n\"targetURL\": \"a\",\n\"timeoutMsec\": 1}",
            None,
        ),
        ("shiro_ini_path", "[users]\nann\n", Some(basic)),
        (
            "custom_executor_config",
            "[\n{\"executor\": {}}\n]",
            Some(&mesos),
        ),
    ] {
        let path = write_utf16(&world, flag, content);
        let mut args = world.scheduler_args();
        args.push(format!("-{flag}={path}"));
        let args: Vec<&str> = args.iter().map(String::as_str).chain(required).collect();
        let error = text(&world.client(&args));
        assert!(error.contains(&format!("{path}, line 2: ")), "{error}");
    }
}
