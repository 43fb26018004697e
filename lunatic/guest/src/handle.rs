//! Converts between the typed references of lunatic-rs and the ids and names of the host.

use std::any::type_name;

use lunatic::{ap::ProcessRef, AbstractProcess, Process};

use crate::host::Ids;

/// A [`Process`] or a [`ProcessRef`].
pub trait Handle: Sealed {}

impl<M, S> Handle for Process<M, S> {}
impl<T: AbstractProcess> Handle for ProcessRef<T> {}

pub trait Sealed: Copy {
    /// The name in the registry, which `register` and `lookup` use for this type.
    fn typed_name(name: &str) -> String;

    /// The ids must have been found under a name from `typed_name`.
    fn from_ids(ids: Ids) -> Self;

    fn ids(self) -> Ids;
}

impl<M, S> Sealed for Process<M, S> {
    fn typed_name(name: &str) -> String {
        [type_name::<M>(), type_name::<S>(), "Process", name].join("/")
    }

    fn from_ids(ids: Ids) -> Self {
        // SAFETY: the name under which the process was found contains its types.
        unsafe { Self::new(ids.node, ids.process) }
    }

    fn ids(self) -> Ids {
        Ids { node: self.node_id(), process: self.id() }
    }
}

impl<T: AbstractProcess> Sealed for ProcessRef<T> {
    fn typed_name(name: &str) -> String {
        [type_name::<T>(), type_name::<T::Serializer>(), "ProcessRef", name].join("/")
    }

    /// `ProcessRef` has no public constructor, but is encoded in the same way as a `Process`.
    fn from_ids(ids: Ids) -> Self {
        let process = Process::<()>::from_ids(ids);
        let bytes = bincode::serialize(&process).expect("a Process can be encoded");
        bincode::deserialize(&bytes).expect("a ProcessRef is encoded as a Process")
    }

    fn ids(self) -> Ids {
        Ids { node: self.node_id(), process: self.id() }
    }
}
