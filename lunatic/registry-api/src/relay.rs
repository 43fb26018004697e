//! The requests of lunatic's own control client: for the list of nodes, and for modules. A patch
//! passes them to this crate, so that they follow the members and the CA file like all others.

use std::{future::ready, time::Duration};

use anyhow::{Context, Result};
use hyper::body::Bytes;
use reqwest::{Method, Response, StatusCode, Url};

use crate::{
    attempts::Outcome,
    callsign::{Answer, Callsign, Request, PATIENCE},
    route::Route,
};

/// How long a replica may need for a module.
const MODULE_WAIT: Duration = Duration::from_secs(60);
/// For the transfer of a module too, which may be 200 MB of JSON.
const MODULE_LIMIT: Duration = Duration::from_secs(600);

impl Callsign {
    /// Sends a request whose URL has the given endpoint to any member. It must be safe to repeat,
    /// as an upload is: the same module always gets the same id.
    pub async fn relay(&self, method: Method, url: Url, body: Option<Vec<u8>>) -> Result<Response> {
        let root = self.attempts.members.given.api.join("..")?;
        let name = url.path().strip_prefix(root.path()).context("the URL is not of callsign")?;
        let path = format!("../{name}");
        let query: Vec<(String, String)> = url.query_pairs().into_owned().collect();
        let body = body.map(Bytes::from);
        let mut request = Request::new(method, &path, vec![]);
        let mut limit = PATIENCE;
        if name.starts_with("module") {
            request.wait = MODULE_WAIT;
            limit = MODULE_LIMIT;
        }
        let call = self.writer.begin(&request);
        let attempt = |route: Route| {
            // This timeout also covers the body of the response, which lunatic reads.
            let mut builder = self.request(&route, &request).query(&query).timeout(limit);
            if let Some(body) = &body {
                builder = builder.body(body.clone());
            }
            let response = call.send(route, builder);
            async move { Outcome::of(response.await?, |response| ready(Ok(response))).await }
        };
        self.start_surveyor();
        let response = self.attempts.decide(&request, request.wait + PATIENCE, attempt).await;
        let response = response.with_context(|| format!("callsign does not respond to {url}"))?;
        let Err(refusal) = response.error_for_status_ref() else { return Ok(response) };
        if response.status() == StatusCode::NOT_FOUND {
            Answer::read(response).await?.supported()?;
        }
        Err(refusal.into())
    }
}
