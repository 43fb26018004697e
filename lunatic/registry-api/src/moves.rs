//! Tells the parts of a node that it has moved to another cluster. Revisions, proofs and claims are
//! valid only in the era in which the node got them.

use std::time::Duration;

use tokio::sync::watch;

use crate::lease::now;

/// The time that the node spends in one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Era {
    /// `None`: this is the first cluster.
    moved: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct Moves(watch::Sender<Era>);

impl Era {
    /// No work begins before this time, because leaders of the former cluster may still work.
    pub fn doubt_until(self, ttl: Duration) -> Duration {
        self.moved.map_or(Duration::ZERO, |moved| moved + ttl)
    }
}

impl Moves {
    pub fn era(&self) -> Era {
        *self.0.borrow()
    }

    pub fn begin_era(&self) {
        self.0.send_replace(Era { moved: Some(now()) });
    }

    pub async fn end_of(&self, era: Era) {
        let _ = self.0.subscribe().wait_for(|current| *current != era).await;
    }

    /// `None`: the era has ended, and the work was dropped with its requests.
    pub async fn during<T>(&self, era: Era, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.end_of(era) => None,
            result = work => Some(result),
        }
    }
}
