//! A proxy in front of a real registry. The first component of a repository's name selects a fault.
//!
//! | name | behavior |
//! |---|---|
//! | `flaky` | a manifest first gets 429; a layer first gets 503, and is then cut off |
//! | `rangeless` | a layer is first cut off, and ranges are ignored |
//! | `limited` | 429 for an hour |
//! | `corrupt` | layers have a wrong byte |
//! | `oauth`, `helper`, `tokendown` | need a token; blobs redirect within the host, and then to another origin |

use aurora_base::base64::basic_auth;
use aurora_base::sync::Mutex;
use aurora_harness::world::exchange;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

/// Blobs above this size are layers.
const LAYER_BYTES_MIN: usize = 50_000;

/// Runs until the tests exit.
pub(crate) struct Proxy {
    pub port: u16,
    registry_port: u16,
    /// The target and the `Range` header of each request so far.
    pub requests: Mutex<Vec<(String, String)>>,
}

fn response(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!("HTTP/1.0 {status} X\r\nContent-Length: {length}\r\n{headers}\r\n");
    [head.as_bytes(), body].concat()
}

impl Proxy {
    pub(crate) fn start(registry_port: u16) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Arc::new(Self {
            port: listener.local_addr().unwrap().port(),
            registry_port,
            requests: Mutex::default(),
        });
        let serving = Arc::clone(&proxy);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let proxy = Arc::clone(&serving);
                std::thread::spawn(move || proxy.serve(&stream));
            }
        });
        proxy
    }

    fn serve(&self, mut stream: &TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        if !reader.fill_buf().ok()?.first()?.is_ascii_uppercase() {
            return stream.write_all(&response(400, "", b"no TLS here")).ok();
        }
        let lines = (&mut reader).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|it| !it.is_empty()).collect();
        let header = |name| head.iter().find_map(|it| it.strip_prefix(name));
        let length = header("content-length: ").map_or(0, |it| it.parse().unwrap());
        let form = std::io::read_to_string(reader.take(length)).ok()?;
        let target = head.first()?.split(' ').nth(1)?;
        let authorization = header("authorization: ").unwrap_or_default();
        let reply = if target.starts_with("/token") {
            token(&format!("{target}{form}"), authorization)
        } else {
            self.repository(target, authorization, header("range: ").unwrap_or_default())?
        };
        stream.write_all(&reply).ok()
    }

    fn repository(&self, target: &str, authorization: &str, range: &str) -> Option<Vec<u8>> {
        let (fault, path) = target.strip_prefix("/v2/")?.split_once('/')?;
        let mut requests = self.requests.lock();
        let earlier = requests.iter().filter(|(it, _)| it == target).count();
        requests.push((target.to_owned(), range.to_owned()));
        drop(requests);
        let (port, is_blob) = (self.port, path.contains("/blobs/"));
        let redirect = |to: String| Some(response(307, &format!("Location: {to}\r\n"), b""));
        match fault {
            "flaky" if !is_blob && earlier == 0 => {
                return Some(response(429, "Retry-After: 1\r\n", b""));
            }
            "limited" => {
                let body = br#"{"errors": [{"code": "TOOMANYREQUESTS", "message": "pay up"}]}"#;
                return Some(response(429, "Retry-After: 3600\r\n", body));
            }
            "oauth" | "helper" | "tokendown" if authorization != "Bearer good" => {
                let realm = format!("http://127.0.0.1:{port}/token");
                let challenge = format!("WWW-Authenticate: Bearer realm=\"{realm}\"\r\n");
                return Some(response(401, &challenge, b""));
            }
            "oauth" | "helper" if is_blob => return redirect(format!("/v2/moved/{path}")),
            "moved" if authorization.is_empty() => return Some(response(403, "", b"")),
            "moved" => return redirect(format!("http://localhost:{port}/v2/storage/{path}")),
            "storage" if !authorization.is_empty() => return Some(response(400, "", b"")),
            _ => {}
        }
        let range = match (fault, range) {
            ("rangeless", _) | (_, "") => String::new(),
            _ => format!("Range: {range}\r\n"),
        };
        let accept = "application/vnd.oci.image.manifest.v1+json";
        let request = format!("GET /v2/{path} HTTP/1.0\r\nAccept: {accept}\r\n{range}\r\n");
        let (_, head, mut body) = exchange(self.registry_port, request.as_bytes()).ok()?;
        match (fault, earlier) {
            _ if body.len() < LAYER_BYTES_MIN => {}
            ("flaky", 0) => return Some(response(503, "", b"")),
            ("flaky", 1) | ("rangeless", 0) => body.truncate(body.len() / 2),
            ("corrupt", _) => body[LAYER_BYTES_MIN / 2] ^= 1,
            _ => {}
        }
        Some([head.as_bytes(), b"\r\n\r\n", &body].concat())
    }
}

fn token(fields: &str, authorization: &str) -> Vec<u8> {
    let is_valid = if fields.contains("repository:oauth/") {
        fields.contains("grant_type=refresh_token") && fields.contains("refresh_token=identity")
    } else {
        authorization == basic_auth("me", "secret")
    };
    match is_valid {
        _ if fields.contains("tokendown") => response(503, "Retry-After: 3600\r\n", b""),
        true => response(200, "", br#"{"access_token": "good"}"#),
        false => response(401, "", b""),
    }
}
