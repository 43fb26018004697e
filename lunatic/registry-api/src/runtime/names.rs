//! The names that a process sees: those of all nodes, or local ones.

use std::time::Duration;

use anyhow::Result;
use lunatic_process::env::Environment;

use super::{
    functions::State,
    local::Local,
    node::{control, Node},
    shared::Shared,
};
use crate::callsign::Holder;

pub(crate) enum Names {
    Shared(Shared),
    Local(Local),
}

impl Names {
    /// Those to which this name, or this group, belongs.
    pub fn of<T: State<E>, E: Environment>(state: &T, name: &str) -> Self {
        match Node::of(state) {
            Some(node) if node.scope.is_shared(name) => Self::Shared(shared(node, state)),
            node => Self::Local(local(node, state)),
        }
    }

    pub async fn put(self, name: &str, holder: Holder) -> Result<()> {
        match self {
            Self::Shared(names) => names.put(name, holder).await?,
            Self::Local(names) => names.lock().await.put(name, holder),
        }
        Ok(())
    }

    /// `None`: the name was not registered within this time.
    pub async fn wait<T: State<E>, E: Environment>(
        state: &T,
        name: &str,
        time: Duration,
    ) -> Result<Option<Holder>> {
        match Self::of(state, name) {
            Self::Shared(names) => names.wait(name, time).await,
            Self::Local(names) => Ok(names.wait(name, time, state.id()).await),
        }
    }

    /// With the address of the holder's node, which is empty if that is not known.
    pub async fn locate(self, name: &str) -> Result<Option<(Holder, String)>> {
        match self {
            Self::Shared(names) => {
                let (env, name) = names.key(name);
                names.node.callsign.locate(env, &name).await
            }
            Self::Local(names) => Ok(names.get(name).await.map(|holder| {
                let node = control().and_then(|control| control.node_info(holder.node));
                (holder, node.map(|node| node.address.to_string()).unwrap_or_default())
            })),
        }
    }

    pub async fn remove(self, name: &str) -> Result<()> {
        match self {
            Self::Shared(names) => names.remove(name).await?,
            Self::Local(names) => names.lock().await.remove(name),
        }
        Ok(())
    }

    pub async fn members(self, group: &str) -> Result<Vec<Holder>> {
        match self {
            Self::Shared(names) => {
                let (env, group) = names.key(group);
                names.node.callsign.members(env, &group).await
            }
            Self::Local(names) => Ok(names.members(group).await),
        }
    }

    /// Removes its local and its shared names.
    pub async fn remove_process<T: State<E>, E: Environment>(
        state: &T,
        process: Holder,
    ) -> Result<()> {
        let node = Node::of(state);
        local(node, state).remove_process(process).await;
        match node {
            Some(node) => shared(node, state).remove_process(process).await,
            None => Ok(()),
        }
    }
}

fn shared<T: State<E>, E: Environment>(node: &'static Node, state: &T) -> Shared {
    Shared { node, environment: state.environment(), caller: state.id() }
}

fn local<T: State<E>, E: Environment>(node: Option<&Node>, state: &T) -> Local {
    match node {
        Some(node) => node.local_names(state.environment()),
        None => Local::of_tree(state.registry().clone()),
    }
}
