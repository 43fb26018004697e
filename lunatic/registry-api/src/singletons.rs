//! Reports the start of a singleton, and asks for its pause: docs/api/singletons.md.
//!
//! Replicas up to 0.10.0 that require tokens forbid both requests to lunatic nodes. They ignore the
//! marks of a ticket, so they expect no report.

use anyhow::Result;
use reqwest::{Method, StatusCode};
use serde_json::json;
use tokio::time::sleep;

use crate::{
    attempts::{ATTEMPT, PAUSE_MAX},
    bid::Candidate,
    callsign::{about, Answer, Callsign, Request},
};

impl Callsign {
    /// Says that the work of the holder with this token has begun. Retries until the cluster has
    /// the report, or turns out to take none. Drop the future when the work ends.
    pub async fn report_start(&self, holder: &Candidate, token: u64) {
        let Candidate { env, name, process } = holder;
        let body = json!({"env_id": env, "name": name, "node_id": process.node, "token": token});
        let request =
            Request { body: Some(body), ..Request::new(Method::POST, "singletons/report", vec![]) };
        let is_settled = |answer: Answer| {
            answer.status.is_success()
                || answer.is_unsupported()
                || answer.status == StatusCode::FORBIDDEN
        };
        while !self.ask_briefly(&request).await.is_ok_and(is_settled) {
            sleep(PAUSE_MAX).await;
        }
    }

    /// False also if the cluster has no pauses, or does not respond. `None`: the node may not ask.
    pub(crate) async fn is_paused(&self, env: u64, name: &str) -> Option<bool> {
        let request = Request::new(Method::GET, "singletons", about(env, name));
        let Ok(answer) = self.ask_briefly(&request).await else { return Some(false) };
        if answer.status == StatusCode::FORBIDDEN {
            return None;
        }
        Some(answer.body["singletons"][0]["pause"].is_object())
    }

    async fn ask_briefly(&self, request: &Request<'_>) -> Result<Answer> {
        let _permits = self.guest_permits().await?;
        self.ask_if_supported(request, ATTEMPT).await
    }
}
