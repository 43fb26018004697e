//! The addresses of host names, in the order in which to try them. They are kept while they are in
//! use, and refreshed in the background, so only a first connection waits for a name server.

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, ToSocketAddrs},
    sync::{Arc, Mutex},
    thread,
};

use hyper::client::connect::dns::Name;
use reqwest::dns::{Addrs, Resolve, Resolving};
use tokio::sync::watch;

static HOSTS: Mutex<BTreeMap<String, Arc<Host>>> = Mutex::new(BTreeMap::new());

tokio::task_local! {
    static ONLY_ADDRESS: SocketAddr;
}

pub(crate) struct Resolver;

pub(crate) struct Host {
    name: String,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    addresses: Vec<SocketAddr>,
    is_looking_up: bool,
    failure: String,
}

/// Lets the new connection of a request go to this address of its host. reqwest can do that only
/// with a client for each address, which would load the certificates again.
pub(crate) async fn with_address<T>(address: SocketAddr, request: impl Future<Output = T>) -> T {
    ONLY_ADDRESS.scope(address, request).await
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let host = Host::named(name.as_str());
        Box::pin(async move {
            if let Ok(only) = ONLY_ADDRESS.try_with(|address| [*address]) {
                return Ok(Box::new(only.into_iter()) as Addrs);
            }
            host.refresh();
            let addresses: Addrs = Box::new(host.addresses().await?.into_iter());
            Ok(addresses)
        })
    }
}

impl Host {
    pub fn named(name: &str) -> Arc<Self> {
        let new = || Arc::new(Self { name: name.into(), state: watch::Sender::default() });
        let mut hosts = HOSTS.lock().unwrap();
        hosts.retain(|_, host| Arc::strong_count(host) > 1);
        hosts.entry(name.into()).or_insert_with(new).clone()
    }

    /// The address that a new connection tries first, if any is known.
    pub fn first(&self) -> Option<SocketAddr> {
        self.state.borrow().addresses.first().copied()
    }

    pub fn known(&self) -> Vec<SocketAddr> {
        self.state.borrow().addresses.clone()
    }

    pub fn try_first(&self, address: SocketAddr) {
        self.state.send_modify(|state| state.addresses.sort_by_key(|other| *other != address));
    }

    pub fn try_last(&self, address: SocketAddr) {
        self.state.send_modify(|state| state.addresses.sort_by_key(|other| *other == address));
    }

    /// Refreshes the addresses, and waits for the name server.
    pub async fn look_up(self: &Arc<Self>) {
        self.refresh();
        let _ = self.state.subscribe().wait_for(|state| !state.is_looking_up).await;
    }

    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let mut states = self.state.subscribe();
        let is_ready = |state: &State| !state.addresses.is_empty() || !state.is_looking_up;
        let state = states.wait_for(is_ready).await.map_err(io::Error::other)?;
        if state.addresses.is_empty() {
            return Err(io::Error::other(format!("{}: {}", self.name, state.failure)));
        }
        Ok(state.addresses.clone())
    }

    /// Begins a lookup, unless one is running. A thread of tokio would delay the node's exit.
    fn refresh(self: &Arc<Self>) {
        let mut was_looking_up = false;
        self.state.send_modify(|state| {
            was_looking_up = state.is_looking_up;
            state.is_looking_up = true;
        });
        if was_looking_up {
            return;
        }
        let host = self.clone();
        let look_up = move || {
            let found = (host.name.as_str(), 0).to_socket_addrs();
            host.on_result(found.map(Iterator::collect));
        };
        if let Err(error) = thread::Builder::new().spawn(look_up) {
            self.on_result(Err(error));
        }
    }

    /// Known addresses keep their order, and new ones follow them.
    fn on_result(&self, result: io::Result<Vec<SocketAddr>>) {
        self.state.send_modify(|state| {
            state.is_looking_up = false;
            match result {
                Ok(found) => {
                    state.addresses.retain(|address| found.contains(address));
                    for address in found {
                        if !state.addresses.contains(&address) {
                            state.addresses.push(address);
                        }
                    }
                }
                Err(error) => state.failure = error.to_string(),
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::*;
    use crate::callsign::Callsign;

    fn loopback(last: u8, port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], port))
    }

    async fn respond(listener: TcpListener, status: u16, code: &str) {
        let body = format!(r#"{{"code":"{code}"}}"#);
        let text = format!("HTTP/1.1 {status} \r\nContent-Length: {}\r\n\r\n{body}", body.len());
        loop {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                if line.is_empty() {
                    let _ = lines.get_mut().write_all(text.as_bytes()).await;
                }
            }
        }
    }

    #[tokio::test]
    async fn bad_addresses_are_left_while_a_lookup_hangs() {
        let frozen = TcpListener::bind(loopback(2, 0)).await.unwrap();
        let port = frozen.local_addr().unwrap().port();
        for (last, status, code) in [(3, 503, "no_leader"), (4, 404, "process_not_found")] {
            let listener = TcpListener::bind(loopback(last, port)).await.unwrap();
            tokio::spawn(respond(listener, status, code));
        }
        let host = Host::named("localhost");
        host.on_result(Ok(vec![loopback(2, 0), loopback(3, 0), loopback(4, 0)]));
        host.state.send_modify(|state| state.is_looking_up = true);

        let callsign = Callsign::new(&format!("http://localhost:{port}/api/"), "", "").unwrap();
        assert_eq!(callsign.get(1, "a").await.unwrap(), None);
        assert_eq!(host.first(), Some(loopback(4, 0)));
    }

    #[tokio::test]
    async fn lookups_keep_the_order_and_failures_keep_the_addresses() {
        let [a, b, c] = [1, 2, 3].map(|last| loopback(last, 0));
        let host = Host::named("127.0.0.1");
        host.refresh();
        assert_eq!(host.addresses().await.unwrap(), [a]);
        host.on_result(Ok(vec![a, b, c, c]));
        host.try_last(a);
        host.on_result(Ok(vec![a, c]));
        host.on_result(Err(io::ErrorKind::TimedOut.into()));
        assert_eq!(host.addresses().await.unwrap(), [c, a]);
    }
}
