//! The lunatic node that this program is. A patch of lunatic calls the public functions.

use std::{
    collections::{HashMap, HashSet},
    env::{self, VarError},
    fs,
    ops::RangeInclusive,
    process::{self, exit},
    sync::{Arc, Mutex, Once, OnceLock},
    time::Duration,
};

use anyhow::{bail, Context, Result};
use lunatic_distributed::control::Client;
use lunatic_process::env::Environment;
use reqwest::{Method, Response, Url};

use super::{
    functions::State,
    keeper::{Guard, Keeper},
    local::Local,
    restore, singleton,
    standby::Standbys,
    stop,
    turns::Key,
};
pub use super::{peers::connect_peers, process_ids::process_ids, signals::receive_signal};
use crate::{
    callsign::{Callsign, Holder},
    lead::Locks,
    lease::{now, Tenure},
    members::is_fixed_by_variable,
    scope::{as_written, Scope},
};

const LEASE_MS: RangeInclusive<u64> = 2000..=600_000;
/// What replicas give without `CALLSIGN_LEASE_MS`.
const LEASE_DEFAULT: Duration = Duration::from_secs(20);
/// A new leader of the cluster gives each lease its full time again.
const LEASE_SLACK: Duration = Duration::from_secs(10);
/// Longer than the 5 s between lunatic's requests for the list of nodes.
const LIST_IDLE: Duration = Duration::from_secs(7);
/// Names whose collision is logged.
const COLLISIONS_MAX: usize = 16;
/// The cluster's limits for the attributes of a node, and the bytes that it adds to each.
const ATTRIBUTES_MAX: usize = 16;
const ATTRIBUTES_BYTES_MAX: usize = 1024;
const ATTRIBUTE_OVERHEAD: usize = 3;
/// The cluster treats a longer host as unknown.
const HOLDER_HOST_BYTES: RangeInclusive<usize> = 1..=128;

/// Set by `start`, or without the patches by the first host function. `None`: the program is not a
/// node. That is remembered, because lunatic's way to say it captures a backtrace.
static CONTROL: OnceLock<Option<Client>> = OnceLock::new();
/// `None`: the control server is not callsign.
static CALLSIGN: OnceLock<Option<Arc<Callsign>>> = OnceLock::new();
/// `None`: as above.
static NODE: OnceLock<Option<Node>> = OnceLock::new();

pub(crate) struct Node {
    pub id: u64,
    pub callsign: Arc<Callsign>,
    pub scope: Scope,
    pub keeper: Keeper,
    pub standbys: Standbys,
    pub tenure: Tenure,
    locks: Locks,
    /// What a new singleton gets.
    singleton_guard: Guard,
    /// Until then, an earlier run of this node may have its lease.
    settled: Duration,
    /// By environment.
    local: Mutex<HashMap<u64, Local>>,
    collisions: Mutex<HashSet<String>>,
    keeps_lease: Once,
    restores_names: Once,
    serves_locks: Once,
}

/// Call it after the registration, with its values. Checks the settings, and asks for the lease.
/// True: the control server is callsign, so `relay` works.
pub fn prepare(api_base: &str, token: &str, name: &str, started_url: &mut String) -> Result<bool> {
    exits_with_main()?;
    if connect(api_base, token, name).is_none() {
        return Ok(false);
    }
    scope()?;
    singleton_guard()?;
    is_fixed_by_variable()?;
    if let Some(lease) = lease()? {
        started_url.push_str(&format!("?ttl_ms={}", lease.as_millis()));
    }
    Ok(true)
}

/// `CALLSIGN_HOLDER_HOST` if that is valid, or else the system's host name.
fn holder_host() -> Option<String> {
    let given = env::var("CALLSIGN_HOLDER_HOST").unwrap_or_default();
    let is_printable = given.bytes().all(|byte| byte.is_ascii_graphic());
    if is_printable && HOLDER_HOST_BYTES.contains(&given.len()) {
        return Some(given);
    }
    let name = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    Some(name.trim().to_owned())
}

/// Adds the host name and pid for operators, if the limits of a node permit. Tags have priority.
pub fn with_identity(tags: HashMap<String, String>) -> HashMap<String, String> {
    let mut all = HashMap::from([("callsign.pid".to_owned(), process::id().to_string())]);
    if let Some(host) = holder_host() {
        all.insert("callsign.host".into(), host);
    }
    all.extend(tags.clone());
    let sizes = all.iter().map(|(key, value)| key.len() + value.len() + ATTRIBUTE_OVERHEAD);
    if all.len() > ATTRIBUTES_MAX || sizes.sum::<usize>() > ATTRIBUTES_BYTES_MAX {
        return tags;
    }
    all
}

/// Sends a request of lunatic's control client.
pub async fn relay(url: Url, body: Option<Vec<u8>>) -> Result<Response> {
    let callsign = CALLSIGN.get().and_then(Option::as_ref);
    let callsign = callsign.context("the control server is not callsign")?;
    let method = if body.is_some() { Method::POST } else { Method::GET };
    callsign.attempts.keep_connections(LIST_IDLE);
    callsign.relay(method, url, body).await
}

/// Call it when the node has its id. True: the crate ends the node on SIGINT and SIGTERM.
pub fn start(control: &Client) -> Result<bool> {
    CONTROL.get_or_init(|| Some(control.clone()));
    let Some(node) = Node::get() else { return Ok(false) };
    // By default, lunatic logs nothing below a warning.
    log::warn!("node {} has joined callsign with {}", node.id, node.scope);
    // lunatic's own requests renew the lease only every 5 s.
    if lease()?.is_some() {
        node.keep_names();
    }
    stop::on_signals(node.callsign.sibling(), &node.locks)?;
    Ok(true)
}

/// Call it when the main process could not start, has trapped or was killed.
pub fn main_has_failed() {
    if matches!(exits_with_main(), Ok(true)) {
        log::error!("main has failed, so this node releases its names and exits");
        stop::with_failure();
    } else {
        log::error!(
            "main has failed, and this node continues without it. With \
             CALLSIGN_ON_MAIN_FAILURE=exit it would exit, so that it can be restarted"
        );
    }
}

/// How long another node may be silent before its connection and its messages count as lost. That
/// outlasts a pause within the lease, and the time for which a node compiles a module.
pub fn silence_max() -> Duration {
    (lease_length() + LEASE_SLACK).max(Duration::from_secs(60))
}

pub(crate) fn lease_length() -> Duration {
    static LENGTH: OnceLock<Duration> = OnceLock::new();

    *LENGTH.get_or_init(|| lease().ok().flatten().unwrap_or(LEASE_DEFAULT))
}

/// The control server. Call `Node::of` or `node_id` first.
pub(crate) fn control() -> Option<&'static Client> {
    CONTROL.get()?.as_ref()
}

/// 0: the program is not a node.
pub(crate) fn node_id<T: State<E>, E: Environment>(state: &T) -> u64 {
    let control = CONTROL.get_or_init(|| {
        let control = state.distributed().ok()?.control.clone();
        log::warn!("this lunatic lacks callsign's patches: build it with tools/get-lunatic");
        Some(control)
    });
    control.as_ref().map_or(0, Client::node_id)
}

impl Node {
    /// `None`: the program is not a node that has joined through callsign.
    pub fn of<T: State<E>, E: Environment>(state: &T) -> Option<&'static Self> {
        node_id(state);
        Self::get()
    }

    /// As `of`, for code that runs only with the patches.
    pub fn get() -> Option<&'static Self> {
        let new = || {
            let control = control()?;
            let registration = control.reg();
            let name = registration.node_name.to_string();
            let token = &registration.authentication_token;
            let callsign = connect(&registration.urls.api_base, token, &name)?;
            match Self::new(control.node_id(), callsign) {
                Ok(node) => Some(node),
                // Only without the patches: `prepare` has checked the settings.
                Err(error) => {
                    log::error!("{error:#}");
                    exit(1)
                }
            }
        };
        NODE.get_or_init(new).as_ref()
    }

    fn new(id: u64, callsign: Arc<Callsign>) -> Result<Self> {
        Ok(Self {
            id,
            callsign,
            scope: scope()?,
            keeper: Keeper::default(),
            standbys: Standbys::default(),
            tenure: Tenure::default(),
            locks: Locks::new(id),
            singleton_guard: singleton_guard()?,
            settled: now() + lease()?.unwrap_or_default().max(LEASE_DEFAULT) + LEASE_SLACK,
            local: Mutex::default(),
            collisions: Mutex::default(),
            keeps_lease: Once::new(),
            restores_names: Once::new(),
            serves_locks: Once::new(),
        })
    }

    /// Call it before a process of this node gets a shared name. Nodes without such names cause the
    /// cluster no more work than lunatic's own.
    pub async fn expect_names(&'static self) {
        self.keep_names();
        self.tenure.begun().await;
    }

    /// From the first call on, sends heartbeats and the requests for the locks.
    pub fn locks(&'static self) -> &'static Locks {
        self.keep_lease();
        self.serves_locks.call_once(|| {
            tokio::spawn(self.locks.serve(&self.callsign, &self.tenure));
        });
        &self.locks
    }

    /// From now on, sends heartbeats and restores names that were lost with the lease.
    fn keep_names(&'static self) {
        self.keep_lease();
        self.restores_names.call_once(|| {
            tokio::spawn(restore::follow(self));
        });
    }

    fn keep_lease(&'static self) {
        self.keeps_lease.call_once(|| {
            tokio::spawn(self.callsign.keep_lease(self.id, &self.tenure));
            tokio::spawn(self.fail_when_removed());
        });
    }

    async fn fail_when_removed(&'static self) {
        self.tenure.revoked().await;
        if matches!(exits_with_main(), Ok(true)) {
            log::error!("this node was removed from the cluster and cannot return, so it exits");
            stop::with_failure();
        } else {
            log::error!(
                "this node was removed from the cluster and cannot return. With \
                 CALLSIGN_ON_MAIN_FAILURE=exit it would exit, so that it can be restarted"
            );
        }
        singleton::stop_all(self);
    }

    /// For a process that is spawned for this name.
    pub fn guard_for(&self, key: &Key) -> Guard {
        if self.scope.is_standby(self.scope.unqualify(&key.1)) {
            return self.singleton_guard;
        }
        Guard::None
    }

    pub fn local_names(&self, environment: Arc<dyn Environment>) -> Local {
        let mut all = self.local.lock().unwrap();
        all.entry(environment.id()).or_insert_with(|| Local::of_node(self.id, environment)).clone()
    }

    /// Whether that node was this one before a restart: it has the same address, so the cluster is
    /// about to end it. If it runs on another machine, it stays, and this is false after a while.
    pub fn is_last_run(&self, node: u64) -> bool {
        let address = |node| Some(control()?.node_info(node)?.address);
        node < self.id
            && now() < self.settled
            && address(node).is_some_and(|other| Some(other) == address(self.id))
    }

    /// A process wants to register a name that this holder has.
    pub fn note_collision(&self, name: &str, holder: Holder) {
        let (name, mut logged) = (as_written(name), self.collisions.lock().unwrap());
        if holder.node != self.id && logged.len() < COLLISIONS_MAX && logged.insert(name.into()) {
            log::warn!(
                "'{name}' is already registered by node {}. That is normal for a singleton. If \
                 a supervisor starts it, set CALLSIGN_STANDBY='{name}'. If each node needs its \
                 own, set CALLSIGN_LOCAL='{name}'. If the nodes run different applications, give \
                 each its own CALLSIGN_APP",
                holder.node
            );
        }
    }
}

/// The client of this node, which the first call makes.
fn connect(api_base: &str, token: &str, name: &str) -> Option<Arc<Callsign>> {
    let new = || {
        let mut callsign = Callsign::new(api_base, token, name)?.patient();
        if let Ok(Some(ttl)) = lease() {
            callsign = callsign.with_lease(ttl);
        }
        Some(Arc::new(callsign))
    };
    CALLSIGN.get_or_init(new).clone()
}

/// Empty if it is not set.
fn setting(name: &str) -> Result<String> {
    match env::var(name) {
        Err(VarError::NotPresent) => Ok(String::new()),
        value => Ok(value.with_context(|| format!("{name} is not UTF-8"))?.trim().into()),
    }
}

fn scope() -> Result<Scope> {
    let (share, local) = (setting("CALLSIGN_SHARE")?, setting("CALLSIGN_LOCAL")?);
    let scope = Scope::new(&setting("CALLSIGN_APP")?, &share, &local)?;
    Ok(scope.with_standbys(&setting("CALLSIGN_STANDBY")?))
}

fn exits_with_main() -> Result<bool> {
    match setting("CALLSIGN_ON_MAIN_FAILURE")?.as_str() {
        "" | "stay" => Ok(false),
        "exit" => Ok(true),
        text => bail!("CALLSIGN_ON_MAIN_FAILURE is {text:?}, but must be stay or exit"),
    }
}

fn singleton_guard() -> Result<Guard> {
    match setting("CALLSIGN_SINGLETONS")?.as_str() {
        "" | "locks" => Ok(Guard::Locking),
        "names" => Ok(Guard::Watched),
        text => bail!("CALLSIGN_SINGLETONS is {text:?}, but must be names or locks"),
    }
}

fn lease() -> Result<Option<Duration>> {
    let text = setting("CALLSIGN_LEASE_MS")?;
    if text.is_empty() {
        return Ok(None);
    }
    let ms = text.parse().ok().filter(|ms| LEASE_MS.contains(ms)).with_context(|| {
        let (min, max) = LEASE_MS.into_inner();
        format!("CALLSIGN_LEASE_MS is {text:?}, but must be an integer from {min} to {max}")
    })?;
    Ok(Some(Duration::from_millis(ms)))
}
