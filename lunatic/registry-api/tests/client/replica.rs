//! A real replica, or a server with prepared answers. `CALLSIGN_BUILDDIR` is the folder of `callsignd`.

use std::{
    env, fs,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::{Child, Command},
    sync::atomic::{AtomicU32, Ordering},
    thread,
    time::Duration,
};

use lunatic_registry_api::callsign::Callsign;
use serde_json::{json, Value};

pub const LEASE: Duration = Duration::from_secs(5);
pub const SURVEY: &str = "callsign-cluster: *\r\n";

/// A replica with an empty registry, killed at the end.
pub struct Replica {
    pub daemon: Child,
    folder: PathBuf,
    pub port: u16,
}

impl Replica {
    pub fn start(test: &str) -> Self {
        Self::start_at(test, free_port())
    }

    /// Replaces it by the replica of a new cluster, at the same address.
    pub fn rebuild(self, test: &str) -> Self {
        let port = self.port;
        drop(self);
        Self::start_at(test, port)
    }

    fn start_at(test: &str, port: u16) -> Self {
        let folder = env::temp_dir().join(format!("callsign-crate-{test}-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let daemon = PathBuf::from(env::var_os("CALLSIGN_BUILDDIR").expect("CALLSIGN_BUILDDIR"))
            .join("callsignd");
        let daemon = Command::new(daemon)
            .args(["--id", "1", "--data-dir"])
            .arg(folder.join("data"))
            .args(["--peer", &format!("127.0.0.1:{}", free_port())])
            .args(["--http", &format!("127.0.0.1:{port}")])
            .stderr(fs::File::create(folder.join("log")).unwrap())
            .spawn()
            .unwrap();
        let mut replica = Self { daemon, folder, port };
        while !replica.is_ready() {
            assert!(replica.daemon.try_wait().unwrap().is_none(), "callsignd ended");
            thread::sleep(Duration::from_millis(20));
        }
        replica
    }

    fn is_ready(&self) -> bool {
        let Ok(mut stream) = TcpStream::connect(("127.0.0.1", self.port)) else { return false };
        let request = b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        let mut answer = String::new();
        stream.write_all(request).and_then(|()| stream.read_to_string(&mut answer)).is_ok()
            && answer.starts_with("HTTP/1.1 200")
    }

    pub fn client(&self) -> Callsign {
        hasty_client(self.port)
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.daemon.kill().unwrap();
        self.daemon.wait().unwrap();
        fs::remove_dir_all(&self.folder).unwrap();
    }
}

pub async fn send(replica: &Replica, method: reqwest::Method, path: &str, body: Option<Value>) {
    let url = format!("http://127.0.0.1:{}/api/{path}", replica.port);
    let request = reqwest::Client::new()
        .request(method, url)
        .body(body.map_or(String::new(), |body| body.to_string()));
    request.send().await.unwrap().error_for_status().unwrap();
}

pub async fn take_lease(replica: &Replica, node: u64) {
    let body = json!({"ttl_ms": LEASE.as_millis() as u64, "address": "10.0.0.9:4000"});
    send(replica, reqwest::Method::PUT, &format!("nodes/{node}"), Some(body)).await;
}

/// A port below the range that the kernel assigns, so that no other test takes it.
pub fn free_port() -> u16 {
    const FIRST: u16 = 10000;
    const COUNT: u32 = 5000;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    for _ in 0..COUNT {
        let offset = std::process::id() + TRIED.fetch_add(1, Ordering::Relaxed);
        let port = FIRST + (offset % COUNT) as u16;
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
    panic!("no free port");
}

/// For prepared answers: it makes one attempt at a time, also on a busy machine.
pub fn client(port: u16) -> Callsign {
    hasty_client(port).late_after(Duration::from_secs(3600))
}

pub fn hasty_client(port: u16) -> Callsign {
    Callsign::new(&format!("http://127.0.0.1:{port}/api/"), "token", "node").unwrap()
}

pub fn read_request(stream: &mut TcpStream) -> String {
    let mut request = String::new();
    let mut reader = BufReader::new(stream);
    while !request.ends_with("\r\n\r\n") {
        assert_ne!(reader.read_line(&mut request).unwrap(), 0, "cut off: {request}");
    }
    let size = request.to_lowercase().lines().find_map(|line| {
        line.strip_prefix("content-length: ").map(|size| size.parse::<usize>().unwrap())
    });
    reader.read_exact(&mut vec![0; size.unwrap_or(0)]).unwrap();
    request
}

/// A server that gives one answer to each connection, then closes it. Surveys get none.
pub fn answering(answers: Vec<String>) -> (u16, thread::JoinHandle<Vec<String>>) {
    answering_for_port(|_| answers)
}

/// Like `answering`, for answers that contain the port of the server.
pub fn answering_for_port(
    answers: impl FnOnce(u16) -> Vec<String>,
) -> (u16, thread::JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let answers = answers(port);
    let server = thread::spawn(move || {
        let answer = |answer: String| loop {
            let mut stream = listener.accept().unwrap().0;
            let request = read_request(&mut stream);
            if !request.contains(SURVEY) {
                stream.write_all(answer.as_bytes()).unwrap();
                return request;
            }
        };
        answers.into_iter().map(answer).collect()
    });
    (port, server)
}

pub fn http(status: &str, body: &str) -> String {
    let size = body.len();
    format!("HTTP/1.1 {status}\r\nContent-Length: {size}\r\nConnection: close\r\n\r\n{body}")
}
