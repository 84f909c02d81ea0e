//! The default network of jobs that run an image.

use super::*;

fn image(name: &str, network: Option<&str>) -> JobConfiguration {
    let mut job = description(name);
    let task = job.task_config.as_mut().unwrap();
    let image = DockerImage {
        name: Some("nginx".to_owned()),
        tag: Some("1".to_owned()),
    };
    task.container = Some(Container::Mesos(MesosContainer {
        image: Some(Image::Docker(image)),
        ..MesosContainer::default()
    }));
    task.executor_config.as_mut().unwrap().data = Some(r#"{"task": {"processes": []}}"#.to_owned());
    task.runtime = Some(RuntimeConfig {
        network: network.map(str::to_owned),
        ..RuntimeConfig::default()
    });
    job
}

#[test]
fn only_new_image_jobs_of_a_new_installation_default_to_a_private_network() {
    let network = |is_on, job: JobConfiguration| {
        let mut tables = Tables::default();
        for (name, network) in [("stored", None), ("private", Some("private"))] {
            let add = Op::AddTasks {
                config: validate::job(&Rules::default(), &image(name, network))
                    .unwrap()
                    .task,
                tasks: vec![(0, aurora_model::TaskId::new(name))],
                event: event(aurora_model::ScheduleStatus::Pending, 1),
            };
            tables.apply(&add).unwrap();
        }
        let mut config = ApiConfig::default();
        config.expose.has_private_networks = is_on;
        config.rules.allow_docker_parameters = true;
        config
            .rules
            .container_types
            .insert(aurora_policy::validate::ContainerType::Docker);
        let api = Api::new(
            Handle::scripted(tables, View::default(), |_, _| unreachable!()),
            config,
        );
        api.validate_job(&job)
            .unwrap()
            .task
            .runtime
            .network
            .map(aurora_model::Network::name)
    };
    assert_eq!(network(true, image("new", None)), Some("private"));
    assert_eq!(network(true, image("new", Some("host"))), Some("host"));
    assert_eq!(network(true, image("stored", None)), None);
    assert_eq!(
        network(true, image("stored", Some("private"))),
        Some("private")
    );
    assert_eq!(network(true, description("processes")), None);
    assert_eq!(network(false, image("new", None)), None);
    assert_eq!(network(false, image("private", None)), Some("private"));
    for (parameter, expected) in [("publish", Some("private")), ("network", None)] {
        let mut job = image("new", None);
        let (name, value) = (Some(parameter.to_owned()), Some("80:80".to_owned()));
        job.task_config.as_mut().unwrap().container = Some(Container::Docker(DockerContainer {
            image: Some("nginx".to_owned()),
            parameters: vec![DockerParameter { name, value }],
        }));
        assert_eq!(network(true, job), expected);
    }

    let mut announced = image("announced", Some("private"));
    let data = r#"{"task": {"processes": []}, "announce": {"primary_port": "http"}}"#;
    announced
        .task_config
        .as_mut()
        .unwrap()
        .executor_config
        .as_mut()
        .unwrap()
        .data = Some(data.to_owned());
    let (api, _) = services(Tables::default(), View::default(), Ok(Reply::invalid("")));
    let rejected = api
        .check_exposed_ports(&api.validate_job(&announced).unwrap().task)
        .unwrap_err();
    assert!(rejected.message.contains("network='host'"), "{rejected}");

    let mut plain = image("plain", Some("private"));
    plain.task_config.as_mut().unwrap().container = None;
    let rejected = validate::job(&Rules::default(), &plain).unwrap_err();
    assert!(rejected.message.contains("requires an image"), "{rejected}");
}

#[test]
fn isolated_job_closes_its_other_ports_once_that_can_be_stored() {
    let validated = |level, is_isolated: bool| {
        let mut job = image("web", None);
        let task = job.task_config.as_mut().unwrap();
        task.container = None;
        let data = r#"{"task": {"processes": [{"name": "a", "cmdline": "b"}]}}"#;
        task.executor_config.as_mut().unwrap().data = Some(data.to_owned());
        task.runtime.as_mut().unwrap().isolation = is_isolated.then(Default::default);
        let mut tables = Tables::default();
        tables.set_level(level);
        let (api, _) = services(tables, View::default(), Ok(Reply::invalid("")));
        api.validate_job(&job).unwrap().task
    };
    let (old, new) = (validated(9, true), validated(10, true));
    assert!(new.runtime.closes_other_ports);
    assert!(!old.runtime.closes_other_ports);
    assert!(!validated(10, false).runtime.closes_other_ports);
    // An unchanged file restarts no service, and repeats no batch job.
    assert!(aurora_policy::update::is_same_config(&old, &new));
}
