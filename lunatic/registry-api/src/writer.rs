//! The order of the changes of this node: docs/internals/clients.md.
//!
//! Each call has a number. One that ends while a copy of it may still arrive raises the floor above
//! that number. All later requests have the floor, and the replicas then refuse the copy. So a
//! change whose call has ended never replaces a later one.

use std::sync::{
    atomic::{AtomicU32, Ordering},
    Arc, Mutex,
};

use anyhow::Result;
use reqwest::{RequestBuilder, Response, StatusCode};
use uuid::Uuid;

use crate::{callsign::Request, route::Route};

/// What a call gains on the others with each new number, so that they do not starve it.
const LEAD: u64 = 1 << 20;

/// Shared by all clients of the node.
pub(crate) struct Writer {
    id: u64,
    numbers: Mutex<Numbers>,
}

#[derive(Default)]
struct Numbers {
    last: u64,
    floor: u64,
}

/// All attempts of one request. Dropping it ends the call, also if that is cancelled.
pub(crate) struct Call<'a> {
    writer: &'a Writer,
    key: Option<String>,
    /// `None`: the request changes nothing.
    place: Option<Mutex<Place>>,
    /// Counts the attempts that have begun, and whose request may still arrive.
    unsettled: Arc<AtomicU32>,
}

struct Place {
    number: u64,
    renumberings: u64,
}

impl Writer {
    pub fn new() -> Self {
        // Each half of a UUID has a few fixed bits.
        let (high, low) = Uuid::new_v4().as_u64_pair();
        Self { id: (high ^ low).max(1), numbers: Mutex::default() }
    }

    /// For a request that is safe to repeat without an Idempotency-Key.
    pub fn begin(&self, request: &Request<'_>) -> Call<'_> {
        let first_place = || {
            let number = self.numbers.lock().unwrap().take();
            Mutex::new(Place { number, renumberings: 0 })
        };
        let place = request.is_change.then(first_place);
        Call { writer: self, key: None, place, unsettled: Arc::default() }
    }

    /// As `begin`. If the request is a change, it takes effect at most once.
    pub fn begin_with_key(&self, request: &Request<'_>) -> Call<'_> {
        let mut call = self.begin(request);
        call.key = request.is_change.then(|| Uuid::new_v4().to_string());
        call
    }
}

impl Numbers {
    fn take(&mut self) -> u64 {
        self.last = self.floor.max(self.last + 1);
        self.last
    }
}

impl Call<'_> {
    /// One attempt. Its number is fixed here, so it is the same if it is sent after the call.
    pub fn send(
        &self,
        route: Route,
        mut builder: RequestBuilder,
    ) -> impl Future<Output = Result<Response>> + use<> {
        if let Some(key) = &self.key {
            builder = builder.header("Idempotency-Key", key);
        }
        if let Some(header) = self.next_header() {
            builder = builder.header("Callsign-Writer", header);
        }
        let unsettled = self.unsettled.clone();
        unsettled.fetch_add(1, Ordering::Relaxed);
        async move {
            let response = route.send(builder).await;
            if is_settled(&response) {
                unsettled.fetch_sub(1, Ordering::Relaxed);
            }
            response
        }
    }

    fn next_header(&self) -> Option<String> {
        let mut place = self.place.as_ref()?.lock().unwrap();
        let mut numbers = self.writer.numbers.lock().unwrap();
        if place.number < numbers.floor {
            place.renumberings += 1;
            place.number = numbers.take() + place.renumberings * LEAD;
        }
        Some(format!("{:016x} {} {}", self.writer.id, place.number, numbers.floor))
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let may_arrive = self.key.is_some() && self.unsettled.load(Ordering::Relaxed) > 0;
        if may_arrive && let Some(place) = &self.place {
            let number = place.lock().unwrap().number;
            let mut numbers = self.writer.numbers.lock().unwrap();
            numbers.floor = numbers.floor.max(number + 1);
        }
    }
}

/// Whether the request was never sent, or is decided. With 503, nothing was started.
fn is_settled(response: &Result<Response>) -> bool {
    match response.as_ref().map(Response::status) {
        Ok(status) => !status.is_server_error() || status == StatusCode::SERVICE_UNAVAILABLE,
        Err(error) => error.downcast_ref().is_some_and(reqwest::Error::is_connect),
    }
}
