//! The registry and claims of callsign over HTTP, for one lunatic node. Other modules add more.
//!
//! 1. "Not registered" is said only for a 404 with callsign's own code. Everything else that is not
//!    an entry is an error, because a caller that is told "not registered" starts a second process.
//! 2. A request is repeated until its deadline if the replica did not decide it. A write keeps its
//!    Idempotency-Key, so it takes effect once. After its call, it replaces no later write.
//! 3. A replica that lacks a route is too old. That is an error, for which there is no fallback.

use std::{
    fmt,
    future::ready,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use anyhow::{anyhow, bail, Context, Result};
use reqwest::{header::CONTENT_TYPE, Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::{json, Value};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    task::JoinSet,
    time::sleep,
};

use crate::{
    attempts::{detached, Attempts, Outcome},
    ending::Ending,
    marks::Marks,
    members::Members,
    mirror::{Mirrors, Position},
    moves::{Era, Moves},
    route::Route,
    schedule::connections_max,
    scope::as_written,
    surveyor::Surveyor,
    writer::Writer,
};

/// For all attempts together: several elections.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
/// Longer than any outage.
const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);
/// Requests of guests at a time. The others wait in memory, so that an outage does not use up the
/// file descriptors of the node.
const CALLS_MAX: usize = 128;
/// That is for clusters of up to three members. In larger ones, fewer calls share the connections.
const CALL_CONNECTIONS: usize = connections_max(2);

/// How long one request waits for a name. A replica that hangs is noticed only after this time.
pub(crate) const NAME_WAIT: Duration = Duration::from_secs(3);

/// How long a claim lasts. The process must be spawned and confirmed within this time.
const CLAIM: Duration = Duration::from_secs(20);
/// How long one request waits for the claim of another node.
const CLAIM_WAIT: Duration = NAME_WAIT;
/// After a refusal, which may be immediate while the name waits for the release of a lock.
const CLAIM_PAUSE: Duration = Duration::from_millis(100);
/// How long a claim is tried for: longer than a claim and the lease of a node that died with it.
const CLAIM_PATIENCE: Duration = Duration::from_secs(45);
/// Replaces `CLAIM_PAUSE` after that time, because an operator may pause a name for days.
const CLAIM_PAUSE_LATE: Duration = Duration::from_secs(1);

/// Where a process is: its node, and its id there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Holder {
    pub node: u64,
    pub process: u64,
}

/// The right to spawn the process for a name.
#[derive(Debug)]
pub struct Claim {
    id: String,
    env: u64,
    name: String,
    node: u64,
    era: Era,
}

/// The error of a registration for a node whose lease has ended.
#[derive(Debug)]
pub struct NodeDown;

impl fmt::Display for NodeDown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the node of the process has no lease")
    }
}

#[derive(Debug)]
pub enum Claimed {
    Registered(Holder),
    Granted(Claim),
}

/// What a claim does if an operator has paused the name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnPause {
    Wait,
    Return,
}

pub struct Callsign {
    pub(crate) attempts: Attempts,
    credentials: Credentials,
    pub(crate) writer: Arc<Writer>,
    /// Siblings share the task, which ends with the last of them.
    surveyor: Arc<OnceLock<JoinSet<()>>>,
    /// For what guests ask.
    pub(crate) patience: Duration,
    /// The lease that the node has asked for.
    pub(crate) ttl_max: Duration,
    guest_connections: Semaphore,
    pub(crate) mirrors: Mirrors,
}

#[derive(Clone)]
pub(crate) struct Credentials {
    token: String,
    node_name: String,
}

pub(crate) struct Answer {
    pub status: StatusCode,
    /// Revision 0 if the registry was not asked.
    pub position: Position,
    pub body: Value,
}

pub(crate) struct Request<'a> {
    pub method: Method,
    pub path: &'a str,
    pub query: Vec<(&'a str, String)>,
    pub body: Option<Value>,
    /// False for reads and heartbeats, which need neither a key nor an order.
    pub is_change: bool,
    /// How long the replica may hold the request.
    pub wait: Duration,
    /// The request begins at the given endpoint if the node has left that for this long.
    pub return_after: Option<Duration>,
    pub ending: Option<Ending>,
    pub marks: Marks,
}

impl Callsign {
    /// `api_base` is from the registration of the node, which does not use it itself. `None`: the
    /// control server is not callsign, whose `api_base` ends with `/api/`.
    pub fn api(api_base: &str) -> Option<Url> {
        Url::parse(api_base).ok().filter(|url| url.path().ends_with("/api/"))
    }

    /// `None`: as for `api`.
    pub fn new(api_base: &str, token: &str, node_name: &str) -> Option<Self> {
        let api = Self::api(api_base).filter(Url::has_host)?;
        let credentials = Credentials { token: token.into(), node_name: node_name.into() };
        Some(Self::with_members(Arc::new(Members::new(api)), credentials))
    }

    /// A client with its own connections and the default settings. Both share what they learn.
    pub fn sibling(&self) -> Self {
        let sibling = Self::with_members(self.attempts.members.clone(), self.credentials.clone());
        Self { writer: self.writer.clone(), surveyor: self.surveyor.clone(), ..sibling }
    }

    fn with_members(members: Arc<Members>, credentials: Credentials) -> Self {
        Self {
            attempts: Attempts::new(members),
            credentials,
            writer: Arc::new(Writer::new()),
            surveyor: Arc::default(),
            patience: PATIENCE,
            ttl_max: FOREVER,
            guest_connections: Semaphore::new(CALLS_MAX * CALL_CONNECTIONS),
            mirrors: Mirrors::default(),
        }
    }

    /// Learns no members, as with `CALLSIGN_FIXED_ENDPOINTS=1`.
    pub fn fixed_endpoints(self) -> Self {
        self.attempts.members.fix();
        self
    }

    /// Waits for the end of an outage, instead of failing after 10 s.
    pub fn patient(mut self) -> Self {
        self.patience = FOREVER;
        self
    }

    /// Relies on the lease for at most this time, even if the cluster reports a longer one.
    pub fn with_lease(mut self, ttl: Duration) -> Self {
        self.ttl_max = ttl;
        self
    }

    /// Sends a request again if it is not answered within this time, instead of 200 ms.
    pub fn late_after(mut self, time: Duration) -> Self {
        self.attempts.late_min = time;
        self
    }

    /// Registers the process in place of the one that has the name. Returns the revision.
    pub async fn put(&self, env: u64, name: &str, holder: Holder) -> Result<u64> {
        self.ask_for_guest(&Request::put(env, name, holder)).await?.success()?.number("revision")
    }

    /// As `put`, if the name still has the entry with this revision. `None`: it has not.
    pub async fn replace(
        &self,
        env: u64,
        name: &str,
        revision: u64,
        process: Holder,
    ) -> Result<Option<u64>> {
        let request = Request::put(env, name, process).only("if_revision", revision.into());
        let answer = self.moves().during(self.era(), self.ask_for_guest(&request)).await;
        let answer = answer.context("the outcome is unknown after a move to another cluster")??;
        if answer.status != StatusCode::PRECONDITION_FAILED {
            return answer.success()?.number("revision").map(Some);
        }
        // After a long outage, the key of an attempt that took effect is forgotten.
        let entry = &answer.body["current"];
        Ok(entry["revision"].as_u64().filter(|_| holder(entry).is_ok_and(|h| h == process)))
    }

    /// `None`: surely not registered.
    pub async fn get(&self, env: u64, name: &str) -> Result<Option<Holder>> {
        self.wait(env, name, Duration::ZERO).await
    }

    /// Waits until the name is registered. `None`: it was not within this time, which is rounded up
    /// to full seconds. Only an outage at the end of that time is an error.
    pub async fn wait(&self, env: u64, name: &str, time: Duration) -> Result<Option<Holder>> {
        let began = Instant::now();
        loop {
            let left = time.saturating_sub(began.elapsed());
            let answer = self.look_up(about(env, name), left.min(NAME_WAIT)).await;
            match answer {
                Err(error) if !left.is_zero() => log::warn!("still waiting for a name: {error:#}"),
                Ok(answer) if answer.is_free() && began.elapsed() < time => {}
                Ok(answer) if answer.is_free() => return Ok(None),
                answer => return holder(&answer?.success()?.body).map(Some),
            }
        }
    }

    /// As `get`, and the address of the holder's node, which is empty if that has none.
    pub async fn locate(&self, env: u64, name: &str) -> Result<Option<(Holder, String)>> {
        let mut query = about(env, name);
        query.push(("node", "true".into()));
        let answer = self.look_up(query, Duration::ZERO).await?;
        if answer.is_free() {
            return Ok(None);
        }
        let body = answer.success()?.body;
        let address = body["node"]["address"].as_str().unwrap_or_default();
        Ok(Some((holder(&body)?, address.to_owned())))
    }

    async fn look_up(
        &self,
        mut query: Vec<(&'static str, String)>,
        wait: Duration,
    ) -> Result<Answer> {
        if wait.is_zero() {
            return self.ask_for_guest(&Request::new(Method::GET, "registry", query)).await;
        }
        query.push(("wait", wait.as_secs_f64().ceil().to_string()));
        let request = Request { wait, ..Request::new(Method::GET, "registry", query) };
        self.ask(&request, wait + self.patience).await
    }

    /// Returns when this process does not have the name.
    pub async fn wait_for_end(&self, env: u64, name: &str, process: Holder) -> Result<()> {
        self.follow_entry(env, name, process, |_| ready(Ok(false))).await?;
        Ok(())
    }

    /// As `wait_for_end`, but returns true as soon as the entry of the process is a lock.
    pub async fn wait_for_lock(&self, env: u64, name: &str, process: Holder) -> Result<bool> {
        self.follow_entry(env, name, process, |revision| self.is_lock(env, name, revision)).await
    }

    /// Whether the entry with this revision is a lock.
    async fn is_lock(&self, env: u64, name: &str, revision: u64) -> Result<bool> {
        let request = Request::new(Method::GET, "locks", about(env, name));
        let answer = self.ask_repeatable(&request, self.patience).await?.supported()?;
        let Some(tickets) = answer.body["locks"].as_array() else { return Ok(false) };
        let was_granted = |ticket: &&Value| ticket["state"] == "held" || ticket["state"] == "lost";
        Ok(tickets.iter().filter(was_granted).any(|ticket| ticket["token"] == revision))
    }

    /// Waits for a revision of the entry that is wanted. False: the process does not have the name.
    async fn follow_entry<F: Future<Output = Result<bool>>>(
        &self,
        env: u64,
        name: &str,
        process: Holder,
        is_wanted: impl Fn(u64) -> F,
    ) -> Result<bool> {
        let mut query = about(env, name);
        let mut wait = Duration::ZERO;
        let mut era = self.era();
        loop {
            let answer = self.moves().during(era, self.look_up(query.clone(), wait)).await;
            let Some(answer) = answer.transpose()? else {
                (query, wait, era) = (about(env, name), Duration::ZERO, self.era());
                continue;
            };
            if answer.status == StatusCode::NOT_MODIFIED {
                continue;
            }
            if answer.is_free() {
                return Ok(false);
            }
            let entry = answer.success()?.body;
            if holder(&entry)? != process {
                return Ok(false);
            }
            let revision = number(&entry, "revision")?;
            if is_wanted(revision).await? {
                return Ok(true);
            }
            (query, wait) = (about(env, name), NAME_WAIT);
            query.push(("after", revision.to_string()));
        }
    }

    /// A name that is not registered is no error.
    pub async fn remove(&self, env: u64, name: &str) -> Result<()> {
        let request = Request::new(Method::DELETE, "registry", about(env, name));
        let answer = self.ask_for_guest(&request).await?;
        if !answer.is_free() {
            answer.success()?;
        }
        Ok(())
    }

    /// Removes the name if this process has it.
    pub(crate) async fn remove_from(
        &self,
        env: u64,
        name: &str,
        process: Holder,
        patience: Duration,
    ) -> Result<()> {
        let mut query = about(env, name);
        query.push(("node_id", process.node.to_string()));
        query.push(("process_id", process.process.to_string()));
        let answer = self.ask(&Request::new(Method::DELETE, "registry", query), patience).await?;
        if !answer.is_free() && !answer.is(StatusCode::CONFLICT, "not_owner") {
            answer.success()?;
        }
        Ok(())
    }

    /// The registered process, or the right to spawn it. Waits while another client has that right.
    pub async fn claim(&self, env: u64, name: &str, node: u64) -> Result<Claimed> {
        self.claim_with(env, name, node, OnPause::Wait).await?.context("the name is paused")
    }

    /// As `claim`. `None`: the name is paused, and the caller does not wait for that.
    pub(crate) async fn claim_with(
        &self,
        env: u64,
        name: &str,
        node: u64,
        on_pause: OnPause,
    ) -> Result<Option<Claimed>> {
        let began = Instant::now();
        let limit = CLAIM_PATIENCE.max(self.patience);
        let mut is_paused = false;
        let wait = CLAIM_WAIT.as_secs().to_string();
        let request = Request {
            body: Some(json!({"name": name, "node_id": node, "ttl_ms": CLAIM.as_millis() as u64})),
            wait: CLAIM_WAIT,
            ..Request::new(
                Method::POST,
                "claims",
                vec![("env_id", env.to_string()), ("wait", wait)],
            )
        };
        loop {
            let answer = self.ask_for_guest(&request).await?;
            let may_wait = began.elapsed() < limit;
            if answer.is(StatusCode::CONFLICT, "name_claimed") && may_wait {
                if !is_paused && self.is_paused(env, name).await? {
                    if on_pause == OnPause::Return {
                        return Ok(None);
                    }
                    is_paused = true;
                    let name = as_written(name);
                    log::warn!("'{name}' is paused: its start waits for callsign resume");
                }
                let is_late = began.elapsed() > CLAIM_PATIENCE;
                sleep(if is_late { CLAIM_PAUSE_LATE } else { CLAIM_PAUSE }).await;
                continue;
            }
            let answer = answer.success()?;
            if answer.status != StatusCode::CREATED {
                return holder(&answer.body).map(Claimed::Registered).map(Some);
            }
            let id = answer.body["claim_id"].as_str().context("the answer has no claim_id")?;
            let claim = Claim { id: id.into(), env, name: name.into(), node, era: self.era() };
            return Ok(Some(Claimed::Granted(claim)));
        }
    }

    /// Registers the spawned process, and returns the revision. `None`: the claim has ended, and
    /// the process does not have the name.
    pub async fn confirm(&self, claim: &Claim, process: u64) -> Result<Option<u64>> {
        let path = format!("claims/{}/confirm", claim.id);
        let request = Request {
            body: Some(json!({ "process_id": process })),
            ..Request::new(Method::POST, &path, vec![])
        };
        // Not behind the requests of guests, which may all wait for this claim.
        if let Some(answer) = self.ask_about_claim(claim, &request, self.patience).await? {
            return answer.success()?.number("revision").map(Some);
        }
        // After a long outage, the key of an attempt that took effect is forgotten.
        let process = Holder { node: claim.node, process };
        self.remove_from(claim.env, &claim.name, process, self.patience).await?;
        Ok(None)
    }

    /// Gives the right to spawn back, so that the next client need not wait for its end.
    pub async fn abort(&self, claim: &Claim) -> Result<()> {
        let path = format!("claims/{}/abort", claim.id);
        let request = Request::new(Method::POST, &path, vec![]);
        if let Some(answer) = self.ask_about_claim(claim, &request, PATIENCE).await? {
            answer.success()?;
        }
        Ok(())
    }

    /// `None`: the claim has ended, or is from a former cluster.
    async fn ask_about_claim(
        &self,
        claim: &Claim,
        request: &Request<'_>,
        patience: Duration,
    ) -> Result<Option<Answer>> {
        let answer = self.moves().during(claim.era, self.ask(request, patience)).await;
        Ok(answer.transpose()?.filter(|found| !found.is(StatusCode::NOT_FOUND, "claim_not_found")))
    }

    pub(crate) fn moves(&self) -> &Moves {
        &self.attempts.members.moves
    }

    pub(crate) fn era(&self) -> Era {
        self.moves().era()
    }

    /// Call it before each request: a client may be made outside of a runtime.
    pub(crate) fn start_surveyor(&self) {
        self.surveyor.get_or_init(|| {
            let surveyor = Surveyor {
                members: self.attempts.members.clone(),
                client: self.attempts.fresh.clone(),
                credentials: self.credentials.clone(),
            };
            JoinSet::from_iter([surveyor.run()])
        });
    }

    pub(crate) async fn ask_for_guest(&self, request: &Request<'_>) -> Result<Answer> {
        let _permits = self.guest_permits().await?;
        self.ask(request, request.wait + self.patience).await
    }

    /// For the connections of one request.
    pub(crate) async fn guest_permits(&self) -> Result<SemaphorePermit<'_>> {
        let needed = connections_max(self.attempts.members.learned_count()).max(CALL_CONNECTIONS);
        Ok(self.guest_connections.acquire_many(needed as u32).await?)
    }

    /// The decision of a replica, whatever it is.
    pub(crate) async fn ask(&self, request: &Request<'_>, patience: Duration) -> Result<Answer> {
        let answer = self.ask_unnoted(request, patience).await?;
        self.note_revision(answer.position.revision);
        Ok(answer)
    }

    /// As `ask`, but status 500 is no decision. The request must be safe to repeat without an
    /// Idempotency-Key.
    pub(crate) async fn ask_repeatable(
        &self,
        request: &Request<'_>,
        patience: Duration,
    ) -> Result<Answer> {
        let call = self.writer.begin(request);
        let attempt = |route: Route| {
            let builder = self.request(&route, request);
            let response = call.send(route, builder);
            async move {
                let response = response.await?;
                if response.status() != StatusCode::INTERNAL_SERVER_ERROR {
                    return Outcome::of(response, Answer::read).await;
                }
                let answer = Answer::read(response).await?;
                Ok(Outcome::Undecided(answer.error(), Duration::ZERO))
            }
        };
        let answer = self.decide(request, patience, attempt).await?;
        self.note_revision(answer.position.revision);
        Ok(answer)
    }

    /// For answers that guests do not get.
    pub(crate) async fn ask_unnoted(
        &self,
        request: &Request<'_>,
        patience: Duration,
    ) -> Result<Answer> {
        let call = self.writer.begin_with_key(request);
        let is_plain_read = request.method == Method::GET && request.wait.is_zero();
        let attempt = |route: Route| {
            let builder = self.request(&route, request);
            let response = call.send(route, builder);
            let outcome = async move {
                match Outcome::of(response.await?, Answer::read).await? {
                    Outcome::Decided(answer) if answer.is_superseded() => Ok(Outcome::Superseded),
                    outcome => Ok(outcome),
                }
            };
            async move {
                if is_plain_read {
                    return detached(outcome).await;
                }
                outcome.await
            }
        };
        self.decide(request, patience, attempt).await
    }

    pub(crate) async fn decide<T, F>(
        &self,
        request: &Request<'_>,
        patience: Duration,
        attempt: impl Fn(Route) -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<Outcome<T>>> + Send + 'static,
    {
        self.start_surveyor();
        self.attempts.decide(request, patience, attempt).await.with_context(|| {
            let api = &self.attempts.members.given.api;
            format!("callsign does not answer at {api}, so the state of the name is unknown")
        })
    }

    pub(crate) fn request(&self, route: &Route, request: &Request<'_>) -> RequestBuilder {
        let builder = route.request(request.method.clone(), request.path).query(&request.query);
        let mut builder = self.credentials.add_to(builder);
        if let Some(ending) = request.ending {
            builder = ending.add_to(builder);
        }
        builder = request.marks.add_to(builder);
        match &request.body {
            Some(body) => builder.header(CONTENT_TYPE, "application/json").body(body.to_string()),
            None => builder,
        }
    }
}

impl Credentials {
    pub fn add_to(&self, request: RequestBuilder) -> RequestBuilder {
        request.bearer_auth(&self.token).header("x-lunatic-node-name", &self.node_name)
    }
}

impl<'a> Request<'a> {
    pub fn new(method: Method, path: &'a str, query: Vec<(&'a str, String)>) -> Self {
        Self {
            is_change: method != Method::GET,
            method,
            path,
            query,
            body: None,
            wait: Duration::ZERO,
            return_after: None,
            ending: None,
            marks: Marks::None,
        }
    }

    pub fn put(env: u64, name: &str, holder: Holder) -> Self {
        Self {
            body: Some(json!({"name": name, "node_id": holder.node, "process_id": holder.process})),
            ..Self::new(Method::POST, "registry", vec![("env_id", env.to_string())])
        }
    }

    /// Adds a condition to the body.
    pub fn only(mut self, condition: &str, value: Value) -> Self {
        self.body.get_or_insert_default()[condition] = value;
        self
    }
}

/// The name is in the query and not in the path, where proxies and URL libraries change `..`, `//`
/// and `%2F`, which names of Rust types contain.
pub(crate) fn about(env: u64, name: &str) -> Vec<(&'static str, String)> {
    vec![("env_id", env.to_string()), ("name", name.to_owned())]
}

impl Answer {
    pub async fn read(response: Response) -> Result<Self> {
        let status = response.status();
        let position = Position::of(response.headers());
        // A proxy may answer with a web page. It has no code, which is treated as unknown.
        let body = serde_json::from_slice(&response.bytes().await?).unwrap_or(Value::Null);
        Ok(Self { status, position, body })
    }

    pub fn is(&self, status: StatusCode, code: &str) -> bool {
        self.status == status && self.body["code"] == code
    }

    /// Whether the name is surely not registered.
    pub fn is_free(&self) -> bool {
        self.is(StatusCode::NOT_FOUND, "process_not_found")
    }

    /// Whether the write was refused because its number is below the floor of this node.
    fn is_superseded(&self) -> bool {
        self.is(StatusCode::CONFLICT, "write_superseded")
    }

    /// Whether the replica is too old for the request.
    pub fn lacks_route(&self) -> bool {
        self.is(StatusCode::NOT_FOUND, "route_not_found")
    }

    /// For a caller that tolerates other refusals.
    pub fn supported(self) -> Result<Self> {
        if self.lacks_route() {
            return Err(self.error());
        }
        Ok(self)
    }

    pub fn success(self) -> Result<Self> {
        if self.is(StatusCode::CONFLICT, "node_down") {
            return Err(self.error().context(NodeDown));
        }
        if !self.status.is_success() {
            return Err(self.error());
        }
        if !self.body.is_object() {
            bail!("the answer is not from callsign ({})", self.status);
        }
        Ok(self)
    }

    pub fn error(&self) -> anyhow::Error {
        if self.lacks_route() {
            return anyhow!("a replica lacks a feature: all replicas need release 0.12.0 or later");
        }
        match (self.body["code"].as_str(), self.body["detail"].as_str()) {
            (Some(code), Some(detail)) => anyhow!("{detail} ({} {code})", self.status.as_u16()),
            _ => anyhow!("the answer is {}, without a code of callsign", self.status),
        }
    }

    pub fn number(&self, member: &str) -> Result<u64> {
        number(&self.body, member)
    }
}

pub(crate) fn number(body: &Value, member: &str) -> Result<u64> {
    body[member].as_u64().with_context(|| format!("the answer has no {member}"))
}

/// Of an entry.
pub(crate) fn holder(entry: &Value) -> Result<Holder> {
    Ok(Holder { node: number(entry, "node_id")?, process: number(entry, "process_id")? })
}
