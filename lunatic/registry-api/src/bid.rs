//! Registers a process under a name if that is free.

use anyhow::Result;
use reqwest::StatusCode;

use crate::callsign::{holder, number, Answer, Callsign, Holder, Request};

/// A process that wants a name for itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Candidate {
    pub env: u64,
    pub name: String,
    pub process: Holder,
}

/// With the revision of the entry.
#[derive(Debug, PartialEq, Eq)]
pub enum Bid {
    Won(u64),
    Taken(Holder, u64),
    /// The node has no lease, or another one may spawn the process.
    Open,
}

impl Callsign {
    /// Registers the process if the name is free.
    pub async fn bid(&self, candidate: &Candidate) -> Result<Bid> {
        let Candidate { env, name, process } = candidate;
        let request = Request::put(*env, name, *process).only("if_absent", true.into());
        Bid::new(self.ask(&request, self.patience).await?, *process)
    }
}

impl Bid {
    fn new(answer: Answer, process: Holder) -> Result<Self> {
        if answer.is(StatusCode::PRECONDITION_FAILED, "name_taken") {
            let entry = &answer.body["current"];
            let revision = number(entry, "revision")?;
            // It has the name already if the answer to an earlier request was lost.
            let won = holder(entry)? == process;
            return Ok(if won {
                Self::Won(revision)
            } else {
                Self::Taken(holder(entry)?, revision)
            });
        }
        if answer.is(StatusCode::PRECONDITION_FAILED, "name_claimed")
            || answer.is(StatusCode::CONFLICT, "node_down")
        {
            return Ok(Self::Open);
        }
        answer.success()?.number("revision").map(Self::Won)
    }
}
