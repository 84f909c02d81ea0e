use super::*;
use aurora_model::*;
use aurora_testkit::tasks;
use std::collections::BTreeMap;

fn config() -> TaskConfig {
    TaskConfig {
        production: true,
        resources: Resources {
            cpus: MilliCpus(100),
            ram_mb: 1,
            disk_mb: 1,
            ports: 0,
            gpus: 0,
        },
        executor: Some(ExecutorConfig {
            name: Some("AuroraExecutor".to_owned()),
            data: None,
        }),
        ..tasks::minimal_config(JobKey::new("www", "prod", "web").expect("a key"))
    }
}

/// Validates the default configuration after applying `change`.
fn verdict(rules: &Rules, change: impl FnOnce(&mut TaskConfig)) -> Result<TaskConfig, String> {
    let mut config = config();
    change(&mut config);
    match rules.populate(&mut config, 20, &BTreeSet::new()) {
        Ok(()) => Ok(config),
        Err(invalid) => Err(invalid.message),
    }
}

fn rejection(change: impl FnOnce(&mut TaskConfig)) -> String {
    verdict(&Rules::default(), change).expect_err("a refusal")
}

#[test]
fn executor_data_is_bounded_by_its_json_values() {
    let verdict_of = |data: String| {
        verdict(&Rules::default(), |config| {
            config.executor.as_mut().expect("an executor").data = Some(data);
        })
    };
    let process = r#"{"name":"a","cmdline":"b","max_failures":1,"daemon":false,"final":false},"#;
    let processes = process.repeat((1 << 20) / process.len() - 1);
    for data in [
        format!(r#"{{"task":{{"processes":[{processes}{{}}]}}}}"#),
        format!(r#"["\"{}"]"#, "[,".repeat(300_000)),
        "0,".repeat(300_000),
    ] {
        assert_eq!(verdict_of(data).err(), None);
    }
    for items in ["0,".repeat(200_000), "[[0]],".repeat(25_000)] {
        let message = verdict_of(format!(r#" ["\\",{items}0]"#)).expect_err("too many values");
        assert!(message.contains("200000 JSON values"), "{message}");
    }
}

#[test]
fn per_host_service_gets_a_host_limit_and_is_not_rescheduled() {
    let per_host = |it: &mut TaskConfig| (it.is_service, it.runtime.is_per_host) = (true, true);
    let config = verdict(&Rules::default(), per_host).expect("fine");
    assert_eq!(config.constraints.len(), 1);
    assert!(config.partition_policy.is_some_and(|it| !it.reschedule));
    let again = verdict(&Rules::default(), |it| *it = config.clone());
    assert_eq!(again, Ok(config));

    let batch = rejection(|it| (it.is_service, it.runtime.is_per_host) = (false, true));
    assert!(batch.contains("batch or cron"));
    let limited = rejection(|it| {
        per_host(it);
        let (name, kind) = ("rack".to_owned(), ConstraintKind::Limit(1));
        it.constraints.insert(Constraint { name, kind });
    });
    assert!(limited.contains("a limit constraint"));
    let mesos = Rules {
        is_mesos: true,
        ..Rules::default()
    };
    assert!(verdict(&mesos, per_host).is_err_and(|it| it.contains("Mesos")));
}

#[test]
fn tier_overrides_the_production_field() {
    let rules = Rules::default();
    let plain = verdict(&rules, |_| {}).expect("fine");
    assert_eq!(plain.tier.as_deref(), Some("preemptible"));
    assert!(!plain.production);
    let preferred = verdict(&rules, |c| {
        c.tier = Some("preferred".to_owned());
        c.production = false;
    });
    assert!(preferred.expect("fine").production);
    let message = rejection(|c| c.tier = Some("gold".to_owned()));
    assert_eq!(message, "Invalid tier 'gold' in TaskConfig.");
    let message = rejection(|c| c.tier = Some("a b".to_owned()));
    assert_eq!(message, "Tier contains illegal characters: a b");
}

#[test]
fn executor_must_be_present_named_and_known() {
    assert_eq!(
        rejection(|c| c.executor = None),
        "Configuration may not be null."
    );
    let executor = |name: Option<&str>| {
        Some(ExecutorConfig {
            name: name.map(str::to_owned),
            data: None,
        })
    };
    assert_eq!(
        rejection(|c| c.executor = executor(None)),
        "Executor name may not be left unset."
    );
    assert_eq!(
        rejection(|c| c.executor = executor(Some("x"))),
        "Configuration for executor 'x' doesn't exist."
    );
}

fn dedicated(kind: ConstraintKind) -> BTreeSet<Constraint> {
    BTreeSet::from([Constraint {
        name: "dedicated".to_owned(),
        kind,
    }])
}

fn values(values: &[&str]) -> ConstraintKind {
    ConstraintKind::Value {
        negated: false,
        values: values.iter().map(|v| (*v).to_owned()).collect(),
    }
}

#[test]
fn dedicated_hosts_are_restricted_to_their_role() {
    let rules = Rules::default();
    for good in ["www", "www/kafka", "*", "*/ssd"] {
        let verdict = verdict(&rules, |c| c.constraints = dedicated(values(&[good])));
        assert!(verdict.is_ok(), "{good}");
    }
    assert_eq!(
        rejection(|c| c.constraints = dedicated(values(&["ads/x"]))),
        "Only ads may use hosts dedicated for that role."
    );
    assert_eq!(
        rejection(|c| c.constraints = dedicated(values(&["www", "ads"]))),
        "A dedicated constraint must have exactly one value"
    );
    assert_eq!(
        rejection(|c| c.constraints = dedicated(ConstraintKind::Limit(1))),
        "A dedicated constraint must be of value type."
    );
}

#[test]
fn docker_requires_image_executor_and_flag() {
    let docker = |image: &str, parameter: bool| Container::Docker {
        image: image.to_owned(),
        parameters: if parameter {
            vec![DockerParameter {
                name: "a".to_owned(),
                value: "b".to_owned(),
            }]
        } else {
            Vec::new()
        },
    };
    assert_eq!(
        rejection(|c| c.container = docker("", false)),
        "A container must specify an image."
    );
    assert_eq!(
        rejection(|c| c.container = docker("x", true)),
        "This scheduler is configured to disallow Docker parameters."
    );
    let without_executor = |c: &mut TaskConfig| {
        c.container = docker("x", false);
        c.executor = None;
    };
    assert_eq!(
        rejection(without_executor),
        "This scheduler is configured to require an executor for Docker-based tasks."
    );
    let message = "This scheduler is not configured to allow the container type DOCKER";
    assert_eq!(rejection(|c| c.container = docker("x", false)), message);
    let only_docker = Rules {
        container_types: BTreeSet::from([ContainerType::Docker]),
        ..Rules::default()
    };
    let message = "This scheduler is not configured to allow the container type MESOS";
    assert_eq!(verdict(&only_docker, |_| {}).unwrap_err(), message);
    let rules = Rules {
        container_types: BTreeSet::from([ContainerType::Docker]),
        require_docker_use_executor: false,
        ..Rules::default()
    };
    assert!(verdict(&rules, without_executor).is_ok());
}

#[test]
fn docker_parameters_are_validated_and_defaulted() {
    let parameter = |name: &str| DockerParameter {
        name: name.to_owned(),
        value: "true".to_owned(),
    };
    let rules = Rules {
        container_types: BTreeSet::from([ContainerType::Docker]),
        allow_docker_parameters: true,
        default_docker_parameters: vec![parameter("read-only")],
        ..Rules::default()
    };
    let with = |names: &[&str]| {
        let parameters: Vec<_> = names.iter().map(|name| parameter(name)).collect();
        let image = "x".to_owned();
        let verdict = verdict(&rules, |c| {
            c.container = Container::Docker { image, parameters }
        })?;
        match verdict.container {
            Container::Docker { parameters, .. } => Ok(parameters),
            Container::Mesos { .. } => Err("it is another container".to_owned()),
        }
    };
    assert_eq!(with(&["init"]), Ok(vec![parameter("init")]));
    assert_eq!(with(&[]), Ok(vec![parameter("read-only")]));
    let unknown = with(&["init", "privilged"]).unwrap_err();
    assert!(unknown.contains("'privilged'") && unknown.contains("privileged"));
}

/// Regardless of the cluster's rules, a task that requests an image must never run in the host's file system.
#[test]
fn unsupported_container_is_rejected_in_any_field() {
    let rules = Rules {
        allow_volumes: true,
        ..Rules::default()
    };
    let message =
        |change: &dyn Fn(&mut TaskConfig)| verdict(&rules, |config| change(config)).map(|_| ());
    let mesos = |image: Option<Image>, volumes: &[(&str, &str)]| {
        let volume = |(inside, outside): &(&str, &str)| Volume {
            container_path: (*inside).to_owned(),
            host_path: (*outside).to_owned(),
            mode: VolumeMode::ReadOnly,
        };
        let volumes: Vec<_> = volumes.iter().map(volume).collect();
        message(&|c| {
            c.container = Container::Mesos {
                image: image.clone(),
                volumes: volumes.clone(),
            };
        })
    };
    let docker = Image::Docker {
        name: "nginx".to_owned(),
        tag: "1".to_owned(),
    };
    let appc = Image::Appc {
        name: "nginx".to_owned(),
        image_id: "1".to_owned(),
    };
    assert_eq!(mesos(Some(docker), &[("/a", "/b")]), Ok(()));
    let rejected = mesos(Some(appc), &[]).unwrap_err();
    assert!(rejected.starts_with("AppC images are not"), "{rejected}");
    for (inside, outside) in [("/a/../b", "/b"), ("/", "/b"), ("a", "b")] {
        let rejected = mesos(None, &[(inside, outside)]);
        assert!(rejected.is_err(), "{inside} {outside}");
    }
    let data = |data: &str| {
        message(&|c| {
            let executor = c.executor.as_mut().expect("the fixture has one");
            executor.data = Some(data.to_owned());
        })
    };
    for requests in [
        r#"{"container": {"docker": {"image": "x"}}}"#,
        r#"{"container": {"image": {"name": "x"}}}"#,
        r#"{"container": {"volumes": [{}]}}"#,
    ] {
        let rejected = data(requests).unwrap_err();
        assert!(rejected.contains("'container'"), "{rejected}");
    }
    for plain in [
        r#"{"container": {"volumes": [], "image": null}}"#,
        "{}",
        "none",
    ] {
        assert_eq!(data(plain), Ok(()), "{plain}");
    }
}

#[test]
fn resources_must_be_positive_and_unique() {
    assert_eq!(
        rejection(|c| c.resources.cpus = MilliCpus(0)),
        "num_cpus must be greater than 0.0"
    );
    assert_eq!(
        rejection(|c| c.resources.ram_mb = -1),
        "ram_mb must be greater than 0.0"
    );
    assert_eq!(
        rejection(|c| c.resources.disk_mb = 0),
        "disk_mb must be greater than 0.0"
    );
    assert_eq!(
        rejection(|c| c.names_gpus = true),
        "GPU resource support is disabled in this cluster."
    );
    let repeated = BTreeSet::from([ResourceKind::Ram, ResourceKind::Cpu]);
    let rejected = Rules::default().populate(&mut config(), 1, &repeated);
    assert_eq!(
        rejected,
        Err(Invalid::new(
            "Multiple resource values are not supported for CPU, RAM".to_owned()
        ))
    );
}

#[test]
fn fetcher_uris_and_volumes_require_flags() {
    let uri = FetcherUri {
        value: "http://x".to_owned(),
        extract: None,
        cache: None,
        output_file: None,
    };
    assert_eq!(
        rejection(|c| c.fetcher_uris = BTreeSet::from([uri])),
        "Mesos Fetcher for individual jobs is disabled in this cluster."
    );
    let volume = Volume {
        container_path: "/a".to_owned(),
        host_path: "/b".to_owned(),
        mode: VolumeMode::ReadOnly,
    };
    let container = Container::Mesos {
        image: None,
        volumes: vec![volume],
    };
    let with_volume = TaskConfig {
        container,
        ..config()
    };
    let message = "This scheduler is configured to disallow container volumes.";
    let rejected = Rules::default().check_volumes(&with_volume);
    let expected = Invalid::lifted_by("allow_container_volumes", true, message);
    assert_eq!(rejected, Err(expected));
}

#[test]
fn sla_policy_requires_large_production_job() {
    let preferred = |policy: SlaPolicy| {
        |c: &mut TaskConfig| {
            c.tier = Some("preferred".to_owned());
            c.sla_policy = Some(policy);
        }
    };
    let count = |count, duration_secs| SlaPolicy::Count {
        count,
        duration_secs,
    };
    let percent = |percent: i64| SlaPolicy::Percentage {
        milli_percent: percent * 1000,
        duration_secs: 60,
    };
    assert_eq!(
        rejection(|c| c.sla_policy = Some(count(1, 1))),
        "Tier 'preemptible' does not support SlaPolicy."
    );
    let rules = Rules::default();
    assert!(verdict(&rules, preferred(count(19, 7200))).is_ok());
    assert!(rejection(preferred(count(20, 1))).starts_with("Current CountSlaPolicy: count=20"));
    assert!(rejection(preferred(count(19, 7201))).starts_with("CountSlaPolicy: durationSecs=7201"));
    assert!(verdict(&rules, preferred(percent(95))).is_ok());
    assert!(rejection(preferred(percent(96))).starts_with("Current PercentageSlaPolicy"));
    assert!(rejection(preferred(percent(i64::MAX / 1000))).starts_with("Current Percentage"));

    let mut small = config();
    preferred(count(1, 1))(&mut small);
    let rejected = rules.populate(&mut small, 19, &BTreeSet::new());
    let message =
        "Job with fewer than 20 instances cannot have Percentage/Count SlaPolicy.".to_owned();
    let expected = Invalid::lifted_by("min_required_instances_for_sla_check", 19, message);
    assert_eq!(rejected, Err(expected));
}

#[test]
fn links_to_well_known_ports_are_filled_in() {
    let rules = Rules::default();
    let ports = |c: &mut TaskConfig| {
        c.port_names = ["http", "admin"].map(str::to_owned).into();
    };
    let links = verdict(&rules, ports).expect("fine").task_links;
    let expected = BTreeMap::from([("http".to_owned(), "http://%host%:%port:http%".to_owned())]);
    assert_eq!(links, expected);
    let given = BTreeMap::from([("a".to_owned(), "b".to_owned())]);
    let links = verdict(&rules, |c| {
        ports(c);
        c.task_links.clone_from(&given);
    });
    assert_eq!(links.expect("fine").task_links, given);
}

#[test]
fn environment_must_match_the_entire_pattern() {
    let rules = Rules::default();
    let check = |environment: &str| {
        let key = JobKey::new("www", environment, "web").expect("a key");
        rules.check_key(&key).map_err(|invalid| invalid.message)
    };
    for good in ["prod", "devel", "test", "staging", "staging12"] {
        assert_eq!(check(good), Ok(()), "{good}");
    }
    assert_eq!(
        check("prod2"),
        Err(r"Job environment prod2 doesn't match: ^(prod|devel|test|staging\d*)$".to_owned())
    );
    let rule = EnvironmentRule::new("a|b").expect("a pattern");
    assert!(rule.check("b").is_ok() && rule.check("ab").is_err());
    assert!(EnvironmentRule::new("(").is_err());
}

#[test]
fn key_length_is_limited_to_fit_task_ids() {
    let key = JobKey::new("www", "prod", &"x".repeat(194)).expect("a key");
    assert!(Rules::default().check_key(&key).is_err());
    let key = JobKey::new("www", "prod", &"x".repeat(193)).expect("a key");
    assert!(Rules::default().check_key(&key).is_ok());
    let mut rng = aurora_base::rng::Rng::from_seed(1);
    assert!(TaskId::fresh(&key, u32::MAX, &mut rng).as_str().len() <= 255);
}

#[test]
fn owners_are_identifiers() {
    assert!(check_owner("jane-doe").is_ok());
    assert!(check_owner("").is_err());
}

#[test]
fn container_types_parse_by_name() {
    for kind in [ContainerType::Docker, ContainerType::Mesos] {
        assert_eq!(ContainerType::from_name(&kind.to_string()), Some(kind));
    }
    assert_eq!(
        ContainerType::from_name("mesos"),
        Some(ContainerType::Mesos)
    );
    assert_eq!(ContainerType::from_name("LXC"), None);
}

#[test]
fn oversized_configurations_are_rejected() {
    type Change = fn(&mut TaskConfig);
    let long = || "x".repeat(20_000);
    let cases: &[(&str, Change)] = &[
        ("at most 1000 ports", |c| {
            c.port_names = (0..1_001).map(|n| n.to_string()).collect();
        }),
        ("Port name \"\"", |c| {
            c.port_names.insert(String::new());
        }),
        ("Port name \"a\\nb\"", |c| {
            c.port_names.insert("a\nb".into());
        }),
        ("at most 1000 metadata entries", |c| {
            let one = |n: u32| Metadata {
                key: n.to_string(),
                value: String::new(),
            };
            c.metadata = (0..1_001).map(one).collect();
        }),
        ("Limit constraint rack must not be negative", |c| {
            c.constraints.insert(Constraint {
                name: "rack".into(),
                kind: ConstraintKind::Limit(-1),
            });
        }),
        ("at most 1000 task links", |c| {
            let one = |n: u32| (n.to_string(), String::new());
            c.task_links = (0..1_001).map(one).collect();
        }),
        ("delaySecs must not be negative", |c| {
            c.partition_policy = Some(PartitionPolicy {
                reschedule: true,
                delay_secs: -1,
            });
        }),
        ("Executor data must be at most 1048576 bytes", |c| {
            if let Some(executor) = &mut c.executor {
                executor.data = Some("x".repeat((1 << 20) + 1));
            }
        }),
    ];
    for (part, change) in cases {
        let message = rejection(change);
        assert!(message.contains(part), "{part}: {message}");
    }
    let email = rejection(|c| c.contact_email = Some(long()));
    assert_eq!(email, "Contact email must be at most 16384 bytes.");
    assert!(verdict(&Rules::default(), |c| c.contact_email = Some("a@b".into())).is_ok());
}
