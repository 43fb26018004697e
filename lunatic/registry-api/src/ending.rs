//! How the work of a leader has ended: "Outcomes" in docs/internals/clients.md.

use std::time::Duration;

use reqwest::RequestBuilder;

/// There is no success, because a process that is shut down ends like one that has finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Stopped,
    /// lunatic does not tell a panic from a trap, a kill or the failure of a linked process.
    ProcessFailed,
    /// It has panicked, or returned an error.
    InitFailed,
    /// It has shut the process down, and has failed instead of starting the next one.
    SupervisorFailed,
    NodeFailed,
    LeaseNotRenewed,
}

/// It applies to all releases of its request.
#[derive(Clone, Copy)]
pub(crate) struct Ending {
    pub outcome: Outcome,
    pub duration: Duration,
}

impl Ending {
    pub fn add_to(self, request: RequestBuilder) -> RequestBuilder {
        let request = request.header("Callsign-Duration-Ms", self.duration.as_millis().to_string());
        let reason = match self.outcome {
            Outcome::Stopped => return request.header("Callsign-Outcome", "stopped"),
            Outcome::ProcessFailed => "process died",
            Outcome::InitFailed => "init failed",
            Outcome::SupervisorFailed => "supervisor gave up",
            Outcome::NodeFailed => "node failed",
            Outcome::LeaseNotRenewed => "lease not renewed",
        };
        request.header("Callsign-Outcome", "failed").header("Callsign-Reason", reason)
    }
}
