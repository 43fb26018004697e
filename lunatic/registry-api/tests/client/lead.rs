//! Leaders with the locks of a real replica.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use lunatic_registry_api::{
    bid::Candidate,
    callsign::{Callsign, Holder},
    ending::Outcome,
    lead::{Entrant, Locks, Loss, Turn},
    lease::Tenure,
    marks::Marks,
};
use reqwest::Method;
use serde_json::{json, Value};
use tokio::{
    io::{copy, AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};

use crate::replica::{hasty_client, send, take_lease, Replica, LEASE};

const NAME: &str = "leader";
const PATIENCE: Duration = Duration::from_secs(60);

/// What the runtime has for a node. It reaches the replica through a gateway of its own.
struct Node {
    id: u64,
    callsign: Callsign,
    tenure: Tenure,
    locks: Locks,
    gateway: Arc<Mutex<Gateway>>,
}

struct Gateway {
    /// `None`: all connections break.
    port: Option<u16>,
    /// The first line of each request.
    requests: Vec<String>,
    connections: usize,
}

async fn forward(mut client: TcpStream, gateway: Arc<Mutex<Gateway>>) -> Option<()> {
    gateway.lock().unwrap().connections += 1;
    let port = gateway.lock().unwrap().port?;
    let mut replica = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let ((mut from_client, mut to_client), (mut from_replica, mut to_replica)) =
        (client.split(), replica.split());
    let requests = async {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let size = from_client.read(&mut buffer).await.ok().filter(|size| *size > 0)?;
            let text = String::from_utf8_lossy(&buffer[..size]).into_owned();
            let line = text.lines().next().filter(|line| line.ends_with(" HTTP/1.1"));
            gateway.lock().unwrap().port.filter(|now| *now == port)?;
            gateway.lock().unwrap().requests.extend(line.map(str::to_owned));
            to_replica.write_all(&buffer[..size]).await.ok()?;
        }
    };
    tokio::select! {
        ended = requests => ended,
        _ = copy(&mut from_replica, &mut to_client) => None,
    }
}

impl Node {
    async fn start(replica: &Replica, id: u64) -> &'static Self {
        take_lease(replica, id).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gateway = Gateway { port: Some(replica.port), requests: vec![], connections: 0 };
        let node: &'static Self = Box::leak(Box::new(Self {
            id,
            callsign: hasty_client(listener.local_addr().unwrap().port()),
            tenure: Tenure::default(),
            locks: Locks::new(id),
            gateway: Arc::new(Mutex::new(gateway)),
        }));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, node.gateway.clone()));
            }
        });
        tokio::spawn(node.callsign.keep_lease(id, &node.tenure));
        tokio::spawn(node.locks.serve(&node.callsign, &node.tenure));
        node
    }

    fn candidate(&self, name: &str, process: u64) -> Candidate {
        Candidate { env: 1, name: name.into(), process: Holder { node: self.id, process } }
    }

    fn enter(&self, process: u64) -> Entrant {
        self.locks.enter(&self.candidate(NAME, process))
    }

    /// Returns when the replica has the ticket.
    async fn queue(&self, replica: &Replica, process: u64) -> Entrant {
        let entrant = self.enter(process);
        wait_for_ticket(replica, self.id, process, "waiting").await;
        entrant
    }

    fn release(&self, process: u64) {
        self.locks.release(&self.candidate(NAME, process));
    }

    fn connect(&self, replica: Option<&Replica>) {
        self.gateway.lock().unwrap().port = replica.map(|replica| replica.port);
    }

    fn count(&self, text: &str) -> usize {
        self.gateway.lock().unwrap().requests.iter().filter(|line| line.contains(text)).count()
    }

    async fn wait_for_heartbeats(&self, count: usize) {
        let end = self.count("/heartbeat") + count;
        eventually(async || self.count("/heartbeat") >= end).await;
    }
}

pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.expect("in time")
}

pub async fn eventually(condition: impl AsyncFn() -> bool) {
    soon(async {
        while !condition().await {
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

async fn leads(entrant: &mut Entrant) -> u64 {
    match soon(entrant.turn()).await {
        Turn::Leads(token) => token,
        other => panic!("{other:?}"),
    }
}

async fn is_waiting(entrant: &mut Entrant) -> bool {
    timeout(Duration::ZERO, entrant.turn()).await.is_err()
}

async fn is_lost(entrant: &mut Entrant) -> bool {
    timeout(Duration::ZERO, entrant.lost()).await.is_ok()
}

async fn tickets(replica: &Replica) -> Vec<Value> {
    let url = format!("http://127.0.0.1:{}/api/locks?name={NAME}", replica.port);
    let body = reqwest::get(url).await.unwrap().bytes().await.unwrap();
    serde_json::from_slice::<Value>(&body).unwrap()["locks"].as_array().unwrap().clone()
}

async fn singleton(replica: &Replica, name: &str) -> Value {
    let url = format!("http://127.0.0.1:{}/api/singletons?name={name}", replica.port);
    let body = reqwest::get(url).await.unwrap().bytes().await.unwrap();
    serde_json::from_slice::<Value>(&body).unwrap()["singletons"][0].clone()
}

async fn count_waiting(replica: &Replica, node: u64) -> u64 {
    let route = format!("http://127.0.0.1:{}/api/nodes/{node}/locks", replica.port);
    let mut url = route.clone();
    loop {
        let body = reqwest::get(url).await.unwrap().bytes().await.unwrap();
        let page: Value = serde_json::from_slice(&body).unwrap();
        if page["more"] != true {
            return page["summary"]["waiting"].as_u64().unwrap();
        }
        url = format!("{route}?after={}", page["after"]);
    }
}

async fn wait_for_ticket(replica: &Replica, node: u64, process: u64, state: &str) {
    let fits = |ticket: &Value| {
        ticket["node_id"] == node && ticket["process_id"] == process && ticket["state"] == state
    };
    eventually(async || tickets(replica).await.iter().any(fits)).await;
}

#[tokio::test]
async fn acquires_share_a_request_only_if_their_marks_are_equal() {
    let replica = Replica::start("marks");
    let node = Node::start(&replica, 3).await;
    let kinds = [Marks::None, Marks::Service, Marks::CheckedService];
    let all: Vec<_> = (0..30).map(|n| (node.candidate(&format!("{n}"), 1), kinds[n % 3])).collect();
    let mut entrants: Vec<_> =
        all.iter().map(|(candidate, marks)| node.locks.enter_with(candidate, *marks)).collect();
    for entrant in &mut entrants {
        leads(entrant).await;
    }
    assert!(node.count("POST /api/locks") < all.len() / 2);
    for (candidate, _) in &all {
        node.locks.enter(&node.candidate(&candidate.name, 2)); // a waiter begins the record
    }
    eventually(async || count_waiting(&replica, 3).await == 30).await;
    for ((candidate, marks), entrant) in all.iter().zip(&mut entrants) {
        let found = singleton(&replica, &candidate.name).await;
        assert_eq!(found["kind"] == "service", *marks != Marks::None);
        assert_eq!(found["condition"] == "starting", *marks == Marks::CheckedService);
        soon(node.callsign.report_start(candidate, leads(entrant).await)).await.unwrap();
        assert_eq!(singleton(&replica, &candidate.name).await["condition"], "running");
    }
}

#[tokio::test]
async fn leaders_that_end_together_report_their_own_outcomes() {
    let replica = Replica::start("outcomes");
    let node = Node::start(&replica, 3).await;
    for count in [3, 40] {
        let candidates: Vec<_> =
            (0..count).map(|n| node.candidate(&format!("{count}-{n}"), 1)).collect();
        for candidate in &candidates {
            leads(&mut node.locks.enter(candidate)).await;
            node.locks.enter(&node.candidate(&candidate.name, 2)); // a waiter begins the record
        }
        eventually(async || count_waiting(&replica, 3).await == count).await;
        for candidate in candidates.iter().step_by(2) {
            node.locks.note_end(candidate, Outcome::ProcessFailed);
        }
        candidates.iter().for_each(|candidate| node.locks.release(candidate));
        eventually(async || count_waiting(&replica, 3).await == 0).await;
        for (candidate, outcome) in candidates.iter().zip(["failed", "stopped"].iter().cycle()) {
            let url =
                format!("http://127.0.0.1:{}/api/history?name={}", replica.port, candidate.name);
            let body = reqwest::get(url).await.unwrap().bytes().await.unwrap();
            let history: Value = serde_json::from_slice(&body).unwrap();
            assert_eq!(history["holders"][0]["outcome"], *outcome);
        }
    }
}

#[tokio::test]
async fn waiters_lead_in_order_unless_they_have_ended() {
    let replica = Replica::start("order");
    let (one, two) = (Node::start(&replica, 3).await, Node::start(&replica, 4).await);
    let mut last = (one, 1, leads(&mut one.enter(1)).await);
    let _ended = two.queue(&replica, 2).await;
    let mut waiters = Vec::new();
    for (node, process) in [(two, 9), (one, 8), (one, 3), (two, 4)] {
        waiters.push((node, process, node.queue(&replica, process).await));
    }
    two.release(2);
    for (node, process, mut entrant) in waiters {
        assert!(is_waiting(&mut entrant).await);
        last.0.release(last.1);
        let token = leads(&mut entrant).await;
        assert!(token > last.2);
        assert_eq!(replica.client().get(1, NAME).await.unwrap().unwrap().process, process);
        last = (node, process, token);
    }
    last.0.release(last.1);
    eventually(async || tickets(&replica).await.is_empty()).await;
}

#[tokio::test]
async fn a_second_call_has_the_same_token() {
    let replica = Replica::start("twice");
    let node = Node::start(&replica, 3).await;
    let mut first = node.enter(1);
    let token = leads(&mut first).await;
    let mut second = node.enter(1);
    assert!(second.is_repeated && !first.is_repeated);
    assert_eq!(leads(&mut second).await, token);
}

#[tokio::test]
async fn a_candidate_waits_for_a_removed_leader_that_it_never_saw() {
    let replica = Replica::start("unseen");
    let (one, two) = (Node::start(&replica, 3).await, Node::start(&replica, 4).await);
    let mut first = one.enter(1);
    leads(&mut first).await;
    replica.client().remove(1, NAME).await.unwrap();
    soon(first.lost()).await;
    let mut second = two.queue(&replica, 2).await;
    one.wait_for_heartbeats(2).await; // a proof does not release it
    assert!(is_waiting(&mut second).await);
    one.release(1);
    leads(&mut second).await;
}

#[tokio::test]
async fn a_candidate_that_is_given_the_name_leads_after_the_last_leader() {
    let replica = Replica::start("given");
    let (one, two) = (Node::start(&replica, 3).await, Node::start(&replica, 4).await);
    let mut first = one.enter(1);
    leads(&mut first).await;
    let mut second = two.queue(&replica, 2).await;
    replica.client().put(1, NAME, two.candidate(NAME, 2).process).await.unwrap();
    soon(first.lost()).await;
    two.wait_for_heartbeats(2).await;
    assert!(is_waiting(&mut second).await);
    one.release(1);
    leads(&mut second).await;
}

#[tokio::test]
async fn a_leader_that_is_cut_off_ends_before_the_next_begins() {
    let replica = Replica::start("cut-off");
    let (one, two) = (Node::start(&replica, 3).await, Node::start(&replica, 4).await);
    let mut first = one.enter(1);
    leads(&mut first).await;
    let mut second = two.queue(&replica, 2).await;
    one.connect(None);
    soon(first.lost()).await;
    assert!(is_waiting(&mut second).await);
    leads(&mut second).await;
}

#[tokio::test]
async fn a_release_waits_for_the_end_of_an_outage() {
    let replica = Replica::start("late-release");
    let node = Node::start(&replica, 3).await;
    leads(&mut node.enter(1)).await;
    send(&replica, Method::PUT, "nodes/3", Some(json!({"ttl_ms": 600_000}))).await;
    node.connect(None);
    node.release(1);
    let mut second = node.enter(2);
    let connections = || node.gateway.lock().unwrap().connections;
    let before = connections();
    eventually(async || connections() > before + 5).await;
    assert_eq!(tickets(&replica).await.len(), 1);
    node.connect(Some(&replica));
    leads(&mut second).await;
}

/// The node sees no end of its lease, only that its tickets are gone.
#[tokio::test]
async fn a_new_lease_ends_the_leaders_and_queues_the_waiters_again() {
    let replica = Replica::start("new-lease");
    let node = Node::start(&replica, 3).await;
    let mut first = node.enter(1);
    let token = leads(&mut first).await;
    let mut second = node.queue(&replica, 2).await;
    node.connect(None);
    send(&replica, Method::DELETE, "nodes/3", None).await;
    take_lease(&replica, 3).await;
    node.connect(Some(&replica));
    assert_eq!(soon(first.lost()).await, Loss::LeaseEnded);
    node.release(1);
    assert!(leads(&mut second).await > token);
}

#[tokio::test]
async fn a_candidate_waits_for_the_lease_of_its_node() {
    let replica = Replica::start("no-lease");
    let node = Node::start(&replica, 3).await;
    send(&replica, Method::DELETE, "nodes/3", None).await;
    let mut entrant = node.enter(1);
    eventually(async || node.count("POST /api/locks") >= 2).await;
    assert!(is_waiting(&mut entrant).await);
    take_lease(&replica, 3).await;
    leads(&mut entrant).await;
}

#[tokio::test]
async fn nobody_begins_for_one_lease_in_a_rebuilt_cluster() {
    let old = Replica::start("before");
    let (one, two) = (Node::start(&old, 3).await, Node::start(&old, 4).await);
    leads(&mut one.enter(1)).await;
    let mut second = two.queue(&old, 2).await;
    two.wait_for_heartbeats(2).await;
    two.connect(None);
    let new = old.rebuild("rebuilt");
    take_lease(&new, 4).await;
    let rebuilt = Instant::now();
    two.connect(Some(&new));
    leads(&mut second).await;
    assert!(rebuilt.elapsed() >= LEASE, "{:?}", rebuilt.elapsed());
}

#[tokio::test]
async fn a_late_copy_of_an_acquire_is_released() {
    let replica = Replica::start("late-copy");
    let node = Node::start(&replica, 3).await;
    leads(&mut node.enter(1)).await;
    node.release(1);
    eventually(async || tickets(&replica).await.is_empty()).await;
    let copy = json!({"node_id": 3, "acquire": [{"name": NAME, "process_id": 1}]});
    send(&replica, Method::POST, "locks", Some(copy)).await;
    leads(&mut node.enter(2)).await;
}

#[tokio::test]
async fn a_node_that_leaves_keeps_the_lease_for_another_client() {
    let replica = Replica::start("shared-lease");
    let node = Node::start(&replica, 3).await;
    leads(&mut node.enter(1)).await;
    assert!(node.locks.prepare_to_leave(&node.callsign).await);
    let foreign = json!({"node_id": 3, "acquire": [{"name": NAME, "process_id": 77}]});
    send(&replica, Method::POST, "locks", Some(foreign)).await;
    eventually(async || !node.locks.prepare_to_leave(&node.callsign).await).await;
    wait_for_ticket(&replica, 3, 77, "held").await;
}

#[tokio::test]
async fn a_bad_name_does_not_affect_other_candidates() {
    let replica = Replica::start("bad-name");
    let node = Node::start(&replica, 3).await;
    let mut before = node.locks.enter(&node.candidate("other", 1));
    let mut bad = node.locks.enter(&node.candidate(&"x".repeat(2000), 2));
    let mut after = node.enter(3);
    let turn = soon(bad.turn()).await;
    assert!(matches!(&turn, Turn::Refused(why) if why.contains("name")), "{turn:?}");
    leads(&mut before).await;
    leads(&mut after).await;
}

#[tokio::test]
async fn idle_leaders_and_candidates_share_their_requests() {
    let replica = Replica::start("idle");
    let node = Node::start(&replica, 3).await;
    let enter = |process| node.locks.enter(&node.candidate(&format!("{}", process % 700), process));
    let mut entrants: Vec<_> = (0..1400).map(enter).collect();
    for entrant in &mut entrants[..700] {
        leads(entrant).await;
    }
    // The acquires of the candidates follow those of the leaders.
    eventually(async || count_waiting(&replica, 3).await == 700).await;
    node.wait_for_heartbeats(2).await;
    let began = Instant::now();
    node.gateway.lock().unwrap().requests.clear();
    node.wait_for_heartbeats(6).await; // longer than a lease
    assert_eq!(node.count("POST /api/locks"), 0);
    let polls_max = began.elapsed().as_secs() as usize + 1; // each lasts 1 s
    assert!(node.count("/locks") <= polls_max, "{:?}", node.gateway.lock().unwrap().requests);
    for entrant in &mut entrants[..700] {
        assert!(!is_lost(entrant).await);
    }
    (0..700).for_each(|process| node.locks.release(&node.candidate(&process.to_string(), process)));
    for entrant in &mut entrants[700..] {
        leads(entrant).await;
    }
}
