//! The registry and claims of callsign over HTTP, for one lunatic node. `groups` and `lead` have more.
//!
//! 1. "Not registered" is said only for a 404 with callsign's own code. Everything else that is not
//!    an entry is an error, because a caller that is told "not registered" starts a second process.
//! 2. A request is repeated until its deadline if the replica did not decide it. A write keeps its
//!    Idempotency-Key, so it takes effect once.

use std::{
    future::Future,
    time::{Duration, Instant},
};

use anyhow::{anyhow, bail, Context, Result};
use reqwest::{header::CONTENT_TYPE, Client, Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::{json, Value};

use crate::{
    attempts::{Attempts, Outcome},
    mirror::{Mirrors, Position},
};

/// For all attempts together: several elections.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// How long one request waits for a name. A replica that hangs is noticed only after this time.
pub(crate) const NAME_WAIT: Duration = Duration::from_secs(3);

/// How long a claim lasts. The process must be spawned and confirmed within this time.
const CLAIM: Duration = Duration::from_secs(20);
/// How long one request waits for the claim of another node.
const CLAIM_WAIT: Duration = NAME_WAIT;
/// How long a claim is tried for: longer than a claim and the lease of a node that died with it.
const CLAIM_PATIENCE: Duration = Duration::from_secs(45);
/// How long a name is cleaned up after its process was killed.
pub(crate) const WITHDRAW_PATIENCE: Duration = Duration::from_secs(600);

/// Where a process is: its node, and its id there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holder {
    pub node: u64,
    pub process: u64,
}

/// The right to spawn the process for a name.
#[derive(Debug)]
pub struct Claim {
    id: String,
    env: u64,
    pub(crate) name: String,
    pub(crate) node: u64,
    /// Until then no other client gets the claim.
    ends: Instant,
}

#[derive(Debug)]
pub enum Claimed {
    Registered(Holder),
    Granted(Claim),
}

pub struct Callsign {
    attempts: Attempts,
    api: Url,
    token: String,
    node_name: String,
    pub(crate) mirrors: Mirrors,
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
    /// How long the replica may hold the request.
    pub wait: Duration,
}

impl Callsign {
    /// `api_base` and `token` are from the registration of the node. `None`: the control server is
    /// not callsign, whose `api_base` ends with `/api/`. Nodes themselves do not use that member.
    pub fn new(api_base: &str, token: &str, node_name: &str) -> Option<Self> {
        let api = Url::parse(api_base).ok().filter(|u| u.path().ends_with("/api/"))?;
        let (token, node_name) = (token.into(), node_name.into());
        Some(Self { attempts: Attempts::new(), api, token, node_name, mirrors: Mirrors::default() })
    }

    /// Sends a request again if it is not answered within this time, instead of 200 ms.
    pub fn late_after(mut self, time: Duration) -> Self {
        self.attempts.late_min = time;
        self
    }

    /// Registers the process. It replaces the one that has the name.
    pub async fn put(&self, env: u64, name: &str, holder: Holder) -> Result<()> {
        let request = Request {
            body: Some(json!({"name": name, "node_id": holder.node, "process_id": holder.process})),
            ..Request::new(Method::POST, "registry", vec![("env_id", env.to_string())])
        };
        self.ask(&request, PATIENCE).await?.success()?;
        Ok(())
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

    pub(crate) async fn look_up(
        &self,
        mut query: Vec<(&'static str, String)>,
        wait: Duration,
    ) -> Result<Answer> {
        if !wait.is_zero() {
            query.push(("wait", wait.as_secs_f64().ceil().to_string()));
        }
        let request = Request { wait, ..Request::new(Method::GET, "registry", query) };
        self.ask(&request, wait + PATIENCE).await
    }

    /// A name that is not registered is no error.
    pub async fn remove(&self, env: u64, name: &str) -> Result<()> {
        let request = Request::new(Method::DELETE, "registry", about(env, name));
        let answer = self.ask(&request, PATIENCE).await?;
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
        let began = Instant::now();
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
            // A repeated request can get the answer to the first one, so time counts from there.
            let asked = Instant::now();
            let answer = self.ask(&request, CLAIM_WAIT + PATIENCE).await?;
            if answer.is(StatusCode::CONFLICT, "name_claimed") && began.elapsed() < CLAIM_PATIENCE {
                continue;
            }
            let answer = answer.success()?;
            if answer.status != StatusCode::CREATED {
                return holder(&answer.body).map(Claimed::Registered);
            }
            let id = answer.body["claim_id"].as_str().context("the answer has no claim_id")?;
            let left = Duration::from_millis(answer.number("expires_in_ms")?);
            let (id, name) = (id.to_owned(), name.to_owned());
            return Ok(Claimed::Granted(Claim { id, env, name, node, ends: asked + left }));
        }
    }

    /// Registers the spawned process. After an error another process may have the name: kill this
    /// one, then call `withdraw`.
    pub async fn confirm(&self, claim: &Claim, process: u64) -> Result<()> {
        let path = format!("claims/{}/confirm", claim.id);
        let request = Request {
            body: Some(json!({ "process_id": process })),
            ..Request::new(Method::POST, &path, vec![])
        };
        let left = claim.ends.saturating_duration_since(Instant::now());
        self.ask(&request, left.min(PATIENCE)).await?.success()?;
        Ok(())
    }

    /// Gives the right to spawn back, so that the next client need not wait for its end.
    pub async fn abort(&self, claim: &Claim) -> Result<()> {
        self.end_claim(claim, PATIENCE).await
    }

    /// Makes sure that a killed process does not keep the name, though its confirmation may have
    /// been applied. First ends the claim: a late confirmation then has no effect.
    pub async fn withdraw(&self, claim: &Claim, process: u64) -> Result<()> {
        self.end_claim(claim, WITHDRAW_PATIENCE).await?;
        let killed = Holder { node: claim.node, process };
        self.remove_from(claim.env, &claim.name, killed, WITHDRAW_PATIENCE).await
    }

    async fn end_claim(&self, claim: &Claim, patience: Duration) -> Result<()> {
        let path = format!("claims/{}/abort", claim.id);
        let answer = self.ask(&Request::new(Method::POST, &path, vec![]), patience).await?;
        if !answer.is(StatusCode::NOT_FOUND, "claim_not_found") {
            answer.success()?;
        }
        Ok(())
    }

    /// The decision of a replica, whatever it is.
    pub(crate) async fn ask(&self, request: &Request<'_>, patience: Duration) -> Result<Answer> {
        let answer = self.ask_unnoted(request, patience).await?;
        self.note_revision(answer.position.revision);
        Ok(answer)
    }

    /// For answers that guests do not get.
    pub(crate) async fn ask_unnoted(
        &self,
        request: &Request<'_>,
        patience: Duration,
    ) -> Result<Answer> {
        let key = uuid::Uuid::new_v4().to_string();
        let attempt = |client: &Client| {
            let mut builder = self.request(client, request);
            if request.method != Method::GET {
                builder = builder.header("Idempotency-Key", &key);
            }
            async { Ok(Answer::read(builder.send().await?).await?.judge()) }
        };
        self.decide(request.wait, patience, attempt).await
    }

    pub(crate) async fn decide<T, F>(
        &self,
        wait: Duration,
        patience: Duration,
        attempt: impl Fn(&Client) -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = reqwest::Result<Outcome<T>>> + Send + 'static,
    {
        self.attempts.decide(wait, patience, attempt).await.with_context(|| {
            format!("callsign does not answer at {}, so the state of the name is unknown", self.api)
        })
    }

    pub(crate) fn request(&self, client: &Client, request: &Request<'_>) -> RequestBuilder {
        let mut url = self.api.clone();
        url.set_path(&format!("{}{}", self.api.path(), request.path));
        let builder = client
            .request(request.method.clone(), url)
            .query(&request.query)
            .bearer_auth(&self.token)
            .header("x-lunatic-node-name", &self.node_name);
        match &request.body {
            Some(body) => builder.header(CONTENT_TYPE, "application/json").body(body.to_string()),
            None => builder,
        }
    }
}

impl<'a> Request<'a> {
    pub fn new(method: Method, path: &'a str, query: Vec<(&'a str, String)>) -> Self {
        Self { method, path, query, body: None, wait: Duration::ZERO }
    }
}

/// The name is in the query and not in the path, where proxies and URL libraries change `..`, `//`
/// and `%2F`, which names of Rust types contain.
pub(crate) fn about(env: u64, name: &str) -> Vec<(&'static str, String)> {
    vec![("env_id", env.to_string()), ("name", name.to_owned())]
}

impl Answer {
    pub async fn read(response: Response) -> reqwest::Result<Self> {
        let status = response.status();
        let position = Position::of(response.headers());
        // A proxy may answer with a web page. It has no code, which is treated as unknown.
        let body = serde_json::from_slice(&response.bytes().await?).unwrap_or(Value::Null);
        Ok(Self { status, position, body })
    }

    /// 503: nothing was started. 502 and 504: the outcome is unknown. All can be repeated.
    fn judge(self) -> Outcome<Self> {
        match self.status.as_u16() {
            401 => Outcome::Denied(self),
            502..=504 => Outcome::Undecided(self.error()),
            _ => Outcome::Decided(self),
        }
    }

    pub fn is(&self, status: StatusCode, code: &str) -> bool {
        self.status == status && self.body["code"] == code
    }

    /// Whether the name is surely not registered.
    pub fn is_free(&self) -> bool {
        self.is(StatusCode::NOT_FOUND, "process_not_found")
    }

    pub fn success(self) -> Result<Self> {
        if !self.status.is_success() {
            return Err(self.error());
        }
        if !self.body.is_object() {
            bail!("the answer is not from callsign ({})", self.status);
        }
        Ok(self)
    }

    pub fn error(&self) -> anyhow::Error {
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
