//! What a ticket says about its holder: docs/api/singletons.md.

use reqwest::RequestBuilder;

/// They apply to all acquires of their request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marks {
    None,
    /// The lock should always have a holder.
    Service,
    /// The holder is starting until `Callsign::report_start`.
    Checked,
    CheckedService,
}

impl Marks {
    pub(crate) fn is_checked(self) -> bool {
        matches!(self, Self::Checked | Self::CheckedService)
    }

    pub(crate) fn add_to(self, mut request: RequestBuilder) -> RequestBuilder {
        if matches!(self, Self::Service | Self::CheckedService) {
            request = request.header("Callsign-Role", "service");
        }
        if self.is_checked() {
            request = request.header("Callsign-Start", "checked");
        }
        request
    }
}
