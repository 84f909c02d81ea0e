//! Warnings about mistakes in the security file.

use crate::monitoring::health::await_doctor;
use aurora_harness::world::{World, wait};
use aurora_thrift::service::{Request, Scope};
use std::fs;

#[test]
fn mistakes_are_logged_and_reported_by_doctor() {
    let mut world = World::new("security-file");
    let (path, staged) = (world.path("security.ini"), world.path("staged"));
    let grant = |permission: &str| {
        fs::write(&staged, format!("[roles]\nops = {permission}\n")).unwrap();
        fs::rename(&staged, &path).unwrap();
    };
    grant("thrift.AuroraAdmin:setQuotas");
    world.flags = vec![
        "-http_authentication_mechanism=BASIC".to_owned(),
        format!("-shiro_ini_path={}", path.display()),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    let await_severity = |severity: &str| {
        wait(severity, || {
            await_doctor(&world, "security_file", 1).1[0]["severity"] == severity
        });
    };
    let await_log = |text: &str| wait(text, || world.scheduler_log().contains(text));
    await_log("role ops, permission 1: 'setQuotas' matches nothing");
    await_severity("warning");
    grant("*:setQuota:www");
    await_log("matches nothing: this permission");
    grant("a::b");
    await_severity("critical");
    grant("thrift.AuroraAdmin:setQuota");
    await_doctor(&world, "security_file", 0);
}

#[test]
fn catalog_of_permissions_matches_the_api() {
    let temp = aurora_testkit::temp_dir("catalog");
    let path = temp.path().join("security.ini");
    for method in Request::DOCS {
        for (scope, service) in [(Scope::Job, "SchedulerManager"), (Scope::Admin, "Admin")] {
            let permission = format!("thrift.Aurora{service}:{}", method.name);
            fs::write(&path, format!("[roles]\nops = {permission}")).unwrap();
            // A build needs the permission to deploy its job instead.
            let is_required =
                method.scope == scope && !["startBuild", "undoDeploy"].contains(&method.name);
            let warnings = aurora_access::check_security_file(&path).unwrap();
            assert_eq!(warnings.is_empty(), is_required, "{permission}");
        }
    }
}
