//! Agents that discover their cluster's schedulers, and encounter those of another cluster.

use super::*;
use aurora_agent::session::AgentKey;
use aurora_net::keys;
use aurora_protocol::agent::Membership;

#[derive(Default, Debug)]
struct TestCluster {
    membership: Mutex<Membership>,
    retired: Mutex<BTreeSet<AgentId>>,
}

impl ClusterSource for TestCluster {
    fn membership(&self) -> Membership {
        self.membership.lock().unwrap().clone()
    }

    fn retired_agents(&self) -> BTreeSet<AgentId> {
        self.retired.lock().unwrap().clone()
    }

    fn knows(&self, _agent: &AgentId, _host: &str) -> bool {
        self.membership().knows_agent
    }
}

struct Member {
    side: TestScheduler,
    cluster: Arc<TestCluster>,
    _trigger: ShutdownTrigger,
}

impl Member {
    async fn start(cluster: &str) -> Self {
        let side = side(EmbeddedOptions::default()).await;
        let (_trigger, shutdown) = Shutdown::new();
        let source = Arc::<TestCluster>::default();
        source.membership.lock().unwrap().cluster = cluster.to_owned();
        side.driver
            .follow_cluster(Arc::clone(&source) as _, shutdown);
        Self {
            side,
            cluster: source,
            _trigger,
        }
    }

    fn change(&self, change: impl FnOnce(&mut Membership)) {
        change(&mut self.cluster.membership.lock().unwrap());
        self.side.driver.shared.registry.refresh_cluster();
    }

    fn address(&self) -> String {
        self.side.address.to_string()
    }
}

async fn reports(agent: &Agent, text: &str) {
    until(text, || agent.status.summary().contains(text)).await;
}

#[test]
fn agent_follows_membership_changes_while_connected() {
    rt::block_on(async {
        let (first, second) = (Member::start("x").await, Member::start("x").await);
        let removed = Member::start("x").await;
        first.side.driver.lead(1);
        let agent = agent(&Arc::default(), config(&[first.side.address], 1));
        first.side.up().await;
        first.change(|it| it.addresses = vec![second.address(), removed.address()]);
        second.side.driver.lead(2);
        second.side.up().await;
        for member in [&first, &second] {
            member.change(|it| it.addresses = vec![second.address()]);
        }
        second
            .cluster
            .retired
            .lock()
            .unwrap()
            .insert(AgentId::new("a1"));
        reports(&agent, "Removed from the cluster").await;
        // Readmission makes the agent register again.
        second.cluster.retired.lock().unwrap().clear();
        second.side.up().await;
        second.side.driver.step_down();
        reports(&agent, &format!("{}: this scheduler", second.address())).await;
        assert!(!agent.status.summary().contains(&removed.address()));
    });
}

#[test]
fn other_cluster_cannot_adopt_agent_with_tasks() {
    rt::block_on(async {
        let (own, other) = (Member::start("x").await, Member::start("y").await);
        let disk = Arc::default();
        own.side.driver.lead(1);
        let agent = agent(&disk, config(&[own.side.address, other.side.address], 1));
        let (offer, _) = own.side.up().await;
        own.side.launch(&offer, offer.session, 0);
        own.side.status().await;
        other.side.driver.lead(100);
        drop(own);
        reports(&agent, "it leads another cluster").await;
        assert!(other.side.events.is_empty());
        assert_eq!(disk.lock().unwrap().term, 1);
        // A restored log has a record of the agent.
        other.change(|it| it.knows_agent = true);
        other.side.up().await;
        assert_eq!(disk.lock().unwrap().term, 100);
    });
}

#[test]
fn agent_adopted_by_blank_log_returns_to_its_cluster() {
    rt::block_on(async {
        let (own, blank) = (Member::start("x").await, Member::start("y").await);
        let (next, disk) = (Member::start("x").await, Arc::default());
        blank.change(|it| it.is_blank = true);
        own.side.driver.lead(1);
        let agent = agent(&disk, config(&[own.side.address, blank.side.address], 1));
        own.side.up().await;
        blank.side.driver.lead(100);
        own.side.driver.step_down();
        reports(&agent, "it leads another cluster").await;
        drop(own);
        let (offer, _) = blank.side.up().await;
        blank.side.launch(&offer, offer.session, 0);
        blank.side.status().await;
        assert_eq!(disk.lock().unwrap().term, 1);
        next.side.driver.lead(2);
        blank.side.driver.set_leader(Some(next.address()));
        blank.side.driver.step_down();
        next.side.up().await;
        assert_eq!(disk.lock().unwrap().term, 2);
    });
}

#[test]
fn key_file_is_reloaded() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        let dir = aurora_testkit::temp_dir("key");
        let file = dir.path().join("agent.key");
        let mut config = config(&[side.address], 1);
        config.key = AgentKey::from_file(file.clone());
        side.driver.lead(1);
        let agent = agent(&Arc::default(), config);
        reports(&agent, "cannot open").await;
        keys::save(&file, &key(2), None).unwrap();
        reports(&agent, "does not hold the same agent key").await;
        std::fs::remove_file(&file).unwrap();
        keys::save(&file, &key(1), None).unwrap();
        side.up().await;
        // An accepted key stays in use if the file later holds a wrong one.
        std::fs::remove_file(&file).unwrap();
        keys::save(&file, &key(2), None).unwrap();
        side.driver.lead(2);
        side.up().await;
    });
}
