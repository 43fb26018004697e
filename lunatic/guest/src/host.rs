//! Calls the host functions. The host keeps no pointer after a call.

/// Groups up to this size are read with one call.
const MEMBERS_EXPECTED: usize = 256;

/// A process, in the layout that `members` writes.
#[derive(Clone, Copy, Default, PartialEq)]
#[repr(C)]
pub struct Ids {
    pub(crate) node: u64,
    pub(crate) process: u64,
}

impl Ids {
    pub(crate) fn of_caller() -> Self {
        Self { node: lunatic::host::node_id(), process: lunatic::host::process_id() }
    }
}

mod registry {
    use super::Ids;

    #[link(wasm_import_module = "lunatic::registry")]
    unsafe extern "C" {
        pub fn lead(name: *const u8, len: usize) -> u64;
        pub fn wait(name: *const u8, len: usize, node: &mut u64, id: &mut u64, ms: u64) -> u32;
        pub fn join(group: *const u8, len: usize, node: u64, process: u64);
        pub fn leave(group: *const u8, len: usize, node: u64, process: u64);
        pub fn members(group: *const u8, len: usize, members: *mut Ids, max: usize) -> usize;
    }
}

pub fn lead(name: &str) -> u64 {
    // SAFETY: the host only reads the string.
    unsafe { registry::lead(name.as_ptr(), name.len()) }
}

pub fn wait(name: &str, timeout_ms: u64) -> Option<Ids> {
    let mut ids = Ids::default();
    // SAFETY: the host reads the string, and writes the two ids.
    let status = unsafe {
        registry::wait(name.as_ptr(), name.len(), &mut ids.node, &mut ids.process, timeout_ms)
    };
    (status == 0).then_some(ids)
}

/// The id of a process contains that of its node.
pub fn exists(ids: Ids) -> bool {
    // SAFETY: the host does not access the guest's memory.
    unsafe { lunatic::host::api::process::exists(ids.process) != 0 }
}

pub fn join(group: &str, member: Ids) {
    // SAFETY: the host only reads the string.
    unsafe { registry::join(group.as_ptr(), group.len(), member.node, member.process) }
}

pub fn leave(group: &str, member: Ids) {
    // SAFETY: the host only reads the string.
    unsafe { registry::leave(group.as_ptr(), group.len(), member.node, member.process) }
}

pub fn members(group: &str) -> Vec<Ids> {
    let mut members = vec![Ids::default(); MEMBERS_EXPECTED];
    loop {
        // SAFETY: the host reads the string, and writes at most `members.len()` elements.
        let count = unsafe {
            registry::members(group.as_ptr(), group.len(), members.as_mut_ptr(), members.len())
        };
        if count <= members.len() {
            members.truncate(count);
            return members;
        }
        // The group may grow before the next call.
        members.resize(2 * count, Ids::default());
    }
}
