//! Learned members, as far as the driver of tests/conformance cannot show them.

use lunatic_registry_api::callsign::Callsign;
use reqwest::Method;
use serde_json::{json, Value};

use crate::replica::{answering, answering_for_port, client, http, Replica};

const FREE: &str = r#"{"code":"process_not_found"}"#;

/// The list of a replica that was removed, and has this successor.
fn list(cluster: &str, own_port: u16, successor_port: u16) -> Value {
    json!({"version": "0123456789abcdef", "cluster": cluster, "self": "",
           "addresses": [format!("127.0.0.1:{successor_port}")],
           "local": format!("127.0.0.1:{own_port}")})
}

/// A client that has learned the replica from a stream of a server that is gone now.
async fn learn_from_a_stream(replica: &Replica) -> (Callsign, u16) {
    let url = format!("http://127.0.0.1:{}/api/cluster", replica.port);
    let body = reqwest::get(url).await.unwrap().bytes().await.unwrap();
    let state: Value = serde_json::from_slice(&body).unwrap();
    let (port, server) = answering_for_port(|port| {
        let list = list(state["identity"].as_str().unwrap(), port, replica.port);
        vec![http("200 OK", &format!("event: members\ndata: {list}\n\nevent: synced\n\n"))]
    });
    let callsign = client(port);
    let mut events = callsign.node_events(None).await.unwrap();
    assert_eq!(events.next().await.unwrap().kind, "synced");
    server.join().unwrap();
    (callsign, port)
}

#[tokio::test]
async fn a_list_in_a_stream_serves_all_requests() {
    let replica = Replica::start("members");
    let (callsign, given_port) = learn_from_a_stream(&replica).await;
    assert_eq!(callsign.sibling().get(1, "name").await.unwrap(), None);
    let mut events = callsign.node_events(None).await.unwrap();
    while events.next().await.unwrap().kind != "synced" {}

    let url = format!("http://127.0.0.1:{given_port}/nodes?zone=a").parse().unwrap();
    let response = callsign.relay(Method::GET, url, None).await.unwrap();
    assert_eq!(response.url().port(), Some(replica.port));
    assert!(response.url().as_str().ends_with("&zone=a"));
}

/// A node whose token is refused stops its singletons for good.
#[tokio::test]
async fn a_former_member_cannot_refuse_the_token() {
    let mut answers = vec![http("503 Service Unavailable\r\nCallsign-Cluster: c1", ""); 5];
    answers.push(http("404 Not Found\r\nCallsign-Cluster: c1", FREE));
    let (member_port, member) = answering(answers);
    let (port, former) = answering_for_port(|port| {
        let head = format!("404 Not Found\r\nCallsign-Members: {}", list("c1", port, member_port));
        let refusal = http("401 Unauthorized", r#"{"code":"unauthorized"}"#);
        [vec![http(&head, FREE)], vec![refusal; 3]].concat()
    });
    let callsign = client(port);
    assert_eq!(callsign.get(1, "before").await.unwrap(), None);
    assert_eq!(callsign.get(1, "after").await.unwrap(), None);
    member.join().unwrap();
    assert!(former.is_finished());
}

#[tokio::test]
async fn fixed_endpoints_ask_for_no_list() {
    let (port, server) = answering(vec![http("404 Not Found", FREE); 2]);
    client(port).get(1, "name").await.unwrap();
    client(port).fixed_endpoints().get(1, "name").await.unwrap();
    let requests = server.join().unwrap();
    assert!(requests[0].contains("callsign-members: 0\r\n"));
    assert!(!requests[1].contains("callsign-members"));
}
