//! Lists of names: the members of a group, which are the names that begin with `GROUP/`, and the
//! names of one node or process.

use anyhow::{Context, Result};
use reqwest::Method;

use crate::callsign::{holder, Callsign, Holder, Request};

/// Of a page.
const ENTRIES_MAX: u64 = 1000;

/// The name of a member, which no other process has.
pub fn member_name(group: &str, member: Holder) -> String {
    format!("{group}/{}/{}", member.node, member.process)
}

impl Callsign {
    /// In the order of their names. A group without members is empty.
    pub async fn members(&self, env: u64, group: &str) -> Result<Vec<Holder>> {
        let mut members = Vec::new();
        self.list(env, ("prefix", format!("{group}/")), |_, member| members.push(member)).await?;
        Ok(members)
    }

    /// Removes all names of a process that has ended. Nothing else may register it meanwhile. After
    /// an error some names may be left.
    pub async fn remove_process(&self, env: u64, process: Holder) -> Result<()> {
        for (name, holder) in self.names_of(env, process.node).await? {
            if holder == process {
                self.remove_from(env, &name, process, self.patience).await?;
            }
        }
        Ok(())
    }

    /// The names of all processes of a node.
    pub(crate) async fn names_of(&self, env: u64, node: u64) -> Result<Vec<(String, Holder)>> {
        let mut names = Vec::new();
        let only = ("node_id", node.to_string());
        self.list(env, only, |name, holder| names.push((name.to_owned(), holder))).await?;
        Ok(names)
    }

    async fn list(
        &self,
        env: u64,
        only: (&'static str, String),
        mut visit: impl FnMut(&str, Holder),
    ) -> Result<()> {
        let mut query = vec![("env_id", env.to_string()), ("limit", ENTRIES_MAX.to_string()), only];
        let pages_from = query.len();
        loop {
            let request = Request::new(Method::GET, "registry", query.clone());
            let page = self.ask_for_guest(&request).await?.success()?.body;
            for entry in page["entries"].as_array().context("the answer has no entries")? {
                visit(entry["name"].as_str().context("an entry has no name")?, holder(entry)?);
            }
            let Some(next) = page["next"].as_str() else { return Ok(()) };
            query.truncate(pages_from);
            query.push(("cursor", next.to_owned()));
        }
    }
}
