//! Tests of the whole agent, with a real host in an empty work directory.

use super::host::{HostConfig, HostError};
use super::resources::{parse_attributes, parse_resources};
use super::session::{Drain, Timing};
use super::{AgentError, AgentOptions, run};
use aurora_driver::embedded::{EmbeddedDriver, EmbeddedOptions};
use aurora_model::{AgentState, ObserverPort};
use aurora_net::Protocol;
use aurora_net::keys::{KeyKind, SecretKey};
use aurora_net::listener::{ListenLimits, PeerListener};
use aurora_net::rt::{self, Shutdown};
use aurora_protocol::driver::{Driver, DriverEvent};
use aurora_testkit::temp_dir;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

fn key() -> SecretKey {
    SecretKey::from_bytes(KeyKind::Agent, [1; 32])
}

fn options(work_dir: &Path, scheduler: SocketAddr, observer: SocketAddr) -> AgentOptions {
    AgentOptions {
        host: HostConfig::new(work_dir.to_owned(), PathBuf::from("/bin/false"), "h1"),
        schedulers: vec![scheduler.to_string()],
        key: key().into(),
        resources: parse_resources("cpus:2;mem:512;disk:100;ports:[31000-31009]").unwrap(),
        attributes: parse_attributes("rack:r1").unwrap(),
        observer: Some(observer),
        observer_tls: None,
        access: std::sync::Arc::default(),
        kill_tasks_on_exit: true,
        drain: Default::default(),
        timing: Timing::default(),
        revocable: Default::default(),
    }
}

fn any() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

#[test]
fn agent_offers_its_host_and_stops_on_shutdown() {
    rt::block_on(async {
        let limits = ListenLimits::default();
        let mut listener = PeerListener::bind(any(), limits).await.unwrap();
        let scheduler = listener.local_addr().unwrap();
        let (_serving, shutdown) = Shutdown::new();
        let incoming = listener.route(Protocol::Agent);
        rt::spawn("listener", listener.run(shutdown.clone())).detach();
        let options_of_driver = EmbeddedOptions::default();
        let (driver, events) = EmbeddedDriver::start(key(), incoming, options_of_driver, shutdown);
        driver.lead(1);
        let temp = temp_dir("agent");
        let dir = temp.path().join("work");
        let drain = Drain::default();
        let (trigger, stop) = Shutdown::new();
        let mut own = options(&dir, scheduler, any());
        own.drain = drain.clone();
        // The agents of other tests bind their link ports in the usual range, which would reduce the offer.
        own.resources = parse_resources("cpus:2;mem:512;disk:100;ports:[30990-30999]").unwrap();
        let agent = rt::spawn("agent", run(own, stop, |_| {}));
        let event = rt::timeout(TIMEOUT, events.recv()).await.unwrap().unwrap();
        let DriverEvent::AgentUp { offer, tasks } = event else {
            panic!("not an AgentUp: {event:?}");
        };
        assert_eq!((offer.host.as_str(), tasks.len()), ("h1", 0));
        assert_eq!((offer.total.cpus.0, offer.total.ports), (2000, 9));
        assert!(
            offer
                .profile
                .link_port
                .is_some_and(|it| !offer.ports.contains(it))
        );
        let names: Vec<&str> = offer.attributes.iter().map(|a| a.name.as_str()).collect();
        assert_eq!(names, ["host", "rack"]);
        assert_ne!(offer.profile.observer, ObserverPort::Default);
        // Draining and resuming keep the same session.
        for (on, state) in [(true, AgentState::Draining), (false, AgentState::Ready)] {
            drain.set(on).unwrap();
            assert_eq!(dir.join("draining").exists(), on);
            let mut event = rt::timeout(TIMEOUT, events.recv()).await.unwrap().unwrap();
            if let DriverEvent::AgentDisconnected(_) = event {
                event = rt::timeout(TIMEOUT, events.recv()).await.unwrap().unwrap();
            }
            let DriverEvent::AgentUp { offer: next, .. } = event else {
                panic!("not an AgentUp: {event:?}");
            };
            assert_eq!((next.session, next.profile.state), (offer.session, state));
        }
        // The work directory is locked while the agent runs.
        let (_other, never) = Shutdown::new();
        let second = run(options(&dir, scheduler, any()), never, |_| {}).await;
        assert!(
            matches!(second, Err(AgentError::Host(HostError::InUse(_)))),
            "{second:?}"
        );
        trigger.fire();
        assert!(rt::timeout(TIMEOUT, agent.join()).await.unwrap().is_ok());
    });
}

#[test]
fn busy_observer_port_is_retried_without_stopping_the_agent() {
    let taken = TcpListener::bind(any()).unwrap();
    let address = taken.local_addr().unwrap();
    let (trigger, shutdown) = Shutdown::new();
    let temp = temp_dir("agent");
    let dir = temp.path().join("work");
    rt::block_on(async {
        let agent = rt::spawn(
            "agent",
            run(options(&dir, any(), address), shutdown, |_| {}),
        );
        let is_there = async |what: &dyn Fn() -> bool| {
            while !what() {
                rt::sleep(Duration::from_millis(10)).await;
            }
        };
        let (runs, serves) = (
            || dir.join("agent_id").exists(),
            || TcpStream::connect(address).is_ok(),
        );
        rt::timeout(TIMEOUT, is_there(&runs)).await.unwrap();
        drop(taken);
        rt::timeout(TIMEOUT, is_there(&serves)).await.unwrap();
        trigger.fire();
        assert!(rt::timeout(TIMEOUT, agent.join()).await.unwrap().is_ok());
    });
}
