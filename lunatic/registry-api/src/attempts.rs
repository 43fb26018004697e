//! The attempts of one request. The URL usually belongs to a proxy, or has a host name with several
//! addresses, so each may reach another replica.
//!
//! An attempt that is silent for too long continues, and the next one begins beside it. The first
//! decision ends the others. All requests of this crate can be repeated.

use std::{
    env, fs,
    future::Future,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use anyhow::{anyhow, Error, Result};
use reqwest::{header::RETRY_AFTER, redirect::Policy, Client, Response};
use tokio::{
    task::JoinSet,
    time::{sleep_until, timeout, Instant},
};

use crate::{
    callsign::{Answer, PATIENCE},
    hosts::{Host, Resolver},
};

/// For one answer.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(3);
/// After a failed attempt, doubled each time up to the `Retry-After` of replicas.
const PAUSE_MIN: Duration = Duration::from_millis(50);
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
const AT_A_TIME_MAX: usize = 3;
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
}

impl<T> Outcome<T> {
    /// 503, and 408, 425 and 429 of a gateway: nothing was started. 502 and 504: the outcome is
    /// unknown. All can be repeated. `read` gets the other responses.
    pub async fn of<F>(response: Response, read: fn(Response) -> F) -> reqwest::Result<Self>
    where
        F: Future<Output = reqwest::Result<T>>,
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
pub(crate) async fn detached<T, F>(attempt: F) -> reqwest::Result<Outcome<T>>
where
    T: Send + 'static,
    F: Future<Output = reqwest::Result<Outcome<T>>> + Send + 'static,
{
    match tokio::spawn(timeout(ATTEMPT, attempt)).await {
        Ok(Ok(outcome)) => outcome,
        _ => Ok(Outcome::Undecided(anyhow!("no answer in time"), Duration::ZERO)),
    }
}

pub(crate) struct Attempts {
    host: Arc<Host>,
    state: Mutex<State>,
    pub late_min: Duration,
}

struct State {
    kept: Client,
    /// Where the connections of `kept` probably lead. reqwest does not tell before a response.
    kept_address: Option<SocketAddr>,
    /// How long `kept` keeps a connection without use.
    idle: Duration,
    /// For all attempts but the first. It keeps no connections, which may all lead to one replica.
    fresh: Client,
    /// The CA certificates that `fresh` was made with.
    trusted: Option<Vec<u8>>,
    replaced: Instant,
    round_trip: Duration,
    has_warned: bool,
}

fn new_client(idle: Option<Duration>) -> Client {
    let idle_max = if idle.is_some() { usize::MAX } else { 0 };
    // A redirected POST would arrive as GET and without its token.
    Client::builder()
        .redirect(Policy::none())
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

impl Attempts {
    pub fn new(host: &str) -> Self {
        let state = State {
            trusted: read_trusted(),
            kept: new_client(Some(IDLE)),
            kept_address: None,
            idle: IDLE,
            fresh: new_client(None),
            replaced: Instant::now(),
            round_trip: Duration::ZERO,
            has_warned: false,
        };
        Self { host: Host::named(host), state: Mutex::new(state), late_min: LATE_MIN }
    }

    /// Keeps unused connections for at least this time.
    pub fn keep_connections(&self, idle: Duration) {
        let mut state = self.state.lock().unwrap();
        if state.idle < idle {
            state.idle = idle;
            state.kept = new_client(Some(idle));
            state.kept_address = None;
        }
    }

    /// The first decision within `patience`. A replica may hold each attempt for `wait`.
    pub async fn decide<T, F>(
        &self,
        wait: Duration,
        patience: Duration,
        attempt: impl Fn(&Client) -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = reqwest::Result<Outcome<T>>> + Send + 'static,
    {
        let (deadline, overdue) = (Instant::now() + patience, Instant::now() + wait + PATIENCE);
        let held = if wait.is_zero() { wait } else { wait + WAIT_SLACK };
        let (kept, mut address, mut late) = self.begin();
        let mut kept = Some(kept);
        let mut running = JoinSet::new();
        let (mut next, mut pause, mut denials) = (Instant::now(), PAUSE_MIN, 0);
        let mut error = anyhow!("no time is left");
        let (mut is_first, mut not_before) = (true, next);
        loop {
            let began = Instant::now();
            if began >= next && began < deadline && running.len() < AT_A_TIME_MAX {
                if !is_first {
                    address = self.next_address(address);
                }
                let client = kept.take().unwrap_or_else(|| self.fresh());
                let answer = timeout((deadline - began).min(wait + ATTEMPT), attempt(&client));
                running.spawn(async move { (is_first, address, began, answer.await) });
                next = began + held + with_jitter(late);
                late = late.max(ATTEMPT.min(late * 2));
                is_first = false;
            }
            let may_begin = next.max(began) < deadline && running.len() < AT_A_TIME_MAX;
            let (was_first, its_address, began, answer) = tokio::select! {
                Some(ended) = running.join_next() => ended?,
                () = sleep_until(next), if may_begin => continue,
                else => return Err(error),
            };
            match answer {
                Ok(Ok(Outcome::Decided(answer))) => {
                    self.note(was_first, its_address, wait.is_zero().then(|| began.elapsed()));
                    return Ok(answer);
                }
                Ok(Ok(Outcome::Denied(answer))) if denials + 1 == DENIALS_MAX => return Ok(answer),
                Ok(Ok(Outcome::Denied(_))) => denials += 1,
                Ok(Ok(Outcome::Undecided(why, wanted))) => {
                    (error, not_before) = (why, not_before.max(Instant::now() + wanted));
                }
                Ok(Err(why)) => error = why.into(),
                Err(_) => error = anyhow!("no answer in time"),
            }
            next = not_before.max(Instant::now() + with_jitter(pause * 4 / 5));
            pause = (pause * 2).min(PAUSE_MAX);
            if (overdue..deadline).contains(&next) {
                self.warn(&error);
            }
        }
    }

    /// Leaves the address of an attempt that is late or has failed. `None`: it waited for a lookup.
    fn next_address(&self, last: Option<SocketAddr>) -> Option<SocketAddr> {
        let last = last.or_else(|| self.host.first())?;
        self.host.try_last(last);
        self.host.first()
    }

    /// The client of a later attempt, which trusts the CAs that are in the file now.
    fn fresh(&self) -> Client {
        let trusted = read_trusted();
        let mut state = self.state.lock().unwrap();
        if trusted.is_some() && trusted != state.trusted {
            (state.fresh, state.trusted) = (new_client(None), trusted);
        }
        state.fresh.clone()
    }

    /// Once for all requests, until one of them is decided.
    fn warn(&self, error: &Error) {
        let mut state = self.state.lock().unwrap();
        if !state.has_warned {
            state.has_warned = true;
            log::warn!("callsign does not answer, and processes wait for it: {error:#}");
        }
    }

    /// The client and the address of a first attempt, and when that is late.
    fn begin(&self) -> (Client, Option<SocketAddr>, Duration) {
        let mut state = self.state.lock().unwrap();
        state.kept_address = state.kept_address.or_else(|| self.host.first());
        (
            state.kept.clone(),
            state.kept_address,
            self.late_min.max(state.round_trip * LATE_ROUND_TRIPS),
        )
    }

    /// If only a later attempt was decided, the kept connections may lead to a bad replica.
    fn note(&self, was_first: bool, address: Option<SocketAddr>, round_trip: Option<Duration>) {
        let mut state = self.state.lock().unwrap();
        if state.has_warned {
            state.has_warned = false;
            log::warn!("callsign answers again");
        }
        if let Some(last) = round_trip {
            state.round_trip = (state.round_trip * (SMOOTHING - 1) + last) / SMOOTHING;
        }
        if was_first {
            return;
        }
        if let Some(address) = address {
            self.host.try_first(address);
        }
        if state.replaced.elapsed() >= REPLACE_MIN {
            state.kept_address = address;
            (state.kept, state.replaced) = (new_client(Some(state.idle)), Instant::now());
        }
    }
}
