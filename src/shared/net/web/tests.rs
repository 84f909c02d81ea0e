//! Tests of requests against small local proxies and servers.

use super::Web;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

/// Starts a server that reports the head of each request and calls `serve` to respond.
fn listen(serve: impl Fn(TcpStream, &str) + Send + 'static) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, heads) = sync_channel(16);
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                stream.read_exact(&mut byte).unwrap();
                head.push(byte[0]);
            }
            let head = String::from_utf8(head).unwrap();
            if sender.send(head.clone()).is_err() {
                return;
            }
            serve(stream, &head);
        }
    });
    (address, heads)
}

fn response(mut stream: TcpStream, body: &str) {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
    stream
        .write_all(format!("{head}{body}").as_bytes())
        .unwrap();
}

/// Relays data between two connections until either closes.
fn join(one: TcpStream, other: TcpStream) {
    let (mut from, mut to) = (one.try_clone().unwrap(), other.try_clone().unwrap());
    thread::spawn(move || {
        std::io::copy(&mut from, &mut to).unwrap_or_default();
        to.shutdown(std::net::Shutdown::Write).unwrap_or_default();
    });
    let (mut from, mut to) = (other, one);
    thread::spawn(move || std::io::copy(&mut from, &mut to).unwrap_or_default());
}

fn web(variables: &[(&str, &str)]) -> Web {
    Web::new(|name| {
        let found = variables.iter().find(|(it, _)| *it == name);
        found.map(|(_, value)| (*value).to_owned())
    })
}

fn get(variables: &[(&str, &str)], uri: &str) -> Result<String, ureq::Error> {
    let agent = web(variables).agent(ureq::Agent::config_builder());
    agent.get(uri).call()?.body_mut().read_to_string()
}

fn fixture(name: &str) -> PathBuf {
    let fixtures = aurora_testkit::repository().join("tests/fixtures/tls");
    fixtures.join(name)
}

/// A server whose certificate is issued by a private CA.
struct TlsServer {
    child: Child,
    port: String,
}

const SERVER: &str = r"
import http.server, ssl, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header('Content-Length', '6')
        self.end_headers()
        self.wfile.write(b'secure')
    def log_message(self, *args):
        pass
server = http.server.ThreadingHTTPServer(('127.0.0.1', 0), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[1])
server.socket = context.wrap_socket(server.socket, server_side=True)
print(server.server_port, flush=True)
server.serve_forever()
";

impl TlsServer {
    fn start() -> Self {
        let mut command = Command::new("python3");
        command.args(["-c", SERVER]).arg(fixture("server.pem"));
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut port = String::new();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        out.read_line(&mut port).unwrap();
        let port = port.trim().to_owned();
        Self { child, port }
    }
}

impl Drop for TlsServer {
    fn drop(&mut self) {
        self.child.kill().unwrap_or_default();
        drop(self.child.wait());
    }
}

#[test]
fn proxy_forwards_plain_requests_with_credentials() {
    let (proxy, heads) = listen(|stream, _| response(stream, "by proxy"));
    let with_login = format!("http://me:p%40ss@{proxy}");
    // A name that only the proxy can resolve.
    let uri = "http://files.example.invalid:8080/a?b=c";
    let variables = [("http_proxy", with_login.as_str())];
    assert_eq!(get(&variables, uri).unwrap(), "by proxy");
    let head = heads.recv().unwrap();
    let line = format!("GET {uri} HTTP/1.1\r\n");
    assert!(head.starts_with(&line), "{head}");
    assert!(head.contains("\r\nProxy-Authorization: Basic bWU6cEBzcw==\r\n"));
    let host = "host: files.example.invalid:8080\r\n";
    assert!(head.to_ascii_lowercase().contains(host), "{head}");
    // A request body is forwarded completely.
    let (proxy, _heads) = listen(|mut stream, head| {
        let length = head.to_ascii_lowercase();
        let length = length.split("content-length: ").nth(1).unwrap();
        let length = length.split("\r\n").next().unwrap().parse().unwrap();
        let mut body = vec![0; length];
        stream.read_exact(&mut body).unwrap();
        let sum: u64 = body.iter().map(|it| u64::from(*it)).sum();
        response(stream, &sum.to_string());
    });
    let agent = web(&[("http_proxy", &proxy)]).agent(ureq::Agent::config_builder());
    let mut output = agent.post(uri).send(&vec![1_u8; 300_000]).unwrap();
    assert_eq!(output.body_mut().read_to_string().unwrap(), "300000");
}

#[test]
fn unproxied_requests_connect_directly() {
    let (server, heads) = listen(|stream, _| response(stream, "itself"));
    let uri = format!("http://{server}/x");
    let nobody = "http://127.0.0.1:1";
    for variables in [
        [("https_proxy", nobody), ("HTTP_PROXY", nobody)],
        [("http_proxy", nobody), ("no_proxy", "other, 127.0.0.0/8")],
        [("http_proxy", ""), ("all_proxy", "")],
    ] {
        assert_eq!(get(&variables, &uri).unwrap(), "itself");
        assert!(heads.recv().unwrap().starts_with("GET /x HTTP/1.1\r\n"));
    }
    assert!(get(&[("http_proxy", nobody)], &uri).is_err());
    let mut near = web(&[("http_proxy", nobody)]);
    near.bypass_proxy_for_loopback();
    let agent = near.agent(ureq::Agent::config_builder());
    assert!(agent.get(&uri).call().is_ok());
}

#[test]
fn private_ca_is_trusted_when_configured() {
    let server = TlsServer::start();
    let uri = format!("https://localhost:{}/", server.port);
    let authority = fixture("authority.pem").display().to_string();
    let error = get(&[], &uri).unwrap_err();
    assert!(super::is_certificate_error(&error));
    let error = super::explain(&error, None);
    assert!(
        error.contains("issuer is not trusted") && error.contains("SSL_CERT_FILE"),
        "{error}"
    );
    assert_eq!(
        get(&[("SSL_CERT_FILE", &authority)], &uri).unwrap(),
        "secure"
    );
    let directory = fixture("").display().to_string();
    assert_eq!(
        get(&[("SSL_CERT_DIR", &directory)], &uri).unwrap(),
        "secure"
    );
    // The state after running update-ca-certificates.
    let mut known = web(&[]);
    known.trust = super::Trust::System {
        file: None,
        directories: Vec::new(),
        store: Some(fixture("authority.pem")),
    };
    let agent = known.agent(ureq::Agent::config_builder());
    assert!(agent.get(&uri).call().is_ok());
    let error = get(&[("SSL_CERT_FILE", "/no/such/file")], &uri).unwrap_err();
    assert!(super::is_certificate_error(&error));
    assert!(super::explain(&error, None).starts_with("certificates in /no/such/file: "));
    // A plain HTTP request needs no CA.
    let (plain, _heads) = listen(|stream, _| response(stream, "plain"));
    let uri = format!("http://{plain}/");
    assert_eq!(
        get(&[("SSL_CERT_FILE", "/no/such/file")], &uri).unwrap(),
        "plain"
    );
}

#[test]
fn https_is_tunneled_with_proxy_name_resolution() {
    let server = TlsServer::start();
    let port = server.port.clone();
    let (proxy, heads) = listen(move |mut stream, _| {
        let server = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        join(stream, server);
    });
    let authority = fixture("authority.pem").display().to_string();
    let proxy = format!("http://me:pw@{proxy}");
    let variables = [
        ("HTTPS_PROXY", proxy.as_str()),
        ("SSL_CERT_FILE", &authority),
    ];
    let uri = "https://files.example.org/x";
    assert_eq!(get(&variables, uri).unwrap(), "secure");
    let head = heads.recv().unwrap();
    let line = "CONNECT files.example.org:443 HTTP/1.1\r\n";
    assert!(head.starts_with(line), "{head}");
    assert!(
        head.contains("Proxy-Authorization: Basic bWU6cHc=\r\n"),
        "{head}"
    );
}

#[test]
fn proxy_connection_can_use_tls() {
    let proxy = TlsServer::start();
    let place = format!("https://localhost:{}", proxy.port);
    let authority = fixture("authority.pem").display().to_string();
    let variables = [
        ("http_proxy", place.as_str()),
        ("SSL_CERT_FILE", &authority),
    ];
    let uri = "http://files.example.invalid/";
    assert_eq!(get(&variables, uri).unwrap(), "secure");
    assert!(get(&variables[..1], uri).is_err());
}

#[test]
fn redirect_selects_proxy_for_new_url() {
    let (server, _heads) = listen(|stream, _| response(stream, "there"));
    let there = format!("http://{server}/");
    let (proxy, heads) = listen(move |mut stream, _| {
        let head = format!("HTTP/1.1 302 Found\r\nLocation: {there}\r\nContent-Length: 0\r\n\r\n");
        stream.write_all(head.as_bytes()).unwrap();
    });
    let variables = [("http_proxy", proxy.as_str()), ("no_proxy", "127.0.0.1")];
    assert_eq!(
        get(&variables, "http://a.example.invalid/").unwrap(),
        "there"
    );
    assert_eq!(heads.try_iter().count(), 1);
}

#[test]
fn socks_proxy_receives_host_name() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let requested = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut read = |count: usize| {
            let mut bytes = vec![0; count];
            stream.read_exact(&mut bytes).unwrap();
            bytes
        };
        let methods = read(2)[1];
        read(methods.into());
        stream.write_all(&[5, 0]).unwrap();
        let mut head = [0; 5];
        stream.read_exact(&mut head).unwrap();
        let mut place = vec![0; usize::from(head[4]) + 2];
        stream.read_exact(&mut place).unwrap();
        stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).unwrap();
        let mut request = [0; 4];
        stream.read_exact(&mut request).unwrap();
        response(stream, "by socks");
        (place, request)
    });
    let proxy = format!("socks5h://{address}");
    let output = get(&[("all_proxy", &proxy)], "http://a.example.invalid/").unwrap();
    assert_eq!(output, "by socks");
    let (place, request) = requested.join().unwrap();
    assert_eq!(place, b"a.example.invalid\0\x50");
    assert_eq!(&request, b"GET ");
}

#[test]
fn credentials_in_a_url_are_decoded_and_stay_with_their_host() {
    let (other, other_heads) = listen(|stream, _| response(stream, "done"));
    let other = other.replace("127.0.0.1", "localhost");
    let (address, heads) = listen(move |mut stream, head| {
        let target = if head.starts_with("GET /first") {
            "/second".to_owned()
        } else {
            format!("http://{other}/")
        };
        let head = format!("HTTP/1.1 302 Found\r\nLocation: {target}\r\nContent-Length: 0\r\n\r\n");
        stream.write_all(head.as_bytes()).unwrap();
    });
    for (user_info, login) in [
        ("me%40home:p%40ss%2F+%25", &b"me@home:p@ss/+%"[..]),
        ("me:a:b%", b"me:a:b%"),
        (":%ff", b":\xff"),
        ("token", b"token:"),
    ] {
        let body = get(&[], &format!("http://{user_info}@{address}/first"));
        assert_eq!(body.unwrap(), "done");
        let header = format!(
            "authorization: Basic {}\r\n",
            aurora_base::base64::encode(login)
        );
        for head in heads.iter().take(2) {
            assert!(head.contains(&header), "{user_info}: {head}");
        }
        assert!(!other_heads.recv().unwrap().contains("authorization"));
    }
}
