//! Carries out the signals that other nodes send.

use std::sync::Arc;

use lunatic_distributed::distributed::message::ClientError;
use lunatic_process::{env::Environment, Signal};

use super::{
    ends::runs,
    peers::{Request, Response},
    ties,
};

/// Returns the acknowledgement. `environment` is `None` if this node has never had a process in it.
pub fn receive_signal(
    environment: Option<Arc<dyn Environment>>,
    bytes: &[u8],
) -> Result<(), ClientError> {
    let response = match serde_json::from_slice(bytes) {
        Ok(request) => carry_out(environment, request),
        Err(_) => Response::Unsupported,
    };
    response.into_acknowledgement()
}

fn carry_out(environment: Option<Arc<dyn Environment>>, request: Request) -> Response {
    match request {
        Request::Ties { from, epoch, change } => ties::receive(environment, from, epoch, change),
        Request::Kill { process } => {
            if let Some(environment) = environment {
                environment.send(process, Signal::Kill);
            }
            Response::Done
        }
        Request::Exists { process } => match environment {
            Some(environment) if runs(&environment, process) => Response::Done,
            _ => Response::NoProcess,
        },
        Request::Probe => Response::Done,
    }
}
