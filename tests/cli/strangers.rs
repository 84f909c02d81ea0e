//! Requests and credentials reach only the cluster's schedulers.

use crate::rejections::{run_killall, serve, serve_by};
use crate::{TestDir, reach::at};
use std::io::Read;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixListener};
use std::process::{Command, Stdio};
use std::sync::mpsc::Receiver;

const DENIED: &str = "403 Forbidden";

/// Returns the URL of a server with a fixed response, and the heads of its requests.
fn server(ip: &str, status: &str) -> (String, Receiver<String>) {
    let listener = TcpListener::bind((ip, 0)).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (
        url,
        serve(move || listener.accept().unwrap().0, status, "by the port"),
    )
}

fn assert_waits(dir: &TestDir, reason: &str) {
    let done = run_killall(dir);
    assert!(done.status == 9 && done.err.contains(reason), "{done:?}");
    assert!(!done.err.contains("by the port"), "{done:?}");
}

#[test]
fn port_of_another_user_is_skipped() {
    if !aurora_testkit::require_root() {
        return;
    }
    let stranger = std::thread::spawn(|| {
        rustix::thread::set_thread_uid(rustix::thread::Uid::from_raw(65_534)).unwrap();
        server("127.0.0.1", DENIED)
    });
    let (url, heads) = stranger.join().unwrap();
    let (follower, _heads) = server("127.0.0.2", &format!("307 Moved\r\nLocation: {url}/api"));
    for uri in [&url, &follower] {
        assert_waits(&at(uri), "belongs to uid 65534");
    }
    let fake = crate::fake::Fake::start();
    let dir = at(&format!("{url},http://{}", fake.address));
    assert_eq!(crate::run(&dir.0, "job list west").status, 0);
    assert_eq!(heads.try_iter().count(), 0);
    // A path that is not a socket disables the check, as /dev/null does.
    dir.file("scheduler.sock", "");
    assert_eq!(run_killall(&dir).status, 30);
}

#[test]
fn port_of_the_users_own_task_is_skipped() {
    if !aurora_testkit::require_root() {
        return;
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let mut task = Command::new("setpriv")
        .args(["--groups=65531", "sh", "-c", "echo; exec sleep 600"])
        .stdin(OwnedFd::from(listener))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    task.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    let of_task = run_killall(&at(&url));
    // The user's own scheduler is still trusted while that task runs.
    let (url, _heads) = server("127.0.0.1", DENIED);
    let of_user = run_killall(&at(&url));
    task.kill().unwrap();
    task.wait().unwrap();
    assert!(of_task.err.contains("belongs to a job"), "{of_task:?}");
    assert_eq!(of_user.status, 30, "{of_user:?}");
}

#[test]
fn exposed_port_of_a_job_is_skipped() {
    let (url, _heads) = server("127.0.0.1", DENIED);
    let name = format!("aurora-port-{}", url.rsplit_once(':').unwrap().1);
    let _marker = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name).unwrap()).unwrap();
    let dir = at(&url);
    assert_waits(&dir, "belongs to a job");
    // The scheduler has moved to another port.
    let socket = UnixListener::bind(dir.0.path().join("scheduler.sock")).unwrap();
    let _heads = serve(move || socket.accept().unwrap().0, "421 Misdirected", "");
    assert_waits(&dir, "belongs to a job");
}

#[test]
fn denial_by_another_scheduler_waits_for_the_socket() {
    let (other, _heads) = server("127.0.0.2", DENIED);
    let dir = at(&format!("http://127.0.0.1:1,{other}"));
    assert_waits(&dir, "cannot identify your Unix user");
}

#[test]
fn socket_is_tried_again_after_an_election_but_not_for_every_call() {
    // A follower closes the connection if the leader dies during the call.
    for failure in ["503 No leader", ""] {
        let other = crate::fake::Fake::start();
        other.put("www", "hello", 3);
        let dir = at(&format!("http://127.0.0.1:1,http://{}", other.address));
        let socket = UnixListener::bind(dir.0.path().join("scheduler.sock")).unwrap();
        let is_home = |head: &str| head.contains("host: 127.0.0.1:1\r");
        let status = move |head: &str| {
            if is_home(head) {
                failure
            } else {
                "421 Misdirected"
            }
            .to_owned()
        };
        let heads = serve_by(move || socket.accept().unwrap().0, status, "");
        assert_eq!(run_killall(&dir).status, 0, "{failure}");
        assert!(other.calls().len() > 2);
        assert_eq!(
            heads.try_iter().filter(|it| is_home(it)).count(),
            2,
            "{failure}"
        );
    }
}

#[test]
fn socket_that_has_recovered_is_tried_again_after_the_next_election() {
    use std::io::{Read, Write};
    let other = crate::fake::Fake::start();
    other.put("www", "hello", 3);
    let (address, (sender, served)) = (other.address, std::sync::mpsc::sync_channel(100));
    let dir = at(&format!("http://127.0.0.1:1,http://{address}"));
    let socket = UnixListener::bind(dir.0.path().join("scheduler.sock")).unwrap();
    let read = |stream: &mut dyn Read| {
        let (mut head, mut byte) = (String::new(), [0]);
        while !head.ends_with("\r\n\r\n") {
            stream.read_exact(&mut byte).ok()?;
            head.push(byte[0].into());
        }
        let length = head
            .to_lowercase()
            .lines()
            .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body).ok()?;
        Some((head, body))
    };
    std::thread::spawn(move || {
        let mut count = 0;
        for mut stream in socket.incoming().flatten() {
            let Some((head, body)) = read(&mut stream) else {
                continue;
            };
            let is_home = head.contains("host: 127.0.0.1:1\r");
            count += u32::from(is_home);
            let empty = |status| {
                (
                    format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n"),
                    Vec::new(),
                )
            };
            let (head, body) = match (is_home, count) {
                (false, _) => empty("421 Misdirected"),
                (true, 1 | 3) => empty("503 No leader"),
                (true, _) => {
                    sender.send(count).unwrap();
                    let mut leader = std::net::TcpStream::connect(address).unwrap();
                    leader
                        .write_all(&[head.as_bytes(), &body].concat())
                        .unwrap();
                    read(&mut leader).unwrap()
                }
            };
            let head = head.replacen("\r\n", "\r\nConnection: close\r\n", 1);
            stream
                .write_all(&[head.as_bytes(), &body].concat())
                .unwrap();
        }
    });
    assert_eq!(
        crate::run(&dir.0, "job killall --batch-size=1 west/www/prod/hello").status,
        0
    );
    assert_eq!(Vec::from_iter(served.try_iter().take(2)), [2, 4]);
}

#[test]
fn socket_that_appears_during_a_command_is_used() {
    let port = TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = at(&format!("http://{}", port.local_addr().unwrap()));
    let (path, mut sockets) = (dir.0.path().join("scheduler.sock"), Vec::new());
    let accept = move || {
        let (stream, _) = port.accept().unwrap();
        let socket = UnixListener::bind(&path).unwrap();
        sockets.push(serve(
            move || socket.accept().unwrap().0,
            DENIED,
            "by the socket",
        ));
        stream
    };
    let _heads = serve(accept, DENIED, "by the port");
    assert!(run_killall(&dir).err.contains("by the socket"));
}

#[test]
fn password_stays_within_the_cluster() {
    let (target, heads) = server("127.0.0.2", DENIED);
    let redirect = |by| {
        server(
            "127.0.0.1",
            &format!("307 Moved\r\n{by}\r\nLocation: {target}/api"),
        )
    };
    let (follower, proxy) = (
        redirect("X-Aurora-Follower: true"),
        redirect("Server: proxy"),
    );
    // Older followers are recognized by the text of /leaderhealth.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let old = format!("http://{}", listener.local_addr().unwrap());
    let _heads = serve(
        move || listener.accept().unwrap().0,
        &format!("307 Moved\r\nLocation: {target}/api"),
        "Current status: Another instance is the leading scheduler.",
    );
    for (uri, entry, is_sent) in [
        (&old, "default", true),
        (&follower.0, "machine 127.0.0.1", true),
        (&follower.0, "default", true),
        (&proxy.0, "machine 127.0.0.1", false),
        (&proxy.0, "default", false),
        (&proxy.0, "machine 127.0.0.2", true),
        (
            &format!("http://127.0.0.1:1,{target}"),
            "machine 127.0.0.1",
            true,
        ),
        (
            &format!("{target},https://127.0.0.1:1"),
            "machine 127.0.0.1",
            false,
        ),
    ] {
        let dir = at(uri);
        dir.file("netrc", &format!("{entry} login sally password apple"));
        assert_eq!(run_killall(&dir).status, 30, "{uri} {entry}");
        let head = heads.try_iter().last().unwrap();
        assert_eq!(head.contains("authorization"), is_sent, "{uri} {entry}");
    }
}
