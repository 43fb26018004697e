//! The protocol of leaders on a cluster without locks.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use lunatic_registry_api::{bid::Candidate, callsign::Holder, lead_without_locks::Leadership};
use serde_json::json;

use crate::replica::{answering, client, http, send, take_lease, Replica, LEASE};

const FIRST: Holder = Holder { node: 3, process: 42 };
const SECOND: Holder = Holder { node: 4, process: 7 };

fn candidate(process: Holder) -> Candidate {
    Candidate { env: 1, name: "leader".into(), process }
}

async fn win(replica: &Replica, process: Holder) -> Leadership {
    replica.client().win(&candidate(process), || true).await.unwrap().unwrap()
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
