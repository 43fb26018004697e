//! Leaders, groups and waiting for names, for lunatic-rs programs on lunatic with callsign.
//!
//! During an outage of callsign, calls with a shared name wait. If callsign refuses a name, the
//! caller dies. docs/lunatic.md in callsign's source has the guarantees.

#![warn(missing_docs, clippy::undocumented_unsafe_blocks)]

mod handle;
mod host;

use std::{marker::PhantomData, time::Duration};

use lunatic::ProcessName;

pub use handle::Handle;
use host::Ids;

/// Waits until no other process has the name, and takes it until the caller exits. Returns a
/// fencing token, which is greater than those of all earlier leaders.
///
/// If its node loses contact with callsign, the caller is killed before another process can lead.
/// The name has no type, so `lookup` does not find it: see [`lead_as`].
pub fn lead(name: &(impl ProcessName + ?Sized)) -> u64 {
    host::lead(name.process_name())
}

/// As [`lead`], but `lookup` and [`wait`] find the leader. It competes only with processes of the
/// same type. `this` is `mailbox.this()` or `self_ref()`.
///
/// # Panics
/// If `this` is not the caller.
pub fn lead_as<P: Handle>(this: P, name: &(impl ProcessName + ?Sized)) -> u64 {
    assert!(this.ids() == Ids::of_caller(), "the process of lead_as must be the caller");
    host::lead(&P::typed_name(name.process_name()))
}

/// As `lookup`, but waits until the name is registered. Returns `None` after the timeout.
pub fn wait<P: Handle>(name: &(impl ProcessName + ?Sized), timeout: Duration) -> Option<P> {
    let timeout_ms = timeout.as_millis().try_into().unwrap_or(u64::MAX);
    host::wait(&P::typed_name(name.process_name()), timeout_ms).map(P::from_ids)
}

/// Returns whether a process of any node is running. The method of lunatic-rs panics unless the
/// process is local.
pub fn is_alive(process: impl Handle) -> bool {
    host::exists(process.ids())
}

/// A set of processes of one type, on any nodes. Groups with one name but different types are
/// separate.
pub struct Group<P> {
    name: String,
    member_type: PhantomData<P>,
}

impl<P: Handle> Group<P> {
    /// Refers to a group, without a request. The group `a` includes the members of `a/b`.
    pub fn new(name: &(impl ProcessName + ?Sized)) -> Self {
        Self { name: P::typed_name(name.process_name()), member_type: PhantomData }
    }

    /// Adds a process, unless it is a member. A process of the caller's node is removed when it
    /// exits, and every process when its node dies.
    pub fn join(&self, process: P) {
        host::join(&self.name, process.ids());
    }

    /// Removes a process, if it is a member.
    pub fn leave(&self, process: P) {
        host::leave(&self.name, process.ids());
    }

    /// Returns all members.
    pub fn members(&self) -> Vec<P> {
        host::members(&self.name).into_iter().map(P::from_ids).collect()
    }
}
