//! The attempts of one request. They go to the members that the node has learned, and to the given
//! URL. That may belong to a proxy or have several addresses, so each may reach another replica.
//!
//! An attempt that is silent for too long continues, and the next one begins beside it. The first
//! decision ends the others. All requests of this crate can be repeated.

use std::{
    env, fs,
    net::SocketAddr,
    sync::{
        atomic::{AtomicU32, Ordering},
        Arc, Mutex,
    },
    time::{Duration, SystemTime},
};

use anyhow::{anyhow, bail, Error, Result};
use reqwest::{header::RETRY_AFTER, redirect::Policy, Client, Method, Response};
use tokio::{
    task::JoinSet,
    time::{sleep_until, timeout, Instant},
};

use crate::{
    callsign::{Answer, Request, PATIENCE},
    hosts::Resolver,
    members::{is_loopback, Endpoint, Members, OtherCluster},
    moves::Era,
    route::Route,
    schedule::{Attempt, Schedule, PAUSE_MIN},
};

/// For one answer.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(3);
/// Less than `ATTEMPT`, so that the error of an attempt shows that nothing was sent.
const CONNECT: Duration = Duration::from_millis(2900);
/// The longest pause after a failed attempt: the `Retry-After` of replicas.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A gateway that asks for a longer pause gets this one.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// An attempt is late after this time, or after `LATE_ROUND_TRIPS` usual ones if that is longer.
const LATE_MIN: Duration = Duration::from_millis(200);
const LATE_ROUND_TRIPS: u32 = 3;
/// The last answer is this part of the usual round trip, as in TCP.
const SMOOTHING: u32 = 8;
/// A replica may answer this long after the end of a wait.
const WAIT_SLACK: Duration = Duration::from_secs(1);
/// A refused token is the answer after this many refusals: one replica may not know it yet.
const DENIALS_MAX: u32 = 3;
/// Between two replacements of the kept connections, each of which loads the certificates.
const REPLACE_MIN: Duration = Duration::from_secs(1);
/// A connection without use is closed after this time, unless heartbeats are further apart.
const IDLE: Duration = Duration::from_secs(4);

pub(crate) enum Outcome<T> {
    Decided(T),
    Denied(T),
    /// With the time that has to pass before the next attempt.
    Undecided(Error, Duration),
    /// The attempt needs a new number. That is no failure of the endpoint.
    Superseded,
}

impl<T> Outcome<T> {
    /// 503, and 408, 425 and 429 of a gateway: nothing was started. 502 and 504: the outcome is
    /// unknown. All can be repeated. `read` gets the other responses.
    pub async fn of<F>(response: Response, read: impl FnOnce(Response) -> F) -> Result<Self>
    where
        F: Future<Output = Result<T>>,
    {
        let pause = match response.status().as_u16() {
            401 => return read(response).await.map(Self::Denied),
            408 | 425 | 502..=504 => Duration::ZERO,
            429 => retry_after(&response).unwrap_or_default().min(RETRY_AFTER_MAX),
            _ => return read(response).await.map(Self::Decided),
        };
        Ok(Self::Undecided(Answer::read(response).await?.error(), pause))
    }
}

/// The header has seconds or a date (RFC 9110, 10.2.3).
fn retry_after(response: &Response) -> Option<Duration> {
    let text = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok(),
    }
}

/// Adds up to a quarter, so that nodes which have failed together do not retry together.
pub(crate) fn with_jitter(time: Duration) -> Duration {
    let random_byte = uuid::Uuid::new_v4().as_bytes()[0];
    time + time * u32::from(random_byte) / 1024
}

/// Lets an attempt continue for up to `ATTEMPT` if it is dropped, so that its connection is kept.
/// reqwest cannot finish only the handshake, so this does not suit a request that has an effect.
pub(crate) async fn detached<T, F>(attempt: F) -> Result<Outcome<T>>
where
    T: Send + 'static,
    F: Future<Output = Result<Outcome<T>>> + Send + 'static,
{
    match tokio::spawn(timeout(ATTEMPT, attempt)).await {
        Ok(Ok(outcome)) => outcome,
        _ => Ok(Outcome::Undecided(anyhow!("no answer in time"), Duration::ZERO)),
    }
}

pub(crate) struct Attempts {
    pub members: Arc<Members>,
    /// For all attempts but the first, because the kept connections may all lead to one replica.
    pub fresh: Arc<FreshClient>,
    state: Mutex<State>,
    pub late_min: Duration,
}

/// A client that keeps no connections.
pub(crate) struct FreshClient {
    members: Arc<Members>,
    /// With the CA certificates that it was made with.
    current: Mutex<(Client, Option<Vec<u8>>)>,
}

struct State {
    kept: Client,
    /// Where the connections of `kept` to the given endpoint probably lead. reqwest does not tell
    /// before a response.
    kept_address: Option<SocketAddr>,
    /// How long `kept` keeps a connection without use.
    idle: Duration,
    /// In which the connections of `kept` were made.
    era: Era,
    replaced: Instant,
    round_trip: Duration,
    has_warned: bool,
}

fn new_client(members: &Members, idle: Option<Duration>) -> Client {
    let idle_max = if idle.is_some() { usize::MAX } else { 0 };
    let mut builder = Client::builder();
    let given = &members.given.api;
    if given.scheme() == "http" && is_loopback(given) {
        // `no_proxy` may lack a learned address, and `http_proxy` would then get the token.
        builder = builder.no_proxy();
    }
    // A redirected POST would arrive as GET and without its token.
    builder
        .redirect(Policy::none())
        .connect_timeout(CONNECT)
        .dns_resolver(Arc::new(Resolver))
        .pool_max_idle_per_host(idle_max)
        .pool_idle_timeout(idle)
        .build()
        .expect("the node made an HTTP client when it registered")
}

/// The file that a client reads when it is made, and never again.
fn read_trusted() -> Option<Vec<u8>> {
    fs::read(env::var_os("SSL_CERT_FILE")?).ok()
}

impl FreshClient {
    fn new(members: Arc<Members>) -> Self {
        let trusted = read_trusted();
        let current = Mutex::new((new_client(&members, None), trusted));
        Self { members, current }
    }

    /// It trusts the CAs that are in the file now.
    pub fn get(&self) -> Client {
        let in_file = read_trusted();
        let (client, trusted) = &mut *self.current.lock().unwrap();
        if in_file.is_some() && in_file != *trusted {
            *client = new_client(&self.members, None);
            *trusted = in_file;
        }
        client.clone()
    }
}

impl Attempts {
    pub fn new(members: Arc<Members>) -> Self {
        let fresh = Arc::new(FreshClient::new(members.clone()));
        let state = State {
            kept: new_client(&members, Some(IDLE)),
            kept_address: None,
            idle: IDLE,
            era: members.moves.era(),
            replaced: Instant::now(),
            round_trip: Duration::ZERO,
            has_warned: false,
        };
        Self { members, fresh, state: Mutex::new(state), late_min: LATE_MIN }
    }

    /// Keeps unused connections for at least this time.
    pub fn keep_connections(&self, idle: Duration) {
        let mut state = self.state.lock().unwrap();
        if state.idle < idle {
            state.idle = idle;
            state.kept = new_client(&self.members, Some(idle));
            state.kept_address = None;
        }
    }

    /// The first decision within `patience`. After a move, the request begins again in the new
    /// cluster, unless the caller drops it, or it may have changed a name in the former one.
    pub async fn decide<T, F>(
        &self,
        request: &Request<'_>,
        patience: Duration,
        send: impl Fn(Route) -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<Outcome<T>>> + Send + 'static,
    {
        let deadline = Instant::now() + patience;
        let overdue = Instant::now() + request.wait + PATIENCE;
        let mut era = self.members.moves.era();
        let (mut first, mut schedule) = self.schedule(request, era);
        let mut running = JoinSet::new();
        let effects = Arc::new(AtomicU32::new(0));
        let mut denials = 0;
        let mut error = anyhow!("no time is left");
        loop {
            let new_members = self.members.changes.notified();
            while Instant::now() < deadline {
                let Some(attempt) = schedule.begin(&self.members) else { break };
                let limit = (deadline - attempt.began).min(request.wait + ATTEMPT);
                let answer = timeout(limit, send(self.route(&attempt, effects.clone())));
                running.spawn(async move { (attempt, answer.await) });
            }
            let next = schedule.next().unwrap_or(deadline);
            let may_begin = next.max(Instant::now()) < deadline;
            if !may_begin && running.is_empty() {
                return Err(error);
            }
            let (attempt, answer) = tokio::select! {
                biased;
                () = self.members.moves.end_of(era) => {
                    if request.method != Method::GET && request.path == "registry" {
                        running.join_all().await; // they may only be connecting
                        if effects.load(Ordering::Relaxed) > 0 {
                            bail!("the outcome is unknown after a move to another cluster");
                        }
                    }
                    era = self.members.moves.era();
                    (first, schedule) = self.schedule(request, era);
                    running = JoinSet::new();
                    denials = 0;
                    error = anyhow!("this node has moved to another cluster");
                    continue;
                }
                Some(ended) = running.join_next() => ended?,
                () = sleep_until(next), if may_begin => continue,
                () = new_members, if schedule.is_wide() => continue,
            };
            match answer {
                Ok(Ok(Outcome::Decided(answer))) => {
                    self.note(&attempt, request.wait);
                    self.note_endpoint(request, &first, &attempt.endpoint);
                    return Ok(answer);
                }
                Ok(Ok(Outcome::Denied(answer))) if denials + 1 == DENIALS_MAX => return Ok(answer),
                Ok(Ok(Outcome::Denied(_))) => {
                    denials += 1;
                    schedule.hold_back(PAUSE_MIN * denials);
                }
                Ok(Ok(Outcome::Undecided(why, pause))) => {
                    error = why;
                    schedule.hold_back(pause);
                }
                Ok(Ok(Outcome::Superseded)) => {
                    error = anyhow!("no answer in time");
                    schedule.repeat(&attempt);
                    continue;
                }
                // That says more than the silence of the other endpoints.
                Ok(Err(_)) | Err(_) if error.is::<OtherCluster>() => {}
                Ok(Err(why)) => error = why,
                Err(_) => error = anyhow!("no answer in time"),
            }
            schedule.on_failure(&attempt);
            if schedule.next().is_some_and(|next| (overdue..deadline).contains(&next)) {
                self.warn(&error);
            }
        }
    }

    fn route(&self, attempt: &Attempt, effects: Arc<AtomicU32>) -> Route {
        let client = if attempt.is_first { self.kept() } else { self.fresh.get() };
        Route::new(client, attempt.endpoint.clone(), self.members.clone(), effects)
    }

    fn kept(&self) -> Client {
        self.state.lock().unwrap().kept.clone()
    }

    /// Once for all requests, until one of them is decided.
    fn warn(&self, error: &Error) {
        let mut state = self.state.lock().unwrap();
        if !state.has_warned {
            state.has_warned = true;
            log::warn!("callsign does not answer, and processes wait for it: {error:#}");
        }
    }

    /// Also returns the endpoint at which the request begins.
    fn schedule(&self, request: &Request<'_>, era: Era) -> (Arc<Endpoint>, Schedule) {
        let first = self.members.first(request.return_after);
        let wait = request.wait;
        let mut state = self.state.lock().unwrap();
        if state.era != era {
            state.era = era;
            state.kept = new_client(&self.members, Some(state.idle));
            state.kept_address = None;
        }
        state.kept_address = state.kept_address.or_else(|| self.members.given.host.first());
        let held = if wait.is_zero() { wait } else { wait + WAIT_SLACK };
        let late = self.late_min.max(state.round_trip * LATE_ROUND_TRIPS);
        (first.clone(), Schedule::new(first, state.kept_address, held, late))
    }

    /// Later requests begin at the endpoint that has decided this one.
    fn note_endpoint(&self, request: &Request<'_>, first: &Arc<Endpoint>, decider: &Arc<Endpoint>) {
        if decider != first {
            self.members.leave(first, decider);
        } else if decider.is_given() && request.return_after.is_some() {
            self.members.return_to_given();
        }
    }

    /// If only a later attempt was decided, the kept connections may lead to a bad replica.
    fn note(&self, attempt: &Attempt, wait: Duration) {
        let mut state = self.state.lock().unwrap();
        if state.has_warned {
            state.has_warned = false;
            log::warn!("callsign answers again");
        }
        if wait.is_zero() {
            let last = attempt.began.elapsed();
            state.round_trip = (state.round_trip * (SMOOTHING - 1) + last) / SMOOTHING;
        }
        if attempt.is_first {
            return;
        }
        if let Some(address) = attempt.address {
            attempt.endpoint.host.try_first(address);
        }
        if state.replaced.elapsed() >= REPLACE_MIN {
            state.kept_address = attempt.address.filter(|_| attempt.endpoint.is_given());
            (state.kept, state.replaced) =
                (new_client(&self.members, Some(state.idle)), Instant::now());
        }
    }
}
