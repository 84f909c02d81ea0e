//! Tests of authentication and authorization.

use super::fixture::{basic, basic_header};
use super::*;
use aurora_net::http1::Peer;
use aurora_net::rt::block_on;
use futures_lite::future::poll_once;
use std::net::SocketAddr;

/// A request over the local socket from the user with this ID.
fn local(uid: u32) -> Claim<'static> {
    Claim {
        peer: Peer {
            uid: Some(uid),
            ..Peer::default()
        },
        ..Claim::default()
    }
}

fn web(role: &str) -> JobKey {
    JobKey::new(role, "prod", "web").unwrap()
}

fn remote_peer() -> Peer {
    Peer::from(SocketAddr::from(([192, 0, 2, 7], 1)))
}

fn identify(access: &Access, authorization: Option<&str>) -> Result<Caller, AccessError> {
    block_on(access.identify(Claim {
        peer: remote_peer(),
        authorization,
        ..Claim::default()
    }))
}

fn kill(access: &Access, caller: &Caller, role: &str) -> Result<(), AccessError> {
    let job = &web(role);
    let method = "killTasks";
    block_on(access.allow(caller, Requirement::Job { method, job }))
}

#[test]
fn basic_authentication_verifies_name_and_password() {
    let access = basic(false);
    let name = |text: &str| {
        let caller = identify(&access, Some(text));
        caller.map(|caller| caller.name().to_owned())
    };
    for _ in 0..2 {
        assert_eq!(name(&basic_header("sally:apple")).as_deref(), Ok("sally"));
    }
    let scheme = basic_header("sally:apple").replace("Basic", "BASIC");
    assert_eq!(name(&scheme).as_deref(), Ok("sally"));
    for wrong in ["sally:pear", "sally:", "sally", ":apple", "nobody:apple"] {
        assert_eq!(
            name(&basic_header(wrong)),
            Err(AccessError::Unauthenticated),
            "{wrong}"
        );
    }
    assert_eq!(name("Basic c2Fs*"), Err(AccessError::Unauthenticated));
    // Other schemes, such as credentials meant for a proxy, are ignored.
    assert_eq!(name("Bearer abc").as_deref(), Ok("UNSECURE"));
}

#[test]
fn denial_names_missing_permission() {
    let access = basic(false);
    let caller = |text| identify(&access, Some(&basic_header(text))).unwrap();
    let (sally, becky) = (caller("sally:apple"), caller("becky:letmein"));
    assert_eq!(kill(&access, &sally, "www"), Ok(()));
    assert_eq!(kill(&access, &becky, "webapp"), Ok(()));
    let text = "Subject becky is not permitted to \
                thrift.AuroraSchedulerManager:killTasks:www:prod:web.";
    assert_eq!(
        kill(&access, &becky, "www"),
        Err(AccessError::Forbidden(text.to_owned()))
    );
    let admin = |caller| block_on(access.allow(caller, Requirement::Admin { method: "setQuota" }));
    assert_eq!(admin(&sally), Ok(()));
    let text = "Subject becky lacks permission thrift.AuroraAdmin:setQuota";
    assert_eq!(admin(&becky), Err(AccessError::Forbidden(text.to_owned())));
    let anonymous = identify(&access, None).unwrap();
    assert_eq!(
        kill(&access, &anonymous, "webapp"),
        Err(AccessError::Unauthenticated)
    );
    assert_eq!(
        block_on(access.allow(&anonymous, Requirement::Read)),
        Ok(())
    );
}

#[test]
fn protected_reads_require_authentication_and_output_permission() {
    let access = basic(true);
    let may = |text: Option<&str>, need| {
        let header = text.map(basic_header);
        let caller = identify(&access, header.as_deref()).unwrap();
        block_on(access.allow(&caller, need))
    };
    let (own, other) = (web("webapp"), web("www"));
    assert_eq!(may(None, Requirement::Nothing), Ok(()));
    assert_eq!(
        may(None, Requirement::Read),
        Err(AccessError::Unauthenticated)
    );
    assert_eq!(
        may(None, Requirement::Output(&own)),
        Err(AccessError::Unauthenticated)
    );
    let becky = Some("becky:letmein");
    assert_eq!(may(becky, Requirement::Read), Ok(()));
    assert_eq!(may(becky, Requirement::Output(&own)), Ok(()));
    assert!(matches!(
        may(becky, Requirement::Output(&other)),
        Err(AccessError::Forbidden(_))
    ));
}

#[test]
fn protected_mode_accepts_only_local_changes() {
    let access = Access::open(&AccessOptions {
        mechanism: Mechanism::Local,
        ..AccessOptions::default()
    })
    .unwrap();
    let afar = identify(&access, Some("Basic c2FsbHk6YXBwbGU=")).unwrap();
    assert_eq!(block_on(access.allow(&afar, Requirement::Read)), Ok(()));
    let rejected = kill(&access, &afar, "www").unwrap_err().to_string();
    for way in ["BASIC", "-protected_mode=false", "local socket"] {
        assert!(rejected.contains(way), "{rejected}");
    }
    let root = block_on(access.identify(local(0))).unwrap();
    assert_eq!(root.name(), "root");
    assert_eq!(kill(&access, &root, "www"), Ok(()));
    let need = Requirement::Admin { method: "snapshot" };
    assert_eq!(block_on(access.allow(&root, need)), Ok(()));
    // A uid without an account is used as the user name.
    let user = block_on(access.identify(local(54_321))).unwrap();
    assert_eq!(kill(&access, &user, "54321"), Ok(()));
    assert!(kill(&access, &user, "www").is_err());
    assert!(block_on(access.allow(&user, need)).is_err());
    let may_set = |caller, role| block_on(access.permits_in(caller, "setSecret", (role, "prod")));
    assert_eq!(may_set(&root, "www"), Ok(true));
    assert_eq!(may_set(&user, "54321"), Ok(true));
    assert_eq!(may_set(&user, "www"), Ok(false));
    assert!(may_set(&afar, "www").is_err());
}

#[test]
fn impersonation_requires_permission_and_records_both_users() {
    let access = basic(false);
    let act = |text, user| {
        let header = basic_header(text);
        block_on(access.identify(Claim {
            peer: remote_peer(),
            authorization: Some(&header),
            acts_for: Some(user),
            path: "/api",
            forwarded: None,
        }))
    };
    let caller = act("sally:apple", "becky").unwrap();
    assert_eq!((caller.name(), caller.acts_by()), ("becky", Some("sally")));
    assert_eq!(kill(&access, &caller, "webapp"), Ok(()));
    assert!(kill(&access, &caller, "www").is_err());
    assert!(matches!(
        act("becky:letmein", "sally"),
        Err(AccessError::Forbidden(_))
    ));
    for bad in ["", "a b", "a:b", "a\nb"] {
        assert!(act("sally:apple", bad).is_err(), "{bad:?}");
    }
    let nobody = Claim {
        acts_for: Some("sally"),
        ..Claim::default()
    };
    assert_eq!(
        block_on(access.identify(nobody)).unwrap_err(),
        AccessError::Unauthenticated
    );
}

#[test]
fn open_scheduler_ignores_credentials() {
    let access = Access::default();
    let caller = identify(&access, Some("Basic nonsense")).unwrap();
    assert_eq!(caller.name(), "UNSECURE");
    assert_eq!(kill(&access, &caller, "www"), Ok(()));
}

fn claim(authorization: &str) -> Claim<'_> {
    Claim {
        peer: remote_peer(),
        authorization: Some(authorization),
        ..Claim::default()
    }
}

#[test]
fn wrong_password_of_a_large_request_counts_once() {
    let (access, wrong) = (basic(false), basic_header("sally:pear"));
    let start = aurora_base::clock::now();
    for _ in 0..4 {
        let early = Claim {
            peer: remote_peer(),
            ..claim(&wrong)
        };
        assert!(!block_on(access.preauthenticate(early)));
        assert!(identify(&access, Some(&wrong)).is_err());
    }
    let limiter = &access.rate_limiter;
    let free = (0..9).take_while(|_| {
        let later = start + Duration::from_secs(600);
        limiter
            .admit(remote_peer(), "sally", later, || None::<()>)
            .is_ok()
    });
    // The fifth free attempt, and the one that starts the throttle.
    assert_eq!(free.count(), 2);
}

#[test]
fn throttle_applies_to_cached_credentials() {
    let (access, right) = (basic(false), basic_header("sally:apple"));
    identify(&access, Some(&right)).unwrap();
    // Future-dated failures keep the throttle active no matter how slowly the test runs.
    let later = aurora_base::clock::now() + Duration::from_secs(600);
    while access
        .rate_limiter
        .admit(remote_peer(), "sally", later, || None::<()>)
        .is_ok()
    {}
    assert!(matches!(
        identify(&access, Some(&right)),
        Err(AccessError::Throttled(_))
    ));
    let elsewhere = Claim {
        peer: Peer::default(),
        ..claim(&right)
    };
    assert!(block_on(access.identify(elsewhere)).is_ok());
}

#[test]
fn hung_realm_program_does_not_block_file_users() {
    let dir = tempfile::tempdir().unwrap();
    // `tail` reads every request and prints nothing until EOF.
    let (program, ini) = ("tail".into(), dir.path().join("security.ini"));
    std::fs::write(&ini, "[users]\nsally = apple, admin\n[roles]\nadmin = *").unwrap();
    let access = Access::open(&AccessOptions {
        mechanism: Mechanism::Basic,
        realms: vec![RealmSource::Program(program), RealmSource::File(ini)],
        ..AccessOptions::default()
    });
    let access = Arc::new(access.unwrap());
    let stalled = [0, 1, 2, 3, 4, 5, 6, 7].map(|index| {
        let access = Arc::clone(&access);
        rt::spawn("stalled login", async move {
            access
                .identify(claim(&basic_header(&format!("user{index}:x"))))
                .await
        })
    });
    block_on(rt::sleep(Duration::from_millis(100)));
    let sally = identify(&access, Some(&basic_header("sally:apple"))).unwrap();
    assert_eq!(kill(&access, &sally, "www"), Ok(()));
    for login in stalled {
        assert!(
            block_on(poll_once(login.join())).is_none(),
            "authenticating sally must not wait for the realm program's timeout"
        );
    }
}

#[test]
fn local_users_keep_their_roles_only_with_the_option() {
    let mut access = Arc::into_inner(basic(false)).unwrap();
    let steve = Caller::named("steve", local(1_000).peer);
    let denial = kill(&access, &steve, "steve").unwrap_err().to_string();
    assert!(denial.contains("-local_users_own_roles=true"), "{denial}");
    access.local_users_own_roles = true;
    assert_eq!(kill(&access, &steve, "steve"), Ok(()));
    assert!(kill(&access, &steve, "www").is_err());
    assert!(kill(&access, &Caller::named("steve", remote_peer()), "steve").is_err());
}
