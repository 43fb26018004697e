//! What a ticket says about its holder: docs/api/singletons.md.

use reqwest::RequestBuilder;

/// They apply to all acquires of their request. Replicas up to 0.10.0 ignore them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marks {
    None,
    /// The lock should always have a holder.
    Service,
    /// A service that is starting until `Callsign::report_start`.
    CheckedService,
}

impl Marks {
    pub(crate) fn add_to(self, request: RequestBuilder) -> RequestBuilder {
        if self == Self::None {
            return request;
        }
        let request = request.header("Callsign-Role", "service");
        if self == Self::Service {
            return request;
        }
        request.header("Callsign-Start", "checked")
    }
}
