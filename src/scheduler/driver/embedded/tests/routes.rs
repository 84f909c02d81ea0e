//! Delivery of route tables.

use super::*;
use aurora_model::ExposedPort;
use aurora_protocol::routes::Route;

fn table(port: u16) -> Arc<RouteTable> {
    let routes = vec![Route {
        job: JobKey::new("www", "prod", "web").unwrap(),
        exposed: ExposedPort {
            name: "http".to_owned(),
            port,
            is_public: false,
            check: None,
            uses_proxy_protocol: false,
            users: Vec::new(),
            drain_secs: 0,
            target: None,
            is_http: false,
        },
        backends: Vec::new(),
        linked: Vec::new(),
        peers: Vec::new(),
        is_host_local: false,
        is_http: false,
        is_watched: false,
        domains: Default::default(),
        is_restricted: false,
        task_ports: Vec::new(),
    }];
    Arc::new(RouteTable {
        routes,
        ..RouteTable::default()
    })
}

async fn connect(side: &TestScheduler, name: &str) -> Connection {
    let (fake, _reports) = Fake::new(name, &Arc::default());
    let hello = session::hello(&fake, &config(&[side.address], 1), &Default::default());
    let stream = TcpStream::connect(side.address).await.unwrap();
    let dialed = frames::dial(stream, Protocol::Agent, &key(1), 1 << 20, TIMEOUT).await;
    let mut connection = dialed.unwrap();
    let (last, reports) = (true, Vec::new());
    let tasks = AgentMessage::Tasks { last, reports };
    for message in [AgentMessage::Hello(Box::new(hello)), tasks] {
        let bytes = message.encode().unwrap();
        connection.writer.send(&bytes).await.unwrap();
    }
    side.up().await;
    connection
}

/// Sends a kill order and returns the last table that arrives before it.
async fn table_before_kill(
    side: &TestScheduler,
    name: &str,
    connection: &mut Connection,
) -> Option<Arc<RouteTable>> {
    let (agent, task) = (AgentId::new(name), task(0));
    side.driver.command(DriverCommand::Kill { agent, task });
    let mut last = None;
    loop {
        let bytes = soon("an order", connection.reader.receive()).await.unwrap();
        if let SchedulerMessage::Order { order, .. } = SchedulerMessage::decode(&bytes).unwrap() {
            let Order::Routes(table) = order else {
                return last;
            };
            last = Some(Arc::new(table));
        }
    }
}

#[test]
fn latest_table_precedes_later_orders() {
    rt::block_on(async {
        let options = EmbeddedOptions {
            orders: 8,
            ..EmbeddedOptions::default()
        };
        let side = side(options).await;
        side.driver.lead(1);
        side.driver.set_routes(table(1));
        let mut new = connect(&side, "new").await;
        assert_eq!(
            table_before_kill(&side, "new", &mut new).await,
            Some(table(1))
        );
        (2..=1_000).for_each(|port| side.driver.set_routes(table(port)));
        assert_eq!(
            table_before_kill(&side, "new", &mut new).await,
            Some(table(1_000))
        );

        side.driver.lead(2);
        let mut new = connect(&side, "new").await;
        assert_eq!(table_before_kill(&side, "new", &mut new).await, None);
    });
}

#[test]
fn idle_agent_keeps_reporting_during_a_watch() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(1);
        let mut watched = RouteTable::clone(&table(1));
        watched.routes[0].is_watched = true;
        side.driver.set_routes(Arc::new(watched));
        let _agent = agent(&Arc::default(), config(&[side.address], 1));
        let reports = async {
            for _ in 0..3 {
                while !matches!(side.event().await, DriverEvent::Traffic { .. }) {}
            }
        };
        soon("three reports", reports).await;
    });
}
