//! Waits, groups and leaders against a real replica.

mod replica;

use std::{
    cell::Cell,
    net::TcpListener,
    time::{Duration, Instant},
};

use lunatic_registry_api::{
    callsign::Holder,
    events::Events,
    groups::member_name,
    lead::{Candidate, Leadership},
};
use replica::{answering, client, http, Replica};
use serde_json::{json, Value};

const FIRST: Holder = Holder { node: 3, process: 42 };
const SECOND: Holder = Holder { node: 4, process: 7 };
const LEASE: Duration = Duration::from_secs(5);

async fn send(replica: &Replica, method: reqwest::Method, path: &str, body: Option<Value>) {
    let url = format!("http://127.0.0.1:{}/api/{path}", replica.port);
    let request = reqwest::Client::new()
        .request(method, url)
        .body(body.map_or(String::new(), |body| body.to_string()));
    request.send().await.unwrap().error_for_status().unwrap();
}

async fn take_lease(replica: &Replica, node: u64) {
    let body = json!({"ttl_ms": LEASE.as_millis() as u64, "address": "10.0.0.9:4000"});
    send(replica, reqwest::Method::PUT, &format!("nodes/{node}"), Some(body)).await;
}

fn candidate(process: Holder) -> Candidate {
    Candidate { env: 1, name: "leader".into(), process }
}

async fn win(replica: &Replica, process: Holder) -> Leadership {
    replica.client().win(&candidate(process), || true).await.unwrap().unwrap()
}

#[tokio::test]
async fn a_wait_ends_when_the_name_is_registered() {
    let replica = Replica::start("wait");
    let callsign = replica.client();
    assert_eq!(callsign.wait(1, "name", Duration::from_millis(1)).await.unwrap(), None);
    let (found, put) =
        tokio::join!(callsign.wait(1, "name", Duration::MAX), callsign.put(1, "name", FIRST));
    put.unwrap();
    assert_eq!(found.unwrap(), Some(FIRST));
}

#[tokio::test]
async fn an_outage_is_an_error() {
    // It accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let callsign = client(silent.local_addr().unwrap().port());
    let (wait, locate, members, remove) = tokio::join!(
        callsign.wait(1, "name", Duration::from_millis(1)),
        callsign.locate(1, "name"),
        callsign.members(1, "group"),
        callsign.remove_process(1, FIRST),
    );
    for error in [wait.err(), locate.err(), members.err(), remove.err()] {
        let error = format!("{:#}", error.expect("an error"));
        assert!(error.contains("the state of the name is unknown"), "{error}");
    }
}

#[tokio::test]
async fn the_node_of_a_holder_has_an_address() {
    let replica = Replica::start("locate");
    let callsign = replica.client();
    assert_eq!(callsign.locate(1, "name").await.unwrap(), None);
    callsign.put(1, "name", FIRST).await.unwrap();
    assert_eq!(callsign.locate(1, "name").await.unwrap(), Some((FIRST, String::new())));
    take_lease(&replica, FIRST.node).await;
    let address = "10.0.0.9:4000".to_owned();
    assert_eq!(callsign.locate(1, "name").await.unwrap(), Some((FIRST, address)));
}

/// More than one page of the list.
#[tokio::test]
async fn members_of_large_groups_are_complete() {
    let replica = Replica::start("groups");
    let callsign = replica.client();
    assert_eq!(callsign.members(1, "group").await.unwrap(), []);
    let member = |process| Holder { node: 3, process };
    let put = |process| {
        json!({"op": "put", "name": member_name("group", member(process)), "node_id": 3,
               "process_id": process})
    };
    for first in (0..1100).step_by(100) {
        let ops: Vec<_> = (first..first + 100).map(put).collect();
        send(&replica, reqwest::Method::POST, "batch", Some(json!({ "ops": ops }))).await;
    }
    callsign.put(1, "group", SECOND).await.unwrap(); // no member
    let mut members = callsign.members(1, "group").await.unwrap();
    members.sort_by_key(|member| member.process);
    assert_eq!(members, (0..1100).map(member).collect::<Vec<_>>());
}

#[tokio::test]
async fn an_ended_process_loses_its_names_only() {
    let replica = Replica::start("ended");
    let callsign = replica.client();
    let other = Holder { node: FIRST.node, process: 43 };
    for (name, process) in [("a", FIRST), ("b", other), ("c", SECOND), ("d/../%2F", FIRST)] {
        callsign.put(1, name, process).await.unwrap();
    }
    callsign.remove_process(1, FIRST).await.unwrap();
    let mut left = Vec::new();
    for name in ["a", "b", "c", "d/../%2F"] {
        left.extend(callsign.get(1, name).await.unwrap());
    }
    assert_eq!(left, [other, SECOND]);
}

#[tokio::test]
async fn the_next_one_leads_when_the_process_ends() {
    let replica = Replica::start("lead");
    let callsign = replica.client();
    take_lease(&replica, FIRST.node).await;
    take_lease(&replica, SECOND.node).await;
    let first = win(&replica, FIRST).await;
    let token = first.token;
    callsign.hold(&candidate(FIRST), first, || false).await;
    let first = candidate(FIRST);
    let (second, resigned) = tokio::join!(win(&replica, SECOND), callsign.resign(&first));
    resigned.unwrap();
    assert!(second.token > token);
    assert_eq!(callsign.get(1, "leader").await.unwrap(), Some(SECOND));
    callsign.resign(&candidate(FIRST)).await.unwrap();
    assert_eq!(callsign.get(1, "leader").await.unwrap(), Some(SECOND));
}

#[tokio::test]
async fn a_leader_ends_before_its_lease() {
    let replica = Replica::start("outage");
    take_lease(&replica, FIRST.node).await;
    let callsign = replica.client();
    let leadership = win(&replica, FIRST).await;
    let killed = Instant::now();
    drop(replica);
    callsign.hold(&candidate(FIRST), leadership, || true).await;
    assert!(killed.elapsed() < LEASE, "{:?}", killed.elapsed());
}

#[tokio::test]
async fn a_leader_ends_when_it_is_replaced() {
    let replica = Replica::start("replaced");
    let callsign = replica.client();
    take_lease(&replica, FIRST.node).await;
    let leadership = win(&replica, FIRST).await;
    callsign.put(1, "leader", SECOND).await.unwrap();
    callsign.hold(&candidate(FIRST), leadership, || true).await;
    callsign.resign(&candidate(FIRST)).await.unwrap();
    assert_eq!(callsign.get(1, "leader").await.unwrap(), Some(SECOND));
}

/// The first leader does not know yet that its name is gone.
#[tokio::test]
async fn a_candidate_waits_for_the_end_of_a_removed_leader() {
    let replica = Replica::start("removed");
    let callsign = replica.client();
    for node in [FIRST.node, SECOND.node] {
        let body = json!({"ttl_ms": 600_000});
        send(&replica, reqwest::Method::PUT, &format!("nodes/{node}"), Some(body)).await;
    }
    win(&replica, FIRST).await;
    let (looks, has_resigned) = (Cell::new(0), Cell::new(false));
    let second = async {
        let is_running = || {
            looks.set(looks.get() + 1);
            true
        };
        callsign.win(&candidate(SECOND), is_running).await.unwrap().unwrap();
        assert!(has_resigned.get());
    };
    let operator = async {
        while looks.get() < 2 {
            tokio::task::yield_now().await; // until the candidate has seen the leader
        }
        callsign.remove(1, "leader").await.unwrap();
        assert_eq!(callsign.wait(1, "leader", Duration::MAX).await.unwrap(), Some(SECOND));
        let before = looks.get();
        while looks.get() < before + 2 {
            tokio::task::yield_now().await;
        }
        has_resigned.set(true);
        callsign.resign(&candidate(FIRST)).await.unwrap();
    };
    tokio::join!(second, operator);
}

#[tokio::test]
async fn a_stream_ends_when_its_replica_cannot_know() {
    let problem = r#"{"code":"not_caught_up"}"#;
    let (port, server) =
        answering(vec![http("200 OK", &format!("event: unavailable\ndata: {problem}\n\n"))]);
    let mut events = client(port).lease_events(FIRST.node, None).await.unwrap();
    assert!(events.next().await.unwrap_err().to_string().contains("not_caught_up"));
    assert!(server.join().unwrap()[0].contains("callsign-ping: 1"));
}

#[tokio::test]
async fn a_node_learns_that_its_lease_was_renewed_too_late() {
    let replica = Replica::start("events");
    let callsign = replica.client();
    let mut events = callsign.lease_events(FIRST.node, None).await.unwrap();
    let kind = async |events: &mut Events| loop {
        let event = events.next().await.unwrap();
        if !event.kind.is_empty() && event.kind != "bookmark" {
            return event;
        }
    };
    let synced = kind(&mut events).await;
    assert_eq!(synced.kind, "synced");
    take_lease(&replica, SECOND.node).await;
    take_lease(&replica, FIRST.node).await;
    assert_eq!(kind(&mut events).await.kind, "node_up");
    send(&replica, reqwest::Method::DELETE, "nodes/3", None).await;
    let down = kind(&mut events).await;
    assert_eq!(down.kind, "node_down");
    // It continues where another stream has ended.
    take_lease(&replica, FIRST.node).await;
    let mut events = callsign.lease_events(FIRST.node, down.id).await.unwrap();
    assert_eq!(kind(&mut events).await.kind, "node_up");
}

/// A name without a lease would stay when the node dies.
#[tokio::test]
async fn nobody_leads_without_a_lease() {
    let replica = Replica::start("unleased");
    let lease = async {
        assert_eq!(replica.client().get(1, "leader").await.unwrap(), None);
        take_lease(&replica, FIRST.node).await;
    };
    let (leadership, ()) = tokio::join!(win(&replica, FIRST), lease);
    assert!(leadership.token > 0);
}

/// The answers to `FIRST` after it has won the name with revision 9.
fn beginning() -> Vec<String> {
    vec![
        http("201 Created", r#"{"revision":10}"#),
        http("200 OK", r#"{"ttl_ms":20000}"#),
        http("200 OK", r#"{"node_id":3,"process_id":42,"revision":9}"#),
    ]
}

/// Without a write for each wait.
#[tokio::test]
async fn a_candidate_waits_for_a_change() {
    let beat = http("200 OK", r#"{"ttl_ms":20000}"#);
    let taken = r#"{"code":"name_taken","current":{"node_id":4,"process_id":7,"revision":5}}"#;
    let answers = vec![
        beat.clone(),
        http("412 Precondition Failed", taken),
        "HTTP/1.1 304 Not Modified\r\nConnection: close\r\n\r\n".into(),
        http("503 Service Unavailable", r#"{"code":"no_leader"}"#),
        http("404 Not Found", r#"{"code":"process_not_found"}"#),
        beat,
        http("201 Created", r#"{"revision":9}"#),
        http("404 Not Found", r#"{"code":"process_not_found"}"#), // the last leader has ended
    ];
    let (port, server) = answering([answers, beginning()].concat());
    let leadership = client(port).win(&candidate(FIRST), || true).await.unwrap().unwrap();
    assert_eq!(leadership.token, 9);
    let requests = server.join().unwrap();
    for request in &requests[2..5] {
        assert!(request.starts_with("GET ") && request.contains("&after=5&"), "{request}");
    }
}

#[tokio::test]
async fn a_lost_answer_does_not_cost_the_name() {
    let taken = r#"{"code":"name_taken","current":{"node_id":3,"process_id":42,"revision":9}}"#;
    let answers = vec![
        http("200 OK", r#"{"ttl_ms":20000}"#),
        String::new(), // the connection breaks
        http("412 Precondition Failed", taken),
    ];
    let (port, server) = answering([answers, beginning()].concat());
    let leadership = client(port).win(&candidate(FIRST), || true).await.unwrap().unwrap();
    assert_eq!(leadership.token, 9);
    server.join().unwrap();
}

#[tokio::test]
async fn a_refused_candidate_learns_why() {
    let (port, server) = answering(vec![http("403 Forbidden", r#"{"code":"forbidden"}"#)]);
    assert!(client(port).win(&candidate(FIRST), || true).await.is_err());
    server.join().unwrap();
}
