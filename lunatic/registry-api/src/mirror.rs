//! Copies of the names of environments in the memory of this node, for look-ups without a request.
//!
//! 1. A name that is found reflects every write that was acknowledged more than `AGE_MAX` before,
//!    and everything that this node was answered before.
//! 2. A name that is not found has to be looked up in callsign.
//! 3. Readers see one complete revision.
//!
//! An open event stream does not show that the copy is fresh: a replica that has lost the others
//! keeps it open for a while. So a linearizable read is repeated. When the copy has reached the revision of its
//! answer, it is as fresh as the beginning of that read.
//!
//! A copy costs an event stream and five reads a second. So it is made when guests look names up more
//! often than that, and ends when none does so any more.

use std::{
    collections::HashMap,
    fmt,
    hash::{BuildHasher, RandomState},
    sync::{
        atomic::{AtomicU64, Ordering},
        Arc, Mutex,
    },
    time::Duration,
};

use anyhow::{bail, ensure, Context, Result};
use reqwest::{header::HeaderMap, Method, StatusCode};
use serde_json::Value;
use tokio::{
    sync::{watch, Notify},
    task::yield_now,
    time::{sleep, timeout},
};

use crate::{
    attempts::{with_jitter, PAUSE_MAX},
    callsign::{holder, number, Callsign, Holder, Request, PATIENCE},
    lease::now,
    moves::Era,
};

/// Older copies are not used.
pub(crate) const AGE_MAX: Duration = Duration::from_millis(500);
/// Between two reads that show that the copy is fresh.
const REFRESH: Duration = Duration::from_millis(200);
/// A copy is made after this many look-ups in a row with less than `REFRESH` between them.
const LOOK_UPS_MIN: u32 = 10;
/// How long a look-up waits for an event that this node knows of.
const CATCH_UP: Duration = Duration::from_millis(5);
/// For the events up to the revision of a read; doubled until they arrive in time.
const DELAY_MIN: Duration = Duration::from_millis(2);
/// With a longer delay, another stream begins, perhaps on another replica.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// Before a new stream, doubled from `PAUSE_MAX` while streams fail.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// After this time without look-ups the stream ends, and after the same time again the copy.
const IDLE: Duration = Duration::from_secs(60);

/// In one copy. It takes 18 MB then, whatever the length of the names.
const NAMES_MAX: usize = 450_000;
/// Before it is tried again to copy more names than that.
const FULL_PAUSE: Duration = Duration::from_secs(600);
const COPIES_MAX: usize = 8;
/// Then other tasks run. A stream that always has events would delay requests and heartbeats.
const EVENTS_PER_TURN: u64 = 32;

/// By environment.
pub(crate) type Mirrors = Mutex<HashMap<u64, Arc<Mirror>>>;

pub(crate) struct Mirror {
    env: u64,
    era: Era,
    /// Changed only by the task of the mirror.
    copy: watch::Sender<Table>,
    /// The highest revision that this node was answered. Older copies are not used.
    seen: AtomicU64,
    /// A name was looked up.
    used: Notify,
    /// A look-up waits until the copy has reached `seen`.
    behind: Notify,
}

#[derive(Default)]
struct Table {
    /// By two hashes of the name. Two of `NAMES_MAX` names have the same with a probability of 2^-91.
    holders: HashMap<(u64, u64), Holder>,
    hashers: [RandomState; 2],
    /// `holders` has all changes up to here. `None`: the names are still being read.
    position: Option<Position>,
    /// False: it also has a part of the next revision.
    is_whole: bool,
    /// It has everything that was acknowledged before this time.
    fresh: Option<Duration>,
}

/// A revision, and the mark of the history that it belongs to: "Positions" in docs/api/watch.md.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub revision: u64,
    pub mark: String,
}

impl Position {
    pub fn of(headers: &HeaderMap) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        Self {
            revision: text("callsign-revision").and_then(|text| text.parse().ok()).unwrap_or(0),
            mark: text("callsign-mark").unwrap_or_default().to_owned(),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.mark.is_empty() { "" } else { "-" };
        write!(f, "{}{separator}{}", self.revision, self.mark)
    }
}

impl Callsign {
    /// Looks the name up in the memory of this node. `None`: ask callsign, which may have it.
    pub async fn find(&'static self, env: u64, name: &str) -> Option<Holder> {
        let mirror = self.mirror(env)?;
        mirror.find(name).await.filter(|_| mirror.era == self.era())
    }

    /// Call it before a guest learns what was answered.
    pub(crate) fn note_revision(&self, revision: u64) {
        for mirror in self.mirrors.lock().unwrap().values() {
            mirror.seen.fetch_max(revision, Ordering::SeqCst);
        }
    }

    fn mirror(&'static self, env: u64) -> Option<Arc<Mirror>> {
        let mut mirrors = self.mirrors.lock().unwrap();
        if let Some(mirror) = mirrors.get(&env) {
            return Some(mirror.clone());
        }
        if mirrors.len() == COPIES_MAX {
            return None;
        }
        let mirror = Arc::new(Mirror::new(env, self.era()));
        mirrors.insert(env, mirror.clone());
        tokio::spawn(self.maintain(mirror.clone()));
        Some(mirror)
    }

    async fn maintain(&'static self, mirror: Arc<Mirror>) {
        self.moves().during(mirror.era, self.copy_while_needed(&mirror)).await;
        self.mirrors.lock().unwrap().remove(&mirror.env);
    }

    async fn copy_while_needed(&self, mirror: &Mirror) {
        let mut pause = PAUSE_MAX;
        while mirror.is_needed().await {
            let began = now();
            let ended = tokio::select! {
                ended = self.follow(mirror) => ended,
                ended = self.refresh(mirror) => ended,
            };
            if let Err(error) = ended {
                log::warn!("names are looked up without a copy: {error:#}");
                pause = if now() - began > pause { PAUSE_MAX } else { RETRY_MAX.min(pause * 2) };
                sleep(with_jitter(pause)).await;
            }
        }
    }

    /// Changes the copy until its stream ends.
    async fn follow(&self, mirror: &Mirror) -> Result<()> {
        let mut events = self.name_events(mirror.env, mirror.begin()).await?;
        let mut count = 0;
        loop {
            count += 1;
            if count % EVENTS_PER_TURN == 0 {
                yield_now().await;
            }
            let event = events.next().await?;
            if event.kind == "reset" {
                // What follows may be older than what was found here. A new stream is not.
                mirror.copy.send_replace(Table::default());
                return Ok(());
            }
            if event.data.is_empty() {
                continue;
            }
            let data = serde_json::from_str(&event.data)?;
            let mut result = Ok(());
            mirror.copy.send_modify(|table| {
                result = table.apply(&event.kind, &data, event.id.is_some());
            });
            result?;
            if mirror.copy.borrow().holders.len() > NAMES_MAX {
                log::warn!("environment {} has too many names for a copy", mirror.env);
                drop(events);
                mirror.copy.send_replace(Table::default());
                sleep(FULL_PAUSE).await;
                return Ok(());
            }
        }
    }

    /// Shows again and again that the copy is fresh, until it is not used any more.
    async fn refresh(&self, mirror: &Mirror) -> Result<()> {
        let mut delay = DELAY_MIN;
        loop {
            mirror.wait(Duration::MAX, |table| table.is_whole).await;
            if self.prove(mirror, delay).await? {
                delay = DELAY_MIN;
                let _ = timeout(REFRESH, mirror.behind.notified()).await;
                if timeout(IDLE, mirror.used.notified()).await.is_err() {
                    return Ok(());
                }
            } else {
                delay *= 2;
                ensure!(delay < DELAY_MAX, "the events are late");
            }
        }
    }

    /// Whether the copy has, after this delay, everything that was acknowledged before.
    async fn prove(&self, mirror: &Mirror, delay: Duration) -> Result<bool> {
        let sent = now();
        let known = mirror.copy.borrow().position.clone().unwrap_or_default();
        let query = vec![
            ("env_id", mirror.env.to_string()),
            ("limit", "1".into()),
            ("after", known.to_string()),
        ];
        let request = Request::new(Method::GET, "registry", query);
        let answer = self.ask_unnoted(&request, PATIENCE).await?;
        let is_unchanged = answer.status == StatusCode::NOT_MODIFIED;
        let position = answer.position.clone();
        if !is_unchanged {
            answer.success()?;
        }
        if position.revision < known.revision {
            mirror.copy.send_replace(Table::default());
            bail!("the cluster has lost changes");
        }
        mirror.copy.send_modify(|table| {
            if is_unchanged && table.position.as_ref() == Some(&known) {
                table.position = Some(position.clone());
            }
        });
        let is_fresh = mirror.wait(delay, |table| table.has(&position)).await;
        if is_fresh {
            mirror.copy.send_modify(|table| table.fresh = Some(sent));
        }
        Ok(is_fresh)
    }
}

impl Mirror {
    fn new(env: u64, era: Era) -> Self {
        Self {
            env,
            era,
            copy: watch::Sender::default(),
            seen: AtomicU64::new(0),
            used: Notify::new(),
            behind: Notify::new(),
        }
    }

    /// Waits for frequent look-ups. False: there are none any more.
    async fn is_needed(&self) -> bool {
        let mut count = 0;
        while count < LOOK_UPS_MIN {
            let waits = now();
            if timeout(IDLE, self.used.notified()).await.is_err() {
                return false;
            }
            count = if now() - waits < REFRESH { count + 1 } else { 0 };
        }
        true
    }

    /// Where a new stream continues. `None`: it begins with all names, and has everything that this
    /// node was answered until now.
    fn begin(&self) -> Option<String> {
        let position = self.copy.borrow().position.as_ref().map(Position::to_string);
        if position.is_none() {
            self.copy.send_replace(Table::default());
            self.seen.store(0, Ordering::SeqCst);
        }
        position
    }

    async fn find(&self, name: &str) -> Option<Holder> {
        self.used.notify_one();
        let seen = self.seen.load(Ordering::SeqCst);
        if self.copy.borrow().is_behind(seen) {
            self.behind.notify_one();
            self.wait(CATCH_UP, |table| !table.is_behind(seen)).await;
        }
        let table = self.copy.borrow();
        let is_usable = table.is_fresh() && !table.is_behind(seen);
        is_usable.then(|| table.holders.get(&table.key(name)).copied()).flatten()
    }

    /// Whether the condition was met within this time.
    async fn wait(&self, time: Duration, condition: impl FnMut(&Table) -> bool) -> bool {
        timeout(time, self.copy.subscribe().wait_for(condition)).await.is_ok()
    }
}

impl Table {
    fn key(&self, name: &str) -> (u64, u64) {
        let [first, second] = &self.hashers;
        (first.hash_one(name), second.hash_one(name))
    }

    fn is_fresh(&self) -> bool {
        self.fresh.is_some_and(|fresh| now() - fresh <= AGE_MAX)
    }

    /// Whether it is fresh, except for what this node was answered since.
    fn is_behind(&self, seen: u64) -> bool {
        let has_seen = self.position.as_ref().is_some_and(|known| known.revision >= seen);
        self.is_fresh() && !(self.is_whole && has_seen)
    }

    /// Revisions of different histories cannot be compared.
    fn has(&self, wanted: &Position) -> bool {
        let has_reached = |known: &Position| {
            known.revision >= wanted.revision && known.mark == wanted.mark && !known.mark.is_empty()
        };
        self.is_whole && self.position.as_ref().is_some_and(has_reached)
    }

    fn apply(&mut self, kind: &str, data: &Value, is_last: bool) -> Result<()> {
        let revision = number(data, "revision")?;
        // A read may have shown before that there is no change up to here.
        if self.position.as_ref().is_some_and(|known| revision <= known.revision) {
            return Ok(());
        }
        let name = || data["name"].as_str().context("an event has no name");
        match kind {
            "put" => {
                self.holders.insert(self.key(name()?), holder(data)?);
            }
            "remove" => {
                self.holders.remove(&self.key(name()?));
            }
            "node_down" if number(data, "removed")? > 0 => {
                let node = number(data, "node_id")?;
                self.holders.retain(|_, holder| holder.node != node);
            }
            _ => {}
        }
        self.is_whole = is_last;
        if is_last {
            let mark = data["mark"].as_str().unwrap_or_default().to_owned();
            self.position = Some(Position { revision, mark });
        }
        Ok(())
    }
}
