//! Event streams: of the lease of a node, and of the names of an environment.

use std::{future::ready, sync::Arc, time::Duration};

use anyhow::{bail, ensure, Context, Result};
use reqwest::{Method, Response};
use tokio::time::timeout;

use crate::{
    attempts::Outcome,
    callsign::{Answer, Callsign, Request, PATIENCE},
    members::{Endpoint, Members},
    moves::Era,
    route::Route,
};

/// It has no names, so all events are about nodes.
const ENV_WITHOUT_NAMES: u64 = u64::MAX;
/// After this long without a byte, the replica hangs. With `PING` it sends something every second.
const SILENCE: Duration = Duration::from_secs(3);
const PING: &str = "Callsign-Ping";
const MOVED: &str = "this node has moved to another cluster";

pub struct Events {
    response: Response,
    endpoint: Arc<Endpoint>,
    members: Arc<Members>,
    /// Received text. What is before `read` was returned.
    text: Vec<u8>,
    read: usize,
    era: Era,
    last_id: Option<u64>,
}

/// Where a later stream continues. In another cluster, it begins with the whole state instead.
#[derive(Clone, Copy)]
pub struct Bookmark {
    id: u64,
    era: Era,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Event {
    pub kind: String,
    /// JSON
    pub data: String,
    /// The revision. Of several changes with one revision, the last one has it.
    pub id: Option<u64>,
}

impl Callsign {
    /// When the lease of the node ends, and when it has one again. Without `after`, it begins with
    /// `synced`: what happened before is not known.
    pub async fn lease_events(&self, node: u64, after: Option<Bookmark>) -> Result<Events> {
        self.holder_events(ENV_WITHOUT_NAMES, node, after).await
    }

    /// As `name_events`, for the names that this node holds, gets or loses.
    pub async fn holder_events(
        &self,
        env: u64,
        node: u64,
        after: Option<Bookmark>,
    ) -> Result<Events> {
        let only = ("node_id", node.to_string());
        self.resume(env, Some(only), after).await
    }

    /// As `lease_events`, for all nodes.
    pub async fn node_events(&self, after: Option<Bookmark>) -> Result<Events> {
        self.resume(ENV_WITHOUT_NAMES, None, after).await
    }

    /// Without `after`, it begins with all names, as a linearizable read has them, and `synced`.
    pub(crate) async fn name_events(&self, env: u64, after: Option<String>) -> Result<Events> {
        self.events(env, None, after, self.era()).await
    }

    async fn resume(
        &self,
        env: u64,
        only: Option<(&'static str, String)>,
        after: Option<Bookmark>,
    ) -> Result<Events> {
        let era = self.era();
        let last_id = after.filter(|after| after.era == era).map(|after| after.id);
        let events = self.events(env, only, last_id.map(|id| id.to_string()), era).await?;
        Ok(Events { last_id, ..events })
    }

    async fn events(
        &self,
        env: u64,
        only: Option<(&'static str, String)>,
        after: Option<String>,
        era: Era,
    ) -> Result<Events> {
        let mut query = vec![("env_id", env.to_string())];
        query.extend(only);
        query.extend(after.map(|after| ("after", after)));
        let request = Request::new(Method::GET, "watch", query);
        let attempt = |route: Route| {
            let builder = self.request(&route, &request).header(PING, "1");
            async move {
                let response = route.send(builder).await?;
                Outcome::of(response, |response| ready(Ok((response, route.endpoint)))).await
            }
        };
        let decision = self.moves().during(era, self.decide(&request, PATIENCE, attempt)).await;
        let (response, endpoint) = decision.context(MOVED)??;
        if !response.status().is_success() {
            let answer = timeout(SILENCE, Answer::read(response)).await;
            let answer = answer.context("the stream is refused")??;
            return Err(answer.error().context("the stream is refused"));
        }
        let members = self.attempts.members.clone();
        Ok(Events { response, endpoint, members, text: Vec::new(), read: 0, era, last_id: None })
    }
}

impl Events {
    /// After the events that were returned.
    pub fn bookmark(&self) -> Option<Bookmark> {
        self.last_id.map(|id| Bookmark { id, era: self.era })
    }

    /// An error: the stream has ended.
    pub async fn next(&mut self) -> Result<Event> {
        let mut event = Event::default();
        loop {
            let line = self.line().await?;
            if let Some(kind) = line.strip_prefix("event: ") {
                event.kind = kind.into();
            } else if let Some(data) = line.strip_prefix("data: ") {
                event.data = data.into();
            } else if let Some(id) = line.strip_prefix("id: ") {
                event.id = Some(id.parse()?);
            } else if line.is_empty() && event.kind == "unavailable" {
                bail!("the replica has ended the stream: {}", event.data);
            } else if line.is_empty() && event.kind == "members" {
                self.members.learn(&self.endpoint, event.data.as_bytes())?;
                event = Event::default();
            } else if line.is_empty() && event != Event::default() {
                ensure!(self.members.moves.era() == self.era, MOVED);
                self.last_id = event.id.or(self.last_id);
                return Ok(event);
            }
        }
    }

    async fn line(&mut self) -> Result<String> {
        loop {
            let rest = &self.text[self.read..];
            if let Some(end) = rest.iter().position(|&byte| byte == b'\n') {
                let line = std::str::from_utf8(&rest[..end])?.trim_end().to_owned();
                self.read += end + 1;
                return Ok(line);
            }
            self.text.drain(..self.read);
            self.read = 0;
            let chunk = timeout(SILENCE, self.response.chunk());
            let chunk = self.members.moves.during(self.era, chunk).await.context(MOVED)?;
            let chunk = chunk.context("no events")??;
            self.text.extend(chunk.context("the replica has ended the stream")?);
        }
    }
}
