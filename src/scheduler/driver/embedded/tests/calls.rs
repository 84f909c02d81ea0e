//! Task calls, with the test acting as the agent.

use super::*;
use aurora_protocol::task_calls::{CallMessage, MESSAGE_BYTES_MAX};

/// Starts a listener and a relay for task calls.
async fn start_relay() -> (SocketAddr, TaskCalls, ShutdownTrigger) {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let limits = ListenLimits::default();
    let mut listener = PeerListener::bind(any, limits).await.unwrap();
    let address = listener.local_addr().unwrap();
    let incoming = listener.route(Protocol::Calls);
    let (trigger, shutdown) = Shutdown::new();
    rt::spawn("listener", listener.run(shutdown.clone())).detach();
    (
        address,
        TaskCalls::start(key(1), incoming, shutdown),
        trigger,
    )
}

async fn dial(address: SocketAddr, agent: &str) -> Connection {
    let stream = TcpStream::connect(address).await.unwrap();
    let key = key(1);
    let dialed = frames::dial(stream, Protocol::Calls, &key, MESSAGE_BYTES_MAX, TIMEOUT);
    let mut connection = dialed.await.unwrap();
    let hello = CallMessage::Hello(agent.to_owned());
    connection.writer.send(&hello.encode()).await.unwrap();
    connection
}

async fn next(connection: &mut Connection) -> CallMessage {
    let bytes = soon("a message", connection.reader.receive())
        .await
        .unwrap();
    CallMessage::decode(&bytes).unwrap()
}

/// Retries a call until the agent has registered.
async fn call(calls: &TaskCalls, text: &str) -> Result<Vec<u8>, CallError> {
    let agent = AgentId::new("a1");
    loop {
        match calls.call(&agent, text.into(), TIMEOUT).await {
            Err(CallError::NotConnected) => rt::sleep(Duration::from_millis(2)).await,
            response => return response,
        }
    }
}

#[test]
fn responses_match_calls_and_abandoned_calls_are_cancelled() {
    rt::block_on(async {
        let (address, calls, _trigger) = start_relay().await;
        let nobody = calls.call(&AgentId::new("a1"), Vec::new(), TIMEOUT).await;
        assert_eq!(nobody, Err(CallError::NotConnected));
        let mut agent = dial(address, "a1").await;
        let calling = |text: &'static str| {
            let calls = calls.clone();
            rt::spawn("call", async move { call(&calls, text).await })
        };
        let one = calling("one");
        let CallMessage::Call(first, text) = next(&mut agent).await else {
            panic!("a call");
        };
        assert_eq!(text, b"one");
        let two = calling("two");
        let CallMessage::Call(second, _) = next(&mut agent).await else {
            panic!("a call");
        };
        // Respond out of order.
        for (id, text) in [(second, "2"), (99, "nobody's"), (first, "1")] {
            let response = CallMessage::Response(id, text.into());
            agent.writer.send(&response.encode()).await.unwrap();
        }
        assert_eq!(one.join().await, Ok(b"1".to_vec()));
        assert_eq!(two.join().await, Ok(b"2".to_vec()));
        let three = calling("three");
        let CallMessage::Call(third, _) = next(&mut agent).await else {
            panic!("a call");
        };
        three.cancel().await;
        assert_eq!(next(&mut agent).await, CallMessage::Cancel(third));
    });
}

#[test]
fn disconnect_fails_call_and_timeout_closes_connection() {
    rt::block_on(async {
        let (address, calls, _trigger) = start_relay().await;
        let mut agent = dial(address, "a1").await;
        let own = calls.clone();
        let cut = rt::spawn("call", async move {
            own.call(&AgentId::new("a1"), Vec::new(), TIMEOUT).await
        });
        // The call may have been made before the agent registered.
        let received = async { Some(next(&mut agent).await) };
        let rejected = async {
            rt::sleep(Duration::from_millis(200)).await;
            None
        };
        drop(received.or(rejected).await);
        drop(agent);
        assert_eq!(
            soon("the end", cut.join()).await,
            Err(CallError::NotConnected)
        );
        let mut silent = dial(address, "a1").await;
        let limit = Duration::from_millis(50);
        let late = loop {
            match calls.call(&AgentId::new("a1"), Vec::new(), limit).await {
                Err(CallError::NotConnected) => rt::sleep(Duration::from_millis(2)).await,
                late => break late,
            }
        };
        assert_eq!(late, Err(CallError::TimedOut));
        loop {
            if soon("the end", silent.reader.receive()).await.is_err() {
                break;
            }
        }
    });
}
