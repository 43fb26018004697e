//! Names and claims against a real replica.

use std::{
    io::{Read, Write},
    net::TcpListener,
    thread,
    time::{Duration, Instant, SystemTime},
};

use lunatic_registry_api::{
    bid::{Bid, Candidate},
    callsign::{Callsign, Claim, Claimed, Holder},
};

use crate::replica::{answering, client, free_port, hasty_client, http, read_request, Replica};

const FIRST: Holder = Holder { node: 3, process: 42 };
const SECOND: Holder = Holder { node: 4, process: 7 };

/// Names of lunatic's guests have such types in them; `..` and `%2F` must arrive as they are.
const NAMES: [&str; 6] = [
    "app::Counter/lunatic::serializer::Bincode/ProcessRef/hello",
    "core::result::Result<(), [u8; 4]>/a&b=c+d #?/'\"\\/ä€",
    "..",
    "a/../b",
    "%2F%252F",
    "/",
];

fn granted(claimed: Claimed) -> Claim {
    match claimed {
        Claimed::Granted(claim) => claim,
        Claimed::Registered(holder) => panic!("{holder:?} is registered"),
    }
}

fn registered(claimed: Claimed) -> Holder {
    match claimed {
        Claimed::Registered(holder) => holder,
        Claimed::Granted(claim) => panic!("{claim:?} was granted"),
    }
}

#[test]
fn other_control_servers_are_left_alone() {
    assert!(Callsign::new("http://127.0.0.1:3030/", "token", "node").is_none());
    assert!(Callsign::new("", "token", "node").is_none());
}

#[tokio::test]
async fn names_are_registered_replaced_and_removed() {
    let replica = Replica::start("names");
    let callsign = replica.client();
    for name in NAMES {
        assert_eq!(callsign.get(1, name).await.unwrap(), None, "{name}");
        callsign.put(1, name, FIRST).await.unwrap();
        assert_eq!(callsign.get(1, name).await.unwrap(), Some(FIRST), "{name}");
        assert_eq!(callsign.get(2, name).await.unwrap(), None, "{name} in another environment");
    }
    for name in NAMES {
        callsign.put(1, name, SECOND).await.unwrap();
        assert_eq!(callsign.get(1, name).await.unwrap(), Some(SECOND), "{name}");
        callsign.remove(1, name).await.unwrap();
        assert_eq!(callsign.get(1, name).await.unwrap(), None, "{name}");
        callsign.remove(1, name).await.unwrap();
    }
}

#[tokio::test]
async fn ids_keep_all_their_bits() {
    let replica = Replica::start("ids");
    let callsign = replica.client();
    let holder = Holder { node: (1 << 63) - 1, process: u64::MAX };
    callsign.put(1, "name", holder).await.unwrap();
    assert_eq!(callsign.get(1, "name").await.unwrap(), Some(holder));
}

#[tokio::test]
async fn a_refused_name_is_an_error() {
    let replica = Replica::start("refused");
    let error = replica.client().get(1, "").await.unwrap_err();
    assert!(format!("{error:#}").contains("bad_name"), "{error:#}");
}

#[tokio::test]
async fn one_of_two_nodes_spawns() {
    let replica = Replica::start("claims");
    let callsign = replica.client();
    let claim = granted(callsign.claim(1, "name", FIRST.node).await.unwrap());
    let other = replica.client();
    let (waited, confirmed) =
        tokio::join!(other.claim(1, "name", SECOND.node), callsign.confirm(&claim, FIRST.process));
    assert!(confirmed.unwrap().is_some());
    assert_eq!(registered(waited.unwrap()), FIRST);
}

#[tokio::test]
async fn an_aborted_claim_passes_on() {
    let replica = Replica::start("abort");
    let callsign = replica.client();
    let claim = granted(callsign.claim(1, "name", FIRST.node).await.unwrap());
    callsign.abort(&claim).await.unwrap();
    granted(callsign.claim(1, "name", SECOND.node).await.unwrap());
    assert_eq!(callsign.confirm(&claim, FIRST.process).await.unwrap(), None);
}

/// As when the first confirmation was applied, but its answer was lost and its key is forgotten.
#[tokio::test]
async fn a_process_without_a_claim_does_not_keep_the_name() {
    let replica = Replica::start("unclaimed");
    let callsign = replica.client();
    let claim = granted(callsign.claim(1, "name", FIRST.node).await.unwrap());
    callsign.confirm(&claim, FIRST.process).await.unwrap();
    assert_eq!(callsign.confirm(&claim, FIRST.process).await.unwrap(), None);
    assert_eq!(callsign.get(1, "name").await.unwrap(), None);

    callsign.put(1, "name", SECOND).await.unwrap();
    assert_eq!(callsign.confirm(&claim, FIRST.process).await.unwrap(), None);
    assert_eq!(callsign.get(1, "name").await.unwrap(), Some(SECOND));
}

#[tokio::test]
async fn only_the_known_entry_is_replaced() {
    let replica = Replica::start("replace");
    let callsign = replica.client();
    let first = callsign.put(1, "name", FIRST).await.unwrap();
    let second = callsign.replace(1, "name", first, SECOND).await.unwrap().unwrap();
    assert_eq!(callsign.replace(1, "name", first, FIRST).await.unwrap(), None);
    assert_eq!(callsign.replace(1, "name", first, SECOND).await.unwrap(), Some(second));
    callsign.remove(1, "name").await.unwrap();
    assert_eq!(callsign.replace(1, "name", second, FIRST).await.unwrap(), None);
    assert_eq!(callsign.get(1, "name").await.unwrap(), None);
}

#[tokio::test]
async fn only_the_first_bid_wins_also_when_it_is_repeated() {
    let replica = Replica::start("bids");
    let callsign = replica.client();
    let candidate = |process| Candidate { env: 1, name: "name".into(), process };
    let Bid::Won(revision) = callsign.bid(&candidate(FIRST)).await.unwrap() else {
        panic!("the name was free");
    };
    assert_eq!(callsign.bid(&candidate(SECOND)).await.unwrap(), Bid::Taken(FIRST, revision));
    assert_eq!(callsign.bid(&candidate(FIRST)).await.unwrap(), Bid::Won(revision));
}

#[tokio::test]
async fn an_outage_is_not_taken_for_a_free_name() {
    // It accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let callsign = client(silent.local_addr().unwrap().port());
    let error = callsign.get(1, "name").await.unwrap_err();
    assert!(format!("{error:#}").contains("the state of the name is unknown"), "{error:#}");
}

#[tokio::test]
async fn only_callsign_says_that_a_name_is_free() {
    for body in ["<h1>Not Found</h1>", r#"{"code":"route_not_found"}"#, "null", ""] {
        let (port, server) = answering(vec![http("404 Not Found", body)]);
        assert!(client(port).get(1, "name").await.is_err(), "{body}");
        server.join().unwrap();
    }
    let (port, server) = answering(vec![http("200 OK", "<h1>Welcome</h1>")]);
    assert!(client(port).remove(1, "name").await.is_err());
    server.join().unwrap();
}

#[tokio::test]
async fn a_write_is_repeated_with_its_key() {
    let answers = vec![
        String::new(), // the connection breaks
        http("503 Service Unavailable", r#"{"code":"no_leader"}"#),
        http("504 Gateway Timeout", r#"{"code":"outcome_unknown"}"#),
        http("408 Request Timeout", ""),
        http("425 Too Early", ""),
        http("429 Too Many Requests", ""),
        http("201 Created", r#"{"node_id":3,"process_id":42,"revision":1}"#),
    ];
    let (port, server) = answering(answers);
    client(port).put(1, "name", FIRST).await.unwrap();
    let requests = server.join().unwrap();
    let key = |request: &String| {
        let line = request.lines().find(|l| l.to_lowercase().starts_with("idempotency-key: "));
        line.expect("a key").to_owned()
    };
    assert_eq!(requests.len(), 7);
    assert!(requests.iter().all(|request| key(request) == key(&requests[0])));
}

#[tokio::test]
async fn a_gateway_gets_the_pause_that_it_asks_for() {
    let limited = |after: &str| http(&format!("429 Too Many Requests\r\nRetry-After: {after}"), "");
    let entry = http("200 OK", r#"{"node_id":3,"process_id":42}"#);
    let began = Instant::now();
    let date = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(2));
    let (port, server) = answering(vec![limited(&date), limited("2"), entry, limited("60")]);
    assert_eq!(client(port).get(1, "name").await.unwrap(), Some(FIRST));
    assert!(began.elapsed() >= Duration::from_secs(3));
    // That is after its deadline.
    let error = client(port).get(1, "name").await.unwrap_err();
    assert!(format!("{error:#}").contains("429"), "{error:#}");
    server.join().unwrap();
}

/// The clock of this test jumps to the end of each pause.
#[tokio::test(start_paused = true)]
async fn a_patient_client_waits_for_hours() {
    let callsign = hasty_client(free_port()).patient();
    let wait = tokio::time::timeout(Duration::from_secs(2 * 3600), callsign.get(1, "name"));
    assert!(wait.await.is_err());
}

/// The next attempt may reach another replica through the same address.
#[tokio::test]
async fn a_replica_that_hangs_is_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = thread::spawn(move || {
        let silent = listener.accept().unwrap(); // open until the end
        let mut stream = listener.accept().unwrap().0;
        read_request(&mut stream);
        stream.write_all(http("200 OK", r#"{"node_id":3,"process_id":42}"#).as_bytes()).unwrap();
        drop(silent);
    });
    assert_eq!(client(port).get(1, "name").await.unwrap(), Some(FIRST));
    server.join().unwrap();
}

/// The first attempt is still open when the second one arrives.
#[tokio::test]
async fn a_silent_replica_is_not_waited_for() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = thread::spawn(move || {
        let mut silent = listener.accept().unwrap().0;
        read_request(&mut silent);
        let mut stream = listener.accept().unwrap().0;
        read_request(&mut stream);
        silent.set_nonblocking(true).unwrap();
        let is_open = silent.read(&mut [0]).is_err();
        stream.write_all(http("200 OK", r#"{"node_id":3,"process_id":42}"#).as_bytes()).unwrap();
        (is_open, listener)
    });
    assert_eq!(hasty_client(port).get(1, "name").await.unwrap(), Some(FIRST));
    assert!(server.join().unwrap().0);
}

#[tokio::test]
async fn one_refusal_of_the_token_is_not_final() {
    let refusal = http("401 Unauthorized", r#"{"code":"unauthorized","detail":"unknown token"}"#);
    let entry = http("200 OK", r#"{"node_id":3,"process_id":42}"#);
    let (port, server) = answering([vec![refusal.clone(), entry], vec![refusal; 3]].concat());
    assert_eq!(client(port).get(1, "name").await.unwrap(), Some(FIRST));
    let error = client(port).get(1, "name").await.unwrap_err();
    assert!(format!("{error:#}").contains("401 unauthorized"), "{error:#}");
    server.join().unwrap();
}
