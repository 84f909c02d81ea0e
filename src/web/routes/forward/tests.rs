//! A follower against scripted leaders. Real ensembles are in `tests/e2e/ensemble/forward.rs`.

use super::link::{self, Frame, Message, ResponseHead};
use crate::fixture::{TestRoutes, cluster, request, site_with, unpack};
use aurora_base::clock::Instant;
use aurora_base::sync::Mutex;
use aurora_engine::view::View;
use aurora_middleware::state::ForwardOptions;
use aurora_middleware::state::Source;
use aurora_net::Protocol;
use aurora_net::frames::Connection;
use aurora_net::http1::{Handler, HandlerOutcome, Method, Peer};
use aurora_net::keys::{KEY_BYTES, KeyKind, SecretKey};
use aurora_net::listener::{ListenLimits, PeerListener};
use aurora_net::rt::{self, Fiber, Shutdown};
use aurora_storage::Tables;
use futures_lite::FutureExt;
use futures_lite::future::poll_once;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const BROWSER: (&str, &str) = ("accept", "text/html,*/*");
const WITH_ID: (&str, &str) = ("x-aurora-request-id", "7");

fn key() -> SecretKey {
    SecretKey::from_bytes(KeyKind::Replica, [7; KEY_BYTES])
}

/// The leader as known to the follower.
#[derive(Clone, Default)]
struct Election(Arc<Mutex<Option<String>>>);

impl Election {
    fn elect(&self, address: &str) {
        *self.0.lock() = Some(address.to_owned());
    }

    fn follower(&self, includes_api_clients: bool) -> TestRoutes {
        let election = self.clone();
        site_with(cluster(), |state| {
            state.source = Arc::new(self.clone());
            state.forwarding = Some(ForwardOptions {
                key: key(),
                incoming: async_channel::bounded(1).1,
                leader_address: Arc::new(move || election.0.lock().clone()),
                includes_api_clients,
            });
        })
    }
}

impl Source for Election {
    fn tables(&self) -> Arc<Tables> {
        Arc::default()
    }

    fn view(&self) -> Arc<View> {
        Arc::new(View {
            leader: self.0.lock().clone(),
            replica: "VOTING",
            ..View::default()
        })
    }

    fn last_turn(&self) -> Instant {
        Instant::ZERO
    }
}

#[derive(Clone)]
enum Script {
    Respond,
    /// Responds once on each link, then closes it.
    RespondOnce,
    /// Freezes before or after receiving the body, at which point the successor is elected.
    Freeze {
        has_run: bool,
        election: Election,
        successor: String,
    },
}

struct Leader {
    address: String,
    links: Arc<AtomicUsize>,
    _running: Fiber<()>,
}

impl Leader {
    fn start(script: Script) -> Self {
        let binding = PeerListener::bind(([127, 0, 0, 1], 0).into(), ListenLimits::default());
        let mut listener = rt::block_on(binding).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let incoming = listener.route(Protocol::Forward);
        let links = Arc::<AtomicUsize>::default();
        let count = Arc::clone(&links);
        let running = rt::spawn("scripted leader", async move {
            let (_trigger, shutdown) = Shutdown::new();
            let accepting = async {
                while let Ok(incoming) = incoming.recv().await {
                    let (link, _slot) = incoming.handshake(&key(), 1 << 20).await.unwrap();
                    count.fetch_add(1, Ordering::Relaxed);
                    drop(script.play(link).await);
                }
            };
            listener.run(shutdown).or(accepting).await;
        });
        Self {
            address,
            links,
            _running: running,
        }
    }
}

impl Script {
    async fn play(&self, mut link: Connection) -> io::Result<()> {
        let Connection { reader, writer, .. } = &mut link;
        loop {
            link::receive(reader).await?;
            self.freeze_if(false).await;
            link::send(writer, &Message::Ready).await?;
            let Frame::Data(body) = link::receive(reader).await? else {
                return Err(link::unexpected());
            };
            self.freeze_if(true).await;
            let head = ResponseHead {
                status: 202,
                headers: Vec::new(),
                is_streamed: false,
            };
            link::feed(writer, &Message::Response(head));
            link::send_data(writer, &body).await?;
            if matches!(self, Self::RespondOnce) {
                return Ok(());
            }
        }
    }

    async fn freeze_if(&self, is_after_body: bool) {
        if let Self::Freeze {
            has_run,
            election,
            successor,
        } = self
            && *has_run == is_after_body
        {
            election.elect(successor);
            pending().await
        }
    }
}

fn follower_of(leader: &Leader, includes_api_clients: bool) -> TestRoutes {
    let election = Election::default();
    election.elect(&leader.address);
    election.follower(includes_api_clients)
}

#[test]
fn browsers_are_forwarded_and_api_clients_redirected() {
    let leader = Leader::start(Script::Respond);
    let follower = follower_of(&leader, false);
    let status = |path, headers: &[_]| unpack(follower.send(Method::Get, path, headers, b"")).0;
    assert_eq!(status("/jobs", &[BROWSER]), 202);
    assert_eq!(status("/jobs", &[("user-agent", "Mozilla/5.0")]), 202);
    assert_eq!(status("/agents/a/logs/t", &[]), 202);
    assert_eq!(status("/assets/aurora-99.0.0.css", &[BROWSER]), 202);
    assert_eq!(status("/jobs", &[]), 307);
    for path in ["/health", "/vars", "/metrics", aurora_pages::STYLE_PATH] {
        assert_eq!(status(path, &[BROWSER]), 200, "{path}");
    }
    let bypass = ("bypass-leader-redirect", "true");
    assert_eq!(status("/jobs", &[BROWSER, bypass]), 200);
    assert_eq!(leader.links.load(Ordering::Relaxed), 1);
}

#[test]
fn stale_link_does_not_fail_mutation() {
    let leader = Leader::start(Script::RespondOnce);
    let follower = follower_of(&leader, true);
    for _ in 0..2 {
        let (status, _, body) = unpack(follower.send(Method::Post, "/api", &[], b"change"));
        assert_eq!((status, &*body), (202, "change"));
    }
}

#[test]
fn request_waits_for_election() {
    let (leader, election) = (Leader::start(Script::Respond), Election::default());
    let follower = election.follower(true);
    let address = leader.address.clone();
    let _electing = rt::spawn("election", async move {
        rt::sleep(Duration::from_millis(200)).await;
        election.elect(&address);
    });
    assert_eq!(follower.get("/quotas").0, 202);
}

/// Returns the status of a mutation whose leader freezes, or `None` if the connection is closed.
fn change_at_frozen_leader(has_run: bool, headers: &[(&str, &str)]) -> Option<u16> {
    let (successor, election) = (Leader::start(Script::Respond), Election::default());
    let frozen = Leader::start(Script::Freeze {
        has_run,
        election: election.clone(),
        successor: successor.address.clone(),
    });
    election.elect(&frozen.address);
    let follower = election.follower(true);
    match follower.send(Method::Post, "/api", headers, b"change") {
        HandlerOutcome::Reply(response) => Some(response.status),
        HandlerOutcome::Hangup => {
            assert_eq!(successor.links.load(Ordering::Relaxed), 0);
            None
        }
    }
}

#[test]
fn unexecuted_mutation_is_retried_on_next_leader() {
    assert_eq!(change_at_frozen_leader(false, &[]), Some(202));
}

#[test]
fn possibly_executed_mutation_is_resent_only_with_request_id() {
    assert_eq!(change_at_frozen_leader(true, &[]), None);
    assert_eq!(change_at_frozen_leader(true, &[WITH_ID]), Some(202));
}

#[test]
fn requests_of_one_local_user_leave_room_for_others() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let election = Election::default();
    election.elect(&silent.local_addr().unwrap().to_string());
    let site = election.follower(true);
    let start = |uid| {
        let mut request = request(Method::Post, "/api", &[], b"call");
        request.peer = Peer {
            uid: Some(uid),
            ..Peer::default()
        };
        let mut waiting = Box::pin(site.adapter.handle(request));
        rt::block_on(poll_once(&mut waiting))
            .is_none()
            .then_some(waiting)
    };
    let held: Vec<_> = (0..300).map_while(|_| start(1)).collect();
    assert!((1..300).contains(&held.len()));
    assert!(start(2).is_some() && start(0).is_some());
}
