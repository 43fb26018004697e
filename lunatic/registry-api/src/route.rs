//! The way of one attempt to one endpoint. Its request and response carry the list of members.

use std::sync::Arc;

use anyhow::{ensure, Result};
use reqwest::{Client, Method, RequestBuilder, Response};

use crate::members::{Endpoint, Members};

const MEMBERS: &str = "callsign-members";
const CLUSTER: &str = "callsign-cluster";

pub(crate) struct Route {
    pub client: Client,
    pub endpoint: Arc<Endpoint>,
    /// The identity that the endpoint must confirm.
    pub cluster: Option<String>,
    pub members: Arc<Members>,
}

impl Route {
    /// `path` is relative to the API.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let mut url = self.endpoint.api.clone();
        url.set_path(&format!("{}{path}", self.endpoint.api.path()));
        let mut builder = self.client.request(method, url);
        if let Some(cluster) = &self.cluster {
            builder = builder.query(&[("cluster", cluster)]);
        }
        if let Some(version) = self.members.version_for(&self.endpoint) {
            builder = builder.header(MEMBERS, version);
        }
        builder
    }

    /// A response from outside of the cluster is an error, like a broken connection.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response> {
        let response = request.send().await?;
        if let Some(cluster) = &self.cluster {
            let is_member = response.headers().get(CLUSTER).is_some_and(|its| its == cluster);
            ensure!(is_member, "{} does not respond as a member of the cluster", self.endpoint.api);
        }
        if let Some(list) = response.headers().get(MEMBERS) {
            self.members.learn(&self.endpoint, list.as_bytes());
        }
        Ok(response)
    }
}
