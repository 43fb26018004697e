//! Waits, groups and events against a real replica.

use std::{net::TcpListener, time::Duration};

use lunatic_registry_api::{callsign::Holder, events::Events, groups::member_name};
use serde_json::json;

use crate::replica::{answering, client, http, send, take_lease, Replica};

const FIRST: Holder = Holder { node: 3, process: 42 };
const SECOND: Holder = Holder { node: 4, process: 7 };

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
    let mut events = callsign.lease_events(FIRST.node, events.bookmark()).await.unwrap();
    assert_eq!(kind(&mut events).await.kind, "node_up");
}
