//! The task that finds out to which cluster the given endpoint leads. No request waits for it.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Error;
use reqwest::{RequestBuilder, StatusCode};
use rustix::io::Errno;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    attempts::{with_jitter, FreshClient, ATTEMPT},
    callsign::Credentials,
    hosts::with_address,
    lease::now,
    member_list::MemberList,
    members::{Endpoint, Members, Own},
    route::{CLUSTER, MEMBERS},
    survey::{Absence, Decision, Finding, Survey},
};

/// Between lookups of the given name, and between surveys while the own cluster responds.
const INTERVAL: Duration = Duration::from_secs(15);
/// Between surveys while it does not.
const INTERVAL_MIN: Duration = Duration::from_secs(2);

pub(crate) struct Surveyor {
    pub members: Arc<Members>,
    pub client: Arc<FreshClient>,
    pub credentials: Credentials,
}

impl Surveyor {
    /// Never returns.
    pub async fn run(self) {
        loop {
            let suspicion = timeout(with_jitter(INTERVAL), self.members.suspicion.notified()).await;
            if suspicion.is_ok() || self.has_unfamiliar_address().await {
                self.survey_while_due().await;
            }
        }
    }

    async fn survey_while_due(&self) {
        let api = &self.members.given.api;
        let mut absence = Absence::default();
        let mut has_warned = false;
        loop {
            let began = now();
            let Some(own) = self.members.own() else { return };
            let addresses = self.resolve(&own).await;
            let Some(survey) = self.survey(own, &addresses).await else {
                absence = Absence::default();
                sleep(INTERVAL_MIN).await;
                continue;
            };
            let decision = absence.decide(&survey);
            self.members.set_stranded(decision == Decision::Stranded);
            match decision {
                Decision::Stay => has_warned = false,
                Decision::Warn | Decision::Stranded if has_warned => {}
                Decision::Warn | Decision::Stranded => {
                    has_warned = true;
                    log::warn!(
                        "{api} leads to another cluster, or its certificate is refused. This node \
                         stays in its own cluster"
                    );
                }
                Decision::Move(list, reason) => {
                    log::warn!(
                        "this node loses its locks and moves to another cluster ({}) at {api}: \
                         {reason}",
                        list.cluster
                    );
                    self.members.move_to(*list, addresses);
                    sleep(INTERVAL_MIN).await;
                    return;
                }
            }

            sleep(with_jitter(INTERVAL_MIN)).await;
            if self.members.last_response() >= began {
                sleep(with_jitter(INTERVAL - INTERVAL_MIN)).await;
            }
            if !has_warned && !self.has_unfamiliar_address().await {
                return;
            }
        }
    }

    async fn has_unfamiliar_address(&self) -> bool {
        let Some(own) = self.members.own() else { return false };
        let addresses = self.resolve(&own).await;
        addresses.iter().any(|address| !own.is_familiar(&self.members.given, *address))
    }

    /// The addresses of the given name, if the node resolves one.
    async fn resolve(&self, own: &Own) -> Vec<SocketAddr> {
        if own.resolved.is_empty() {
            return Vec::new();
        }
        let host = &self.members.given.host;
        let _ = timeout(ATTEMPT, host.look_up()).await;
        host.known()
    }

    /// `None`: as for `probe`.
    async fn survey(&self, own: Own, addresses: &[SocketAddr]) -> Option<Survey> {
        let endpoint = &self.members.given;
        let cluster = &own.list.cluster;
        let mut probes = JoinSet::new();
        for &address in addresses {
            let finding = with_address(address, probe(self.request(endpoint), cluster.clone()));
            probes.spawn(async move { (address, finding.await) });
        }
        let mut given = Vec::new();
        let mut familiar = Vec::new();
        for (address, finding) in probes.join_all().await {
            let finding = self.discount_retired(Some(address), finding?);
            // Otherwise a name whose records are replaced one by one would never have moved.
            let is_foreign = !matches!(finding, Finding::Own | Finding::Silent);
            if !is_foreign || own.is_familiar(endpoint, address) {
                familiar.push(address);
            }
            given.push(finding);
        }
        if addresses.is_empty() {
            let finding = probe(self.request(endpoint), cluster.clone()).await?;
            given.push(self.discount_retired(None, finding));
        }

        let mut probes = JoinSet::new();
        if given.contains(&Finding::Own) {
            self.members.set_resolved(familiar);
        } else {
            for learned in self.members.all().iter().filter(|one| !one.is_given()) {
                probes.spawn(probe(self.request(learned), cluster.clone()));
            }
        }
        let learned = probes.join_all().await.into_iter().collect::<Option<Vec<_>>>()?;
        if given.contains(&Finding::Own) || learned.contains(&Finding::Own) {
            self.members.note_response();
        }

        let has_familiar = addresses.iter().any(|address| own.is_familiar(endpoint, *address));
        Some(Survey {
            given,
            learned,
            has_name_moved: !addresses.is_empty() && !has_familiar,
            own_addresses: own.list.addresses,
            last_response: self.members.last_response(),
            ended: now(),
        })
    }

    fn discount_retired(&self, address: Option<SocketAddr>, finding: Finding) -> Finding {
        match finding {
            Finding::Other(list) if self.members.is_retired(address, &list) => Finding::Unusable,
            _ => finding,
        }
    }

    fn request(&self, endpoint: &Endpoint) -> RequestBuilder {
        let builder = self.client.get().get(endpoint.url("registry")).query(&[("limit", "1")]);
        let builder = self.credentials.add_to(builder).header(MEMBERS, "0").timeout(ATTEMPT);
        // A learned member only has to confirm its cluster. The given endpoint may be of any.
        match &endpoint.cluster {
            Some(cluster) => builder.query(&[("cluster", cluster)]),
            None => builder.header(CLUSTER, "*"),
        }
    }
}

fn is_shortage(error: &Error) -> bool {
    let errno = error.root_cause().downcast_ref::<io::Error>().and_then(Errno::from_io_error);
    matches!(errno, Some(Errno::MFILE | Errno::NFILE))
}

/// `None`: the node has no file descriptor left.
async fn probe(request: RequestBuilder, own_cluster: String) -> Option<Finding> {
    let response = match request.send().await.map_err(Error::from) {
        Ok(response) => response,
        Err(error) if is_shortage(&error) => return None,
        // reqwest has no type for the errors of TLS.
        Err(error) if error.root_cause().to_string().contains("certificate") => {
            return Some(Finding::Unusable);
        }
        Err(_) => return Some(Finding::Silent),
    };
    let header = |name| response.headers().get(name)?.to_str().ok();
    let scheme = response.url().scheme();
    let list = header(MEMBERS).and_then(|text| MemberList::parse(text.as_bytes(), scheme));
    let is_denied = response.status() == StatusCode::UNAUTHORIZED;
    Some(match (header(CLUSTER), list) {
        (Some(cluster), _) if cluster == own_cluster => Finding::Own,
        (_, Some(list)) if list.cluster == own_cluster => Finding::Own,
        (_, Some(list)) => Finding::Other(Box::new(list)),
        (Some(cluster), None) if is_denied => Finding::Denied(cluster.into()),
        (Some(_), None) => Finding::Unusable,
        (None, None) => Finding::Silent,
    })
}
