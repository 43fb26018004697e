//! The endpoints of a node: the one that it was given, and the members that it has learned. Rules
//! 32 to 36 in docs/internals/clients.md apply.

use std::{
    env, fmt,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{bail, Result};
use reqwest::Url;
use tokio::{sync::Notify, time::Instant};
use uuid::Uuid;

use crate::{
    attempts::with_jitter,
    hosts::Host,
    lease::now,
    member_list::{api_at, MemberList},
    moves::Moves,
};

pub(crate) struct Endpoint {
    pub api: Url,
    pub host: Arc<Host>,
    /// The cluster to which a learned endpoint must belong. `None`: this is the given one.
    pub cluster: Option<String>,
}

pub(crate) struct Members {
    pub given: Arc<Endpoint>,
    /// Notified when the learned endpoints were replaced.
    pub changes: Notify,
    /// Notified when a response of the given endpoint did not count, so that a survey is due.
    pub suspicion: Notify,
    pub moves: Moves,
    state: Mutex<State>,
}

/// The cluster in which the node works.
#[derive(Clone)]
pub(crate) struct Own {
    /// The last one, even if it came through a proxy.
    pub list: MemberList,
    /// The addresses of the given name when it was last known to lead to this cluster. It is empty
    /// for an IP address, and for a name that an HTTP proxy resolves.
    pub resolved: Vec<SocketAddr>,
}

/// The error of an attempt at this API.
#[derive(Debug)]
pub(crate) struct OtherCluster(pub Url);

struct State {
    is_fixed: bool,
    /// `None`: no list has arrived.
    own: Option<Own>,
    /// Of the own cluster.
    last_response: Duration,
    is_stranded: bool,
    /// Of the list that `learned` was made from.
    version: Option<String>,
    /// In a random order, so that the nodes of a failed replica spread over the others.
    learned: Vec<Arc<Endpoint>>,
    role: Role,
    is_given_former: bool,
    /// Where requests begin.
    current: Arc<Endpoint>,
    /// When the given endpoint was left, or tried again.
    left: Instant,
}

/// What the given endpoint is, by its last list.
enum Role {
    Unknown,
    Proxy { version: String },
    Replica { address: Option<Url> },
}

/// The setting `CALLSIGN_FIXED_ENDPOINTS`.
pub(crate) fn is_fixed_by_variable() -> Result<bool> {
    let text = env::var_os("CALLSIGN_FIXED_ENDPOINTS").unwrap_or_default();
    match text.to_str() {
        Some("" | "0") => Ok(false),
        Some("1") => Ok(true),
        _ => bail!("CALLSIGN_FIXED_ENDPOINTS is {text:?}, but must be 0 or 1"),
    }
}

pub(crate) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback(),
        Err(_) => host == "localhost",
    }
}

impl Endpoint {
    fn new(api: Url, cluster: Option<String>) -> Arc<Self> {
        let host = Host::named(api.host_str().unwrap_or_default());
        Arc::new(Self { api, host, cluster })
    }

    pub fn is_given(&self) -> bool {
        self.cluster.is_none()
    }

    /// `path` is relative to the API.
    pub fn url(&self, path: &str) -> Url {
        let mut url = self.api.clone();
        url.set_path(&format!("{}{path}", self.api.path()));
        url
    }

    /// Its own address, and those to which it resolves or did so for the own cluster.
    fn aliases(&self, own: Option<&Own>) -> Vec<Url> {
        let mut resolved = self.host.known();
        resolved.extend(own.iter().flat_map(|own| &own.resolved));
        self.spellings(resolved)
    }

    /// Its own address and these of its host, as a list would have them.
    fn spellings(&self, resolved: impl IntoIterator<Item = SocketAddr>) -> Vec<Url> {
        let host = self.api.host_str().unwrap_or_default();
        let named = api_at(self.api.scheme(), &format!("{host}:{}", self.port()));
        resolved.into_iter().filter_map(|address| self.as_listed(address)).chain(named).collect()
    }

    /// An address of its host, as a list would have it.
    fn as_listed(&self, address: SocketAddr) -> Option<Url> {
        api_at(self.api.scheme(), &SocketAddr::new(address.ip(), self.port()).to_string())
    }

    fn port(&self) -> u16 {
        self.api.port_or_known_default().unwrap_or_default()
    }
}

impl PartialEq for Endpoint {
    fn eq(&self, other: &Self) -> bool {
        self.api == other.api && self.cluster == other.cluster
    }
}

impl Own {
    pub fn is_familiar(&self, given: &Endpoint, address: SocketAddr) -> bool {
        let is_listed =
            given.as_listed(address).is_some_and(|api| self.list.addresses.contains(&api));
        // An address that the name has lost may have been the only one of the own cluster.
        let present = given.host.known();
        let is_intact = self.resolved.iter().all(|former| present.contains(former));
        is_listed || (is_intact && self.resolved.contains(&address))
    }
}

impl fmt::Display for OtherCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} leads to another cluster", self.0)
    }
}

impl Members {
    pub fn new(api: Url) -> Self {
        let given = Endpoint::new(api, None);
        let state = State {
            is_fixed: is_fixed_by_variable().unwrap_or(true),
            own: None,
            last_response: now(),
            is_stranded: false,
            version: None,
            learned: Vec::new(),
            role: Role::Unknown,
            is_given_former: false,
            current: given.clone(),
            left: Instant::now(),
        };
        Self {
            given,
            changes: Notify::new(),
            suspicion: Notify::new(),
            moves: Moves::default(),
            state: Mutex::new(state),
        }
    }

    /// Keeps to the given endpoint.
    pub fn fix(&self) {
        let mut state = self.state.lock().unwrap();
        state.is_fixed = true;
        self.forget(&mut state);
    }

    /// The version that a request to this endpoint carries. `None`: it asks for no list.
    pub fn version_for(&self, endpoint: &Endpoint) -> Option<String> {
        let state = self.state.lock().unwrap();
        if state.is_fixed {
            return None;
        }
        match (&state.role, &state.version) {
            (Role::Proxy { version }, _) if endpoint.is_given() => Some(version.clone()),
            (_, Some(version)) => Some(version.clone()),
            (_, None) => Some("0".into()),
        }
    }

    pub fn own(&self) -> Option<Own> {
        self.state.lock().unwrap().own.clone()
    }

    pub fn own_cluster(&self) -> Option<String> {
        self.state.lock().unwrap().own.as_ref().map(|own| own.list.cluster.clone())
    }

    /// The given name has these addresses, and leads to the own cluster.
    pub fn set_resolved(&self, addresses: Vec<SocketAddr>) {
        if let Some(own) = &mut self.state.lock().unwrap().own {
            own.resolved = addresses;
        }
    }

    /// The own cluster has responded.
    pub fn note_response(&self) {
        let mut state = self.state.lock().unwrap();
        state.last_response = now();
        state.is_stranded = false;
    }

    pub fn last_response(&self) -> Duration {
        self.state.lock().unwrap().last_response
    }

    /// A response of this endpoint did not count.
    pub fn suspect(&self, endpoint: &Endpoint) {
        if endpoint.is_given() {
            self.suspicion.notify_one();
        }
    }

    pub fn set_stranded(&self, is_stranded: bool) {
        self.state.lock().unwrap().is_stranded = is_stranded;
    }

    /// Whether the own cluster is gone, and its successor refuses the token. A cluster at the
    /// address of a former member is no successor.
    pub fn is_stranded(&self) -> bool {
        let state = self.state.lock().unwrap();
        state.is_stranded && !state.is_given_former
    }

    /// Where a request begins. That is the given endpoint again if it was left for `return_after`.
    pub fn first(&self, return_after: Option<Duration>) -> Arc<Endpoint> {
        let mut state = self.state.lock().unwrap();
        let may_return = !state.current.is_given() && !state.is_given_former;
        let is_over = |time| state.left.elapsed() >= with_jitter(time);
        if may_return && return_after.is_some_and(is_over) {
            state.left = Instant::now();
            return self.given.clone();
        }
        state.current.clone()
    }

    /// All endpoints, in the order in which to try them.
    pub fn all(&self) -> Vec<Arc<Endpoint>> {
        let state = self.state.lock().unwrap();
        let mut all = state.learned.clone();
        all.sort_by_key(|endpoint| *endpoint != state.current);
        let place = if state.is_given_former { all.len() } else { 0 };
        all.insert(place, self.given.clone());
        all
    }

    pub fn learned_count(&self) -> usize {
        self.state.lock().unwrap().learned.len()
    }

    pub fn is_former(&self, endpoint: &Endpoint) -> bool {
        endpoint.is_given() && self.state.lock().unwrap().is_given_former
    }

    /// Whether a given address, which has sent the `other` list, stands neither for a member nor
    /// for a proxy. `address` is `None` if the node resolves no name.
    pub fn is_retired(&self, address: Option<SocketAddr>, other: &MemberList) -> bool {
        let state = self.state.lock().unwrap();
        let (Some(own), Role::Replica { .. }) = (&state.own, &state.role) else { return false };
        let is_familiar = |address| own.is_familiar(&self.given, address);
        let records = self.given.host.known();
        let has_name_moved = address.is_some() && !records.iter().copied().any(is_familiar);
        let urls = self.given.spellings(address);
        let is_listed = |url| own.list.addresses.contains(url);
        if has_name_moved || urls.iter().chain(&other.sender).any(is_listed) {
            return false;
        }
        let is_old_record = records.len() > 1 && address.is_some_and(is_familiar);
        is_old_record || state.is_given_former
    }

    /// `to` has decided a request that began at `from`. Later requests begin there, unless another
    /// request has moved them meanwhile.
    pub fn leave(&self, from: &Arc<Endpoint>, to: &Arc<Endpoint>) {
        let mut state = self.state.lock().unwrap();
        let is_known = to.is_given() || state.learned.contains(to);
        if is_known && state.current == *from {
            state.current = to.clone();
            state.left = Instant::now();
        }
    }

    /// The given endpoint has shown that it works.
    pub fn return_to_given(&self) {
        let mut state = self.state.lock().unwrap();
        if !state.is_given_former {
            state.current = self.given.clone();
        }
    }

    /// Takes a list that this endpoint has sent. One of another cluster is an error.
    pub fn learn(&self, source: &Endpoint, text: &[u8]) -> Result<()> {
        let Some(list) = MemberList::parse(text, self.given.api.scheme()) else { return Ok(()) };
        let mut state = self.state.lock().unwrap();
        if state.is_fixed {
            return Ok(());
        }
        match &mut state.own {
            Some(own) if own.list.cluster == list.cluster => own.list = list.clone(),
            Some(_) => {
                self.suspect(source);
                bail!(OtherCluster(source.api.clone()));
            }
            None => state.own = Some(Own { list: list.clone(), resolved: self.given.host.known() }),
        }
        if source.is_given() {
            self.learn_from_given(&mut state, list);
        } else {
            self.adopt(&mut state, list);
        }
        self.changes.notify_waiters();
        Ok(())
    }

    /// Changes the own cluster to the one that a survey has found at these addresses.
    pub fn move_to(&self, list: MemberList, resolved: Vec<SocketAddr>) {
        let mut state = self.state.lock().unwrap();
        if state.is_fixed {
            return;
        }
        // Under the lock, so that no request names the new cluster before the era has ended.
        self.moves.begin_era();
        self.forget(&mut state);
        state.own = Some(Own { list: list.clone(), resolved });
        self.learn_from_given(&mut state, list);
    }

    fn learn_from_given(&self, state: &mut State, list: MemberList) {
        let aliases = self.given.aliases(state.own.as_ref());
        let is_direct = list.addresses.iter().chain(&list.local).any(|url| aliases.contains(url));
        // Behind NAT, a replica that was removed has the given address nowhere in its list.
        let was_removed = list.sender.is_none() && matches!(state.role, Role::Replica { .. });
        if is_direct || was_removed {
            state.role = Role::Replica { address: list.sender.clone() };
            self.adopt(state, list);
        } else {
            state.role = Role::Proxy { version: list.version };
            state.is_given_former = false;
        }
    }

    fn forget(&self, state: &mut State) {
        state.own = None;
        state.version = None;
        state.learned.clear();
        state.role = Role::Unknown;
        state.is_given_former = false;
        state.current = self.given.clone();
    }

    fn adopt(&self, state: &mut State, list: MemberList) {
        let aliases = self.given.aliases(state.own.as_ref());
        // A node always has a token, which must not leave its machine unencrypted by accident.
        let needs_loopback = self.given.api.scheme() == "http" && aliases.iter().any(is_loopback);
        state.learned = (list.addresses.iter())
            .filter(|api| api.origin() != self.given.api.origin())
            .filter(|api| !needs_loopback || is_loopback(api))
            .map(|api| Endpoint::new(api.clone(), Some(list.cluster.clone())))
            .collect();
        state.learned.sort_by_cached_key(|_| Uuid::new_v4());

        if let Role::Replica { address } = &state.role {
            let is_member = aliases.iter().chain(address).any(|url| list.addresses.contains(url));
            state.is_given_former = !is_member && !state.learned.is_empty();
        }
        state.version = Some(list.version);

        if state.learned.contains(&state.current) {
            return;
        }
        state.current = match state.learned.first() {
            Some(learned) if state.is_given_former => learned.clone(),
            _ => self.given.clone(),
        };
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const VERSION: &str = "0123456789abcdef";

    fn given(origin: &str) -> Members {
        Members::new(Url::parse(&format!("{origin}/api/")).unwrap())
    }

    fn list(cluster: &str, sender: &str, local: &str, addresses: &[&str]) -> Vec<u8> {
        let list = json!({"version": VERSION, "cluster": cluster, "addresses": addresses,
                          "self": sender, "local": local});
        list.to_string().into_bytes()
    }

    fn origins(members: &Members) -> Vec<String> {
        members.all().iter().map(|endpoint| endpoint.api.origin().ascii_serialization()).collect()
    }

    /// Was given `a:1`, and has learned `b:1`.
    fn pair() -> (Members, Arc<Endpoint>) {
        let members = given("http://a:1");
        members.learn(&members.given, &list("c1", "a:1", "10.0.0.1:1", &["a:1", "b:1"])).unwrap();
        assert_eq!(origins(&members), ["http://a:1", "http://b:1"]);
        let learned = members.all().remove(1);
        (members, learned)
    }

    #[test]
    fn a_proxy_gets_its_version_and_adds_no_endpoint() {
        let members = given("http://proxy:1");
        assert_eq!(members.version_for(&members.given).unwrap(), "0");
        members.learn(&members.given, &list("c1", "a:1", "10.0.0.1:1", &["a:1"])).unwrap();
        assert_eq!(members.version_for(&members.given).unwrap(), VERSION);
        assert_eq!(origins(&members), ["http://proxy:1"]);
    }

    #[test]
    fn fixed_endpoints_ask_for_no_list_and_take_none() {
        let members = given("http://a:1");
        members.fix();
        members.learn(&members.given, &list("c1", "a:1", "10.0.0.1:1", &["a:1", "b:1"])).unwrap();
        assert_eq!(members.version_for(&members.given), None);
        assert_eq!(origins(&members), ["http://a:1"]);
    }

    #[test]
    fn the_token_leaves_loopback_only_with_tls() {
        for (scheme, address, count) in
            [("http", "a:1", 0), ("http", "[::1]:1", 1), ("https", "a:1", 1)]
        {
            let members = given(&format!("{scheme}://127.0.0.1:1"));
            members.learn(&members.given, &list("c1", address, "127.0.0.1:1", &[address])).unwrap();
            assert_eq!(members.learned_count(), count, "{scheme} {address}");
            assert!(members.all().iter().all(|endpoint| endpoint.api.scheme() == scheme));
            assert!(!members.is_former(&members.given));
        }
    }

    #[test]
    fn a_former_member_goes_last_until_it_returns() {
        let (members, learned) = pair();
        members.learn(&members.given, &list("c1", "", "10.0.0.1:1", &["b:1"])).unwrap();
        assert_eq!(origins(&members), ["http://b:1", "http://a:1"]);
        assert!(members.first(Some(Duration::ZERO)) == learned);
        members.learn(&learned, &list("c1", "b:1", "10.0.0.2:1", &["a:1", "b:1"])).unwrap();
        assert!(members.first(None) == learned);
        assert!(members.first(Some(Duration::ZERO)).is_given());
    }

    #[test]
    fn only_a_move_leads_to_another_cluster() {
        let (members, learned) = pair();
        let foreign = list("c2", "x:1", "10.0.0.9:1", &["x:1"]);
        for source in [&learned, &members.given] {
            assert!(members.learn(source, &foreign).unwrap_err().is::<OtherCluster>());
        }
        assert_eq!(origins(&members), ["http://a:1", "http://b:1"]);

        members.move_to(MemberList::parse(&foreign, "http").unwrap(), Vec::new());
        let late = list("c1", "b:1", "10.0.0.2:1", &["a:1", "b:1"]);
        assert!(members.learn(&learned, &late).is_err());
        assert_eq!(members.own_cluster().unwrap(), "c2");
        assert_eq!(origins(&members), ["http://a:1"]);
    }

    #[test]
    fn the_host_names_of_dropped_endpoints_are_freed() {
        let (members, learned) = pair();
        members.learn(&learned, &list("c1", "", "10.0.0.2:1", &["dropped:1"])).unwrap();
        let host = Arc::downgrade(&members.all()[0].host);
        members.learn(&learned, &list("c1", "", "10.0.0.2:1", &["c:1"])).unwrap();
        members.learn(&learned, &list("c1", "", "10.0.0.2:1", &["d:1"])).unwrap();
        assert!(host.upgrade().is_none());
    }
}
