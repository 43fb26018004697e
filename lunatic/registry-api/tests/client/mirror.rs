//! Look-ups in the memory of the node.

use std::{
    io::{Result, Write},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc, Arc,
    },
    thread,
    time::Duration,
};

use lunatic_registry_api::callsign::{Callsign, Holder};
use reqwest::{Client, Method};
use serde_json::json;

use crate::replica::{client, http, read_request, Replica};

const FIRST: Holder = Holder { node: 3, process: 42 };
const SECOND: Holder = Holder { node: 4, process: 7 };

/// As in a node, it is never freed.
fn node(port: u16) -> &'static Callsign {
    Box::leak(Box::new(client(port)))
}

/// As a guest does: first in memory. Returns whether it was there.
async fn look_up(callsign: &'static Callsign, name: &str) -> (Option<Holder>, bool) {
    match callsign.find(1, name).await {
        Some(holder) => (Some(holder), true),
        None => (callsign.get(1, name).await.unwrap(), false),
    }
}

/// Until the name is found in memory.
async fn find(callsign: &'static Callsign, name: &str) -> Holder {
    loop {
        if let (Some(holder), true) = look_up(callsign, name).await {
            return holder;
        }
    }
}

fn signal(replica: &Replica, name: &str) {
    let id = replica.daemon.id().to_string();
    assert!(Command::new("kill").args(["-s", name, &id]).status().unwrap().success());
}

async fn send(replica: &Replica, method: Method, path: &str, body: Vec<u8>) -> Vec<u8> {
    let url = format!("http://127.0.0.1:{}/{path}", replica.port);
    let answer = Client::new().request(method, url).body(body).send().await.unwrap();
    answer.error_for_status().unwrap().bytes().await.unwrap().into()
}

#[tokio::test]
async fn a_node_sees_its_own_writes() {
    let replica = Replica::start("own-writes");
    let callsign = node(replica.port);
    let mut found = 0;
    for process in 0..1000 {
        let holder = Holder { node: 3, process };
        // The copy has no events of the other environment.
        for env in [1, 2] {
            callsign.put(env, "name", holder).await.unwrap();
            let (now, in_memory) = look_up(callsign, "name").await;
            assert_eq!(now, Some(holder));
            found += usize::from(in_memory);
        }
    }
    assert!(found > 1000, "{found}");
    callsign.remove(1, "name").await.unwrap();
    assert_eq!(look_up(callsign, "name").await, (None, false));
}

#[tokio::test]
async fn names_of_a_dead_node_are_gone() {
    let replica = Replica::start("dead-node");
    let callsign = node(replica.port);
    callsign.put(1, "first", FIRST).await.unwrap();
    callsign.put(1, "second", SECOND).await.unwrap();
    assert_eq!(find(callsign, "first").await, FIRST);
    send(&replica, Method::DELETE, "api/nodes/3", vec![]).await;
    while look_up(callsign, "first").await.0.is_some() {}
    assert_eq!(find(callsign, "second").await, SECOND);
}

/// Both names always have the same process, so the one that is read later is never older.
#[tokio::test]
async fn a_reader_never_goes_back() {
    let replica = Replica::start("batches");
    let callsign = node(replica.port);
    let write = async {
        for process in 1..=2000 {
            let put =
                |name| json!({"op": "put", "name": name, "node_id": 3, "process_id": process});
            let batch = json!({"ops": [put("a"), put("b")]}).to_string();
            send(&replica, Method::POST, "api/batch", batch.into()).await;
        }
    };
    let read = async {
        let mut last = 0;
        let mut found = 0;
        while last < 2000 {
            for name in ["a", "b"] {
                let (holder, in_memory) = look_up(callsign, name).await;
                let process = holder.map_or(0, |holder| holder.process);
                assert!(process >= last, "{name}: {process} after {last}");
                last = process;
                found += usize::from(in_memory);
            }
            tokio::task::yield_now().await;
        }
        assert!(found > 100, "{found}");
    };
    tokio::join!(write, read);
}

#[tokio::test]
async fn a_restored_backup_replaces_the_copy() {
    let replica = Replica::start("restore");
    let callsign = node(replica.port);
    callsign.put(1, "name", FIRST).await.unwrap();
    let backup = send(&replica, Method::GET, "api/snapshot", vec![]).await;
    callsign.put(1, "name", SECOND).await.unwrap();
    callsign.put(1, "later", SECOND).await.unwrap();
    assert_eq!(find(callsign, "later").await, SECOND);
    send(&replica, Method::PUT, "api/snapshot?replace=true", backup).await;
    while look_up(callsign, "later").await.0.is_some() {}
    assert_eq!(find(callsign, "name").await, FIRST);
}

#[tokio::test]
async fn a_replica_that_hangs_is_no_source() {
    let replica = Replica::start("paused");
    let callsign = node(replica.port);
    callsign.put(1, "name", FIRST).await.unwrap();
    assert_eq!(find(callsign, "name").await, FIRST);
    signal(&replica, "STOP");
    while callsign.find(1, "name").await.is_some() {}
    assert!(callsign.get(1, "name").await.is_err());
    assert_eq!(callsign.find(1, "name").await, None);
    signal(&replica, "CONT");
    assert_eq!(find(callsign, "name").await, FIRST);
}

/// A server whose stream begins with `first` and sends `next` until the client ends it. It answers
/// other requests as `answer` does.
fn streaming(
    first: &str,
    mut next: impl FnMut() -> String + Send + 'static,
    answer: impl Fn(&str) -> String + Send + 'static,
) -> (u16, mpsc::Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (ended, end) = mpsc::channel();
    let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{first}");
    let mut stream_events = move |mut stream: TcpStream| -> Result<()> {
        stream.write_all(head.as_bytes())?;
        loop {
            stream.write_all(next().as_bytes())?;
        }
    };
    let (streams, watchers) = mpsc::channel();
    thread::spawn(move || {
        for stream in watchers {
            stream_events(stream).unwrap_err();
            let _ = ended.send(());
        }
    });
    thread::spawn(move || loop {
        let mut stream = listener.accept().unwrap().0;
        let request = read_request(&mut stream);
        if request.starts_with("GET /api/watch?") {
            streams.send(stream).unwrap();
        } else {
            stream.write_all(answer(&request).as_bytes()).unwrap();
        }
    });
    (port, end)
}

const ENTRY: &str = r#"{"node_id":3,"process_id":42,"name":"name","revision":1}"#;

/// The scripted replica has lost the others, but keeps its streams open and sends bookmarks.
#[tokio::test]
async fn an_open_stream_does_not_show_that_the_copy_is_fresh() {
    let first = format!(
        "event: put\ndata: {ENTRY}\n\nevent: synced\ndata: {}\nid: 1\n\n",
        r#"{"revision":1,"mark":"a"}"#
    );
    let mut revision = 1;
    let next = move || {
        thread::sleep(Duration::from_millis(1));
        revision += 1;
        let data = json!({"revision": revision, "mark": "a"});
        format!("event: bookmark\ndata: {data}\nid: {revision}\n\n")
    };
    let is_alone = Arc::new(AtomicBool::new(false));
    let alone = is_alone.clone();
    let answer = move |request: &str| {
        let Some((_, after)) = request.split_once("after=") else { return http("200 OK", ENTRY) };
        if alone.load(Ordering::SeqCst) {
            return http("503 Service Unavailable", r#"{"code":"no_leader"}"#);
        }
        let (revision, _) = after.split_once("-a").unwrap();
        let position = format!("Callsign-Revision: {revision}\r\nCallsign-Mark: a");
        format!("HTTP/1.1 304 Not Modified\r\n{position}\r\nConnection: close\r\n\r\n")
    };
    let (port, _end) = streaming(&first, next, answer);
    let callsign = node(port);
    assert_eq!(find(callsign, "name").await, FIRST);
    is_alone.store(true, Ordering::SeqCst);
    while look_up(callsign, "name").await.1 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_copy_has_a_limit() {
    let mut count = 0;
    let next = move || {
        count += 1;
        let data =
            json!({"node_id": 3, "process_id": 42, "name": count.to_string(), "revision": 1});
        format!("event: put\ndata: {data}\n\n")
    };
    let (port, end) = streaming("", next, |_| http("200 OK", ENTRY));
    let callsign = node(port);
    while end.try_recv().is_err() {
        assert_eq!(look_up(callsign, "name").await, (Some(FIRST), false));
    }
}
