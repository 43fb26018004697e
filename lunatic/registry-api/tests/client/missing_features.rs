//! Scripted replicas that lack a feature.

use std::{fmt::Debug, io::Write, net::TcpListener, thread};

use lunatic_registry_api::{
    bid::Candidate,
    callsign::{Callsign, Holder},
    lead::{Locks, Turn},
    lease::Tenure,
};
use reqwest::{Method, Url};

use crate::{
    lead::soon,
    replica::{answering, client, http, read_request},
};

const HOLDER: Holder = Holder { node: 3, process: 42 };
const MESSAGE: &str = "a replica lacks a feature: all replicas need release 0.12.0 or later";

fn candidate() -> Candidate {
    Candidate { env: 1, name: "name".into(), process: HOLDER }
}

fn no_route() -> String {
    http("404 Not Found", r#"{"code":"route_not_found","detail":"no such route"}"#)
}

fn upgrading() -> String {
    http("503 Service Unavailable", r#"{"code":"upgrade_in_progress","detail":"not yet"}"#)
}

/// Responds to heartbeats and, in this order, to acquires. It has no other route.
fn replica_for_acquires(responses: Vec<String>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut responses = responses.into_iter();
    thread::spawn(move || loop {
        let mut stream = listener.accept().unwrap().0;
        if !stream.peek(&mut [0]).is_ok_and(|size| size > 0) {
            continue; // the client has dropped the attempt
        }
        let request = read_request(&mut stream);
        let response = if request.starts_with("POST /api/nodes/3/heartbeat") {
            http("200 OK", r#"{"ttl_ms":600000}"#)
        } else if request.starts_with("POST /api/locks") {
            responses.next().unwrap_or_else(no_route)
        } else {
            no_route()
        };
        let _ = stream.write_all(response.as_bytes());
    });
    port
}

async fn first_turn(callsign: &Callsign) -> Turn {
    let (tenure, locks) = (Tenure::default(), Locks::new(HOLDER.node));
    let mut entrant = locks.enter(&candidate());
    tokio::select! {
        () = callsign.keep_lease(HOLDER.node, &tenure) => unreachable!(),
        () = locks.serve(callsign, &tenure) => unreachable!(),
        turn = soon(entrant.turn()) => turn,
    }
}

fn assert_names_the_release<T: Debug>(result: anyhow::Result<T>) {
    assert_eq!(result.unwrap_err().root_cause().to_string(), MESSAGE);
}

#[tokio::test]
async fn a_missing_route_names_the_release() {
    let port = replica_for_acquires(vec![]);
    let callsign = client(port);
    assert_names_the_release(callsign.get(1, "name").await);
    assert_names_the_release(callsign.remove(1, "name").await);
    assert_names_the_release(callsign.members(1, "group").await);
    assert_names_the_release(callsign.claim(1, "name", HOLDER.node).await);
    assert_names_the_release(callsign.node_events(None).await.map(drop));
    assert_names_the_release(soon(callsign.report_start(&candidate(), 7)).await);
    let nodes = Url::parse(&format!("http://127.0.0.1:{port}/nodes")).unwrap();
    assert_names_the_release(callsign.relay(Method::GET, nodes, None).await);
}

#[tokio::test]
async fn a_candidate_is_refused_by_a_replica_without_locks() {
    let callsign = client(replica_for_acquires(vec![]));
    assert_eq!(first_turn(&callsign).await, Turn::Refused(MESSAGE.into()));
}

#[tokio::test]
async fn a_candidate_waits_for_the_end_of_an_upgrade() {
    let granted = http("200 OK", r#"{"acquire":[{"state":"held","token":7}]}"#);
    let callsign = client(replica_for_acquires(vec![upgrading(), upgrading(), granted]));
    assert_eq!(first_turn(&callsign).await, Turn::Leads(7));
}

#[tokio::test]
async fn a_standby_does_not_take_missing_locks_for_a_plain_entry() {
    let entry = http("200 OK", r#"{"node_id":3,"process_id":42,"revision":1}"#);
    let (port, server) = answering(vec![entry, no_route()]);
    assert_names_the_release(client(port).wait_for_lock(1, "name", HOLDER).await);
    server.join().unwrap();
}

#[tokio::test]
async fn a_claim_does_not_take_missing_pauses_for_no_pause() {
    let claimed = http("409 Conflict", r#"{"code":"name_claimed"}"#);
    let (port, server) = answering(vec![claimed, no_route()]);
    assert_names_the_release(client(port).claim(1, "name", HOLDER.node).await);
    server.join().unwrap();
}
