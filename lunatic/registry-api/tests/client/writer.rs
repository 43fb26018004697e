//! The numbers of writes. tests/conformance shows their effect on a replica.

use std::{io::Write, net::TcpListener, thread};

use lunatic_registry_api::callsign::Holder;
use tokio::sync::oneshot;

use crate::replica::{answering, client, http, read_request};

const HOLDER: Holder = Holder { node: 3, process: 42 };

fn created() -> String {
    http("201 Created", r#"{"node_id":3,"process_id":42,"revision":1}"#)
}

fn header<'a>(request: &'a str, name: &str) -> Option<&'a str> {
    request.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// The number and the floor.
fn numbers(request: &str) -> Option<&str> {
    Some(header(request, "callsign-writer")?.split_once(' ')?.1)
}

#[tokio::test]
async fn only_an_unknown_outcome_raises_the_floor() {
    let refused = http("503 Service Unavailable", r#"{"code":"no_leader"}"#);
    let unknown = http("504 Gateway Timeout", r#"{"code":"outcome_unknown"}"#);
    let entry = http("200 OK", r#"{"node_id":3,"process_id":42}"#);
    let (port, server) = answering(vec![refused, created(), unknown, created(), entry, created()]);
    let callsign = client(port);
    callsign.put(1, "name", HOLDER).await.unwrap();
    callsign.put(1, "name", HOLDER).await.unwrap();
    callsign.get(1, "name").await.unwrap();
    callsign.sibling().put(1, "name", HOLDER).await.unwrap();
    let requests = server.join().unwrap();
    let sent: Vec<_> = requests.iter().map(|request| numbers(request)).collect();
    assert_eq!(sent, [Some("1 0"), Some("1 0"), Some("2 0"), Some("2 0"), None, Some("3 3")]);
}

#[tokio::test]
async fn a_write_that_a_cancelled_one_supersedes_gets_a_new_number() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let callsign = client(listener.local_addr().unwrap().port());
    let (slow_arrives, slow_has_arrived) = oneshot::channel();
    let (other_arrives, other_has_arrived) = oneshot::channel();
    let (cancels, is_cancelled) = oneshot::channel();
    let server = thread::spawn(move || {
        let mut slow = listener.accept().unwrap().0;
        let first = read_request(&mut slow);
        slow_arrives.send(()).unwrap();
        let mut other = listener.accept().unwrap().0;
        read_request(&mut other);
        other_arrives.send(()).unwrap();
        is_cancelled.blocking_recv().unwrap();
        let refusal = http("409 Conflict", r#"{"code":"write_superseded"}"#);
        slow.write_all(refusal.as_bytes()).unwrap();
        let mut again = listener.accept().unwrap().0;
        let second = read_request(&mut again);
        again.write_all(created().as_bytes()).unwrap();
        (first, second)
    });
    let cancel_another = async {
        slow_has_arrived.await.unwrap();
        tokio::select! {
            _ = callsign.put(1, "other", HOLDER) => panic!("it has no response"),
            _ = other_has_arrived => {}
        }
        cancels.send(()).unwrap();
    };
    let (revision, ()) = tokio::join!(callsign.put(1, "slow", HOLDER), cancel_another);
    assert_eq!(revision.unwrap(), 1);
    let (first, second) = server.join().unwrap();
    assert_eq!((numbers(&first), numbers(&second)), (Some("1 0"), Some("1048579 3")));
    assert_eq!(header(&first, "idempotency-key"), header(&second, "idempotency-key"));
}
