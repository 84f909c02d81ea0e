use super::*;
use crate::{Value, api};
use aurora_base::rng::Rng;
use proptest::prelude::*;

fn key() -> api::JobKey {
    api::JobKey {
        role: Some("www".to_owned()),
        environment: Some("prod".to_owned()),
        name: Some("web".to_owned()),
    }
}

proptest! {
    #[test]
    fn conversion_is_idempotent(seed: u64) {
        let config = api::TaskConfig {
            job: Some(key()),
            notify_format: seed.is_multiple_of(2).then(|| "teams".to_owned()),
            ..api::TaskConfig::sample(&mut Rng::from_seed(seed))
        };
        if let Ok(first) = task_config(&config) {
            let wire = task_config_to_wire(&first);
            let again = task_config(&wire).map(|mut again| {
                // Amounts that are too large for the model do not round-trip.
                again.resources = first.resources;
                again
            });
            prop_assert_eq!(again, Ok(first));
        }
    }
}

#[test]
fn secret_file_without_its_secret_is_kept_for_validation() {
    let config = aurora_model::RuntimeConfig {
        secret_files: vec![aurora_model::SecretFile {
            name: "db".to_owned(),
            path: "password".to_owned(),
            variable: None,
        }],
        ..Default::default()
    };
    let wire = runtime_config_to_wire(&config);
    assert_eq!(runtime_config(wire.as_ref()), Ok(config));
}

#[test]
fn every_status_round_trips() {
    for status in api::ScheduleStatus::ALL {
        assert_eq!(status_to_wire(schedule_status(*status)), *status);
        assert_eq!(schedule_status(*status).name(), status.name());
    }
    assert_eq!(
        aurora_model::ScheduleStatus::ALL.len(),
        api::ScheduleStatus::ALL.len()
    );
}

#[test]
fn invalid_job_key_error_shows_available_parts() {
    let bad = api::JobKey {
        name: None,
        ..key()
    };
    let error = job_key(Some(&bad)).expect_err("no name");
    assert_eq!(error.to_string(), "Job key www/prod/null is invalid.");
    let error = job_key(None).expect_err("no key");
    assert_eq!(error.to_string(), "Job key null is invalid.");
    let long = api::JobKey {
        name: Some("x".repeat(256)),
        ..key()
    };
    assert!(job_key(Some(&long)).is_err());
}

#[test]
fn negative_instance_ids_match_no_instance() {
    let ids = instance_ids(&[-1, 3]);
    assert_eq!(ids.len(), 2);
    assert!(ids.contains(&3) && ids.contains(&u32::MAX));
}

#[test]
fn resources_preserve_millicores_and_port_names() {
    let config = api::TaskConfig {
        job: Some(key()),
        resources: vec![
            api::Resource::NamedPort("http".to_owned()),
            api::Resource::NumCpus(0.1),
            api::Resource::NumGpus(0),
            api::Resource::RamMb(128),
        ],
        ..api::TaskConfig::default()
    };
    let config = task_config(&config).expect("only the key is required");
    assert_eq!(config.resources.cpus, aurora_model::MilliCpus(100));
    assert_eq!((config.resources.ports, config.names_gpus), (1, true));
    let expected = [
        api::Resource::NumCpus(0.1),
        api::Resource::RamMb(128),
        api::Resource::DiskMb(0),
        api::Resource::NamedPort("http".to_owned()),
        api::Resource::NumGpus(0),
    ];
    assert_eq!(task_config_to_wire(&config).resources, expected);
}
