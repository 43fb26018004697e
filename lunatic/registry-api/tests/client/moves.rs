//! Moves to another cluster, as far as the driver of tests/conformance cannot show them.

use std::{
    io::Write,
    net::TcpListener,
    thread,
    time::{Duration, Instant},
};

use lunatic_registry_api::{
    callsign::{Callsign, Claim, Claimed, Holder},
    events::Events,
    lease::Tenure,
};

use crate::{
    lead::{eventually, soon},
    replica::{client, http, read_request, Replica, SURVEY},
};

const HOLDER: Holder = Holder { node: 3, process: 42 };

async fn count_names(events: &mut Events) -> usize {
    let mut count = 0;
    loop {
        match soon(events.next()).await.unwrap().kind.as_str() {
            "put" => count += 1,
            "synced" => return count,
            _ => {}
        }
    }
}

async fn claim(callsign: &Callsign) -> Claim {
    match callsign.claim(1, "name", HOLDER.node).await.unwrap() {
        Claimed::Granted(claim) => claim,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn streams_and_copies_begin_again() {
    let old = Replica::start("streams-before");
    let callsign: &Callsign = Box::leak(Box::new(old.client().patient()));
    callsign.put(1, "old", HOLDER).await.unwrap();
    eventually(async || callsign.find(1, "old").await.is_some()).await;
    let mut events = callsign.holder_events(1, HOLDER.node, None).await.unwrap();
    assert_eq!(count_names(&mut events).await, 1);

    let _new = old.rebuild("streams-after");
    // A write on a connection whose end was not noticed yet would have an unknown outcome.
    while soon(events.next()).await.is_ok() {}
    for name in ["a", "b", "c"] {
        soon(callsign.put(1, name, HOLDER)).await.unwrap();
        assert_eq!(callsign.find(1, "old").await, None);
    }
    let mut events = callsign.holder_events(1, HOLDER.node, events.bookmark()).await.unwrap();
    assert_eq!(count_names(&mut events).await, 3);
    eventually(async || callsign.find(1, "a").await.is_some()).await;
}

#[tokio::test]
async fn a_claim_ends_with_the_move() {
    let old = Replica::start("claim-before");
    let callsign = old.client().patient();
    let former = claim(&callsign).await;
    let new = old.rebuild("claim-after");
    let rival = claim(&new.client()).await;
    assert_eq!(soon(callsign.confirm(&former, 1)).await.unwrap(), None);
    assert!(new.client().confirm(&rival, 2).await.unwrap().is_some());
}

/// Otherwise its singletons would work beside those of the new cluster for ever.
#[tokio::test]
async fn a_node_is_revoked_if_the_successor_of_its_cluster_refuses_the_token() {
    let old = Replica::start("stranded");
    let port = old.port;
    let callsign = client(port);
    callsign.put(1, "name", HOLDER).await.unwrap();
    drop(old);
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    thread::spawn(move || loop {
        let mut stream = listener.accept().unwrap().0;
        if !stream.peek(&mut [0]).is_ok_and(|size| size > 0) {
            continue; // an attempt that began just before its deadline
        }
        let mut head = "421 Misdirected Request";
        if read_request(&mut stream).contains(SURVEY) {
            head = "401 Unauthorized\r\nCallsign-Cluster: c2";
        }
        let _ = stream.write_all(http(head, "").as_bytes());
    });

    let replaced = Instant::now();
    let error = callsign.get(1, "name").await.unwrap_err();
    assert!(format!("{error:#}").contains("another cluster"), "{error:#}");
    let tenure = Tenure::default();
    tokio::select! {
        () = callsign.keep_lease(HOLDER.node, &tenure) => unreachable!(),
        () = soon(tenure.revoked()) => {}
    }
    assert!(replaced.elapsed() >= Duration::from_secs(20));
}
