//! Reports the start of a singleton, and asks for its pause: docs/api/singletons.md.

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
    /// the report, or can never accept it. Drop the future when the work ends.
    pub async fn report_start(&self, holder: &Candidate, token: u64) -> Result<()> {
        let Candidate { env, name, process } = holder;
        let body = json!({"env_id": env, "name": name, "node_id": process.node, "token": token});
        let request =
            Request { body: Some(body), ..Request::new(Method::POST, "singletons/report", vec![]) };
        loop {
            if let Ok(answer) = self.ask_briefly(&request).await {
                if answer.status.is_success() {
                    return Ok(());
                }
                if answer.lacks_route() || answer.status == StatusCode::FORBIDDEN {
                    return Err(answer.error());
                }
            }
            sleep(PAUSE_MAX).await;
        }
    }

    /// False also if the cluster does not respond.
    pub(crate) async fn is_paused(&self, env: u64, name: &str) -> Result<bool> {
        let request = Request::new(Method::GET, "singletons", about(env, name));
        let Ok(answer) = self.ask_briefly(&request).await else { return Ok(false) };
        Ok(answer.supported()?.body["singletons"][0]["pause"].is_object())
    }

    async fn ask_briefly(&self, request: &Request<'_>) -> Result<Answer> {
        let _permits = self.guest_permits().await?;
        self.ask_repeatable(request, ATTEMPT).await
    }
}
