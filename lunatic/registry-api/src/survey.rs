//! Decides from the results of surveys whether a node moves: "The cluster of a client" in
//! docs/internals/clients.md. `surveyor` sends the requests.

use std::time::Duration;

use reqwest::Url;

use crate::member_list::MemberList;

/// After this time without a response, a cluster whose given addresses another one has is gone.
const GONE: Duration = Duration::from_secs(20);

/// What is at one address.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Finding {
    Own,
    Other(Box<MemberList>),
    /// Unusable, because the cluster with this identity refuses the token.
    Denied(String),
    Unusable,
    Silent,
}

pub(crate) struct Survey {
    pub given: Vec<Finding>,
    pub learned: Vec<Finding>,
    /// The given endpoint is a host name, and none of its addresses is familiar.
    pub has_name_moved: bool,
    /// Of the last own list.
    pub own_addresses: Vec<Url>,
    /// When the own cluster has last responded to any request. Times are those of `lease::now`.
    pub last_response: Duration,
    pub ended: Duration,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Decision {
    Stay,
    Warn,
    /// The node would move because its cluster is gone, but its token is refused. Unlike other
    /// clients, it gets a new one only by a restart.
    Stranded,
    /// With the reason, for the log.
    Move(Box<MemberList>, &'static str),
}

/// The time in which surveys agree on another cluster, and the own one does not respond.
#[derive(Default)]
pub(crate) struct Absence {
    /// The cluster on which all surveys since this time agree, without a response of the own one.
    agreement: Option<(String, Duration)>,
    last_survey: Duration,
}

impl Finding {
    fn other_cluster(&self) -> Option<&String> {
        match self {
            Self::Other(list) => Some(&list.cluster),
            _ => None,
        }
    }

    fn denying_cluster(&self) -> Option<&String> {
        match self {
            Self::Denied(cluster) => Some(cluster),
            _ => None,
        }
    }
}

impl Survey {
    /// The cluster on which the given addresses agree, and one of its findings.
    fn agreed(&self, cluster_of: fn(&Finding) -> Option<&String>) -> Option<(&String, &Finding)> {
        if self.given.contains(&Finding::Own) {
            return None;
        }
        let named = |finding| Some((cluster_of(finding)?, finding));
        let found: Vec<_> = self.given.iter().filter_map(named).collect();
        let first = *found.first()?;
        let is_one_cluster = found.iter().all(|(cluster, _)| *cluster == first.0);
        let has_half = found.len() * 2 >= self.given.len();
        (is_one_cluster && has_half).then_some(first)
    }
}

impl Absence {
    pub fn decide(&mut self, survey: &Survey) -> Decision {
        // The time in which the node was paused is no evidence.
        let earlier = self.agreement.take().filter(|_| survey.ended < self.last_survey + GONE);
        self.last_survey = survey.ended;
        if survey.given.iter().all(|finding| matches!(finding, Finding::Own | Finding::Silent)) {
            return Decision::Stay;
        }
        let agreed = survey.agreed(Finding::other_cluster);
        let agreed = agreed.or_else(|| survey.agreed(Finding::denying_cluster));
        let Some((cluster, finding)) = agreed else { return Decision::Warn };

        let is_own_found = survey.learned.contains(&Finding::Own);
        if let Finding::Other(list) = finding {
            if survey.has_name_moved {
                return Decision::Move(list.clone(), "the host name has moved");
            }
            let has_all = survey.own_addresses.iter().all(|own| list.addresses.contains(own));
            if has_all && !is_own_found {
                return Decision::Move(list.clone(), "its cluster was replaced");
            }
        }
        if is_own_found {
            return Decision::Warn;
        }

        let since = match earlier {
            Some((same, since)) if same == *cluster && survey.last_response < since => since,
            _ => survey.ended,
        };
        self.agreement = Some((cluster.clone(), since));
        match finding {
            _ if survey.ended - since < GONE => Decision::Warn,
            Finding::Other(list) => Decision::Move(list.clone(), "its cluster is gone"),
            _ => Decision::Stranded,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const MOVED: &str = "the host name has moved";
    const REPLACED: &str = "its cluster was replaced";
    const IS_GONE: &str = "its cluster is gone";

    fn list(cluster: &str, addresses: &[&str]) -> Box<MemberList> {
        let list =
            json!({"version": "0123456789abcdef", "cluster": cluster, "addresses": addresses});
        MemberList::parse(list.to_string().as_bytes(), "http").map(Box::new).unwrap()
    }

    fn findings(words: &str) -> Vec<Finding> {
        let finding = |word| match word {
            "own" => Finding::Own,
            "denied" => Finding::Denied("c2".into()),
            "unusable" => Finding::Unusable,
            "silent" => Finding::Silent,
            "rebuilt" => Finding::Other(list("c2", &["a:1", "b:1", "c:1"])),
            cluster => Finding::Other(list(cluster, &["a:1"])),
        };
        words.split_whitespace().map(finding).collect()
    }

    fn survey(given: &str, learned: &str, start: Duration, seconds: u64) -> Survey {
        Survey {
            given: findings(given),
            learned: findings(learned),
            has_name_moved: false,
            own_addresses: list("c1", &["a:1", "b:1"]).addresses,
            last_response: start,
            ended: start + Duration::from_secs(seconds),
        }
    }

    fn decide(absence: &mut Absence, survey: Survey) -> &'static str {
        match absence.decide(&survey) {
            Decision::Stay => "stay",
            Decision::Warn => "warn",
            Decision::Stranded => "stranded",
            Decision::Move(_, reason) => reason,
        }
    }

    #[test]
    fn the_first_matching_row_applies() {
        for (given, learned, has_name_moved, at_first, after_20_s) in [
            ("own silent", "", false, "stay", "stay"),
            ("silent", "c2", true, "stay", "stay"),
            ("c2", "own", true, MOVED, MOVED),
            ("c2 silent", "own", true, MOVED, MOVED),
            ("c2 silent silent", "", true, "warn", "warn"),
            ("c2 c2 own", "", true, "warn", "warn"),
            ("c2 c2 c3", "", true, "warn", "warn"),
            ("unusable", "", true, "warn", "warn"),
            ("rebuilt", "rebuilt", false, REPLACED, REPLACED),
            ("rebuilt", "own", false, "warn", "warn"),
            ("c2", "silent own", false, "warn", "warn"),
            ("c2", "silent", false, "warn", IS_GONE),
            ("denied c2", "", false, "warn", IS_GONE),
            ("denied", "own", true, "warn", "warn"),
            ("denied silent silent", "", false, "warn", "warn"),
            ("denied", "silent", true, "warn", "stranded"),
        ] {
            let (mut absence, start) = (Absence::default(), Duration::ZERO);
            for (seconds, expected) in [(1, at_first), (20, at_first), (21, after_20_s)] {
                let survey = Survey { has_name_moved, ..survey(given, learned, start, seconds) };
                assert_eq!(decide(&mut absence, survey), expected, "{given}/{learned} {seconds}");
            }
        }
    }

    #[test]
    fn an_interrupted_agreement_begins_again() {
        let start = Duration::ZERO;
        let last_response = start + Duration::from_secs(5);
        for interruption in [
            survey("silent", "", start, 10),
            survey("c3", "", start, 10),
            survey("c2", "", start, 5), // a pause follows
            survey("c2", "own", start, 10),
            Survey { last_response, ..survey("c2", "", start, 10) },
        ] {
            let mut absence = Absence::default();
            absence.decide(&survey("c2", "", start, 1));
            absence.decide(&interruption);
            assert_eq!(decide(&mut absence, survey("c2", "", start, 25)), "warn");
            assert_eq!(decide(&mut absence, survey("c2", "", start, 29)), "warn");
            assert_eq!(decide(&mut absence, survey("c2", "", start, 45)), IS_GONE);
        }
    }
}
