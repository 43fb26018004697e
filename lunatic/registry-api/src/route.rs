//! The way of one attempt to one endpoint. Its request and response carry the identity of the
//! cluster and the list of members.

use std::sync::{
    atomic::{AtomicU32, Ordering},
    Arc,
};

use anyhow::{bail, Result};
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};

use crate::members::{Endpoint, Members, OtherCluster};

pub(crate) const MEMBERS: &str = "callsign-members";
pub(crate) const CLUSTER: &str = "callsign-cluster";

pub(crate) struct Route {
    client: Client,
    pub endpoint: Arc<Endpoint>,
    /// `None`: the node has no own cluster.
    cluster: Option<String>,
    /// The response must repeat `cluster`. The given endpoint may be a proxy, which need not.
    must_confirm: bool,
    members: Arc<Members>,
    /// Counts the attempts of the request that may have had an effect.
    effects: Arc<AtomicU32>,
}

impl Route {
    pub fn new(
        client: Client,
        endpoint: Arc<Endpoint>,
        members: Arc<Members>,
        effects: Arc<AtomicU32>,
    ) -> Self {
        let cluster = endpoint.cluster.clone().or_else(|| members.own_cluster());
        let must_confirm = !endpoint.is_given() || members.is_former(&endpoint);
        Self { client, endpoint, cluster, must_confirm, members, effects }
    }

    /// `path` is relative to the API.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let mut builder = self.client.request(method, self.endpoint.url(path));
        if let Some(cluster) = &self.cluster {
            // To learned endpoints too, because lunatic's own routes refuse no parameter.
            builder = builder.header(CLUSTER, cluster);
            if self.must_confirm {
                builder = builder.query(&[("cluster", cluster)]);
            }
        }
        if let Some(version) = self.members.version_for(&self.endpoint) {
            builder = builder.header(MEMBERS, version);
        }
        builder
    }

    /// A response from outside of the cluster is an error, like a broken connection.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response> {
        self.effects.fetch_add(1, Ordering::Relaxed);
        let response = request.send().await;
        let is_refused = match &response {
            Ok(response) => matches!(response.status().as_u16(), 400..=499 | 503),
            Err(error) => error.is_connect(),
        };
        if is_refused {
            self.effects.fetch_sub(1, Ordering::Relaxed);
        }
        let response = response?;
        let mut is_confirmed = false;
        if let Some(cluster) = &self.cluster {
            is_confirmed = response.headers().get(CLUSTER).is_some_and(|its| its == cluster);
            if response.status() == StatusCode::MISDIRECTED_REQUEST {
                self.members.suspect(&self.endpoint);
                bail!(OtherCluster(self.endpoint.api.clone()));
            }
            if self.must_confirm && !is_confirmed {
                self.members.suspect(&self.endpoint);
                bail!("{} does not respond as a member of the cluster", self.endpoint.api);
            }
        }
        if let Some(list) = response.headers().get(MEMBERS) {
            self.members.learn(&self.endpoint, list.as_bytes())?;
        }
        // Any other response may be from a proxy.
        if is_confirmed || response.status().is_success() {
            self.members.note_response();
        }
        Ok(response)
    }
}
