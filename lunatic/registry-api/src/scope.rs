//! Which names a node shares, and with whom: "Settings" in docs/lunatic.md.

use std::fmt;

use anyhow::{ensure, Result};

/// The names that lunatic-log, submillisecond and submillisecond-live-view register for themselves.
const LIBRARIES: &str =
    "lunatic-log@*,submillisecond@*,submillisecond-state-*,e6cdcfeb-8552-4de2-8e8b-484724380248-*";
const APP_BYTES_MAX: usize = 64;

pub struct Scope {
    app: String,
    share: Vec<Pattern>,
    local: Vec<Pattern>,
    libraries: Vec<Pattern>,
    standby: Vec<Pattern>,
}

/// `*` stands for any text.
struct Pattern(String);

impl Scope {
    /// From the values of `CALLSIGN_APP`, `CALLSIGN_SHARE` and `CALLSIGN_LOCAL`. Empty: not set.
    pub fn new(app: &str, share: &str, local: &str) -> Result<Self> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._+-".contains(c);
        ensure!(
            app.len() <= APP_BYTES_MAX && app.chars().all(is_allowed),
            "CALLSIGN_APP is {app:?}, but must be up to {APP_BYTES_MAX} letters, digits and ._+-"
        );
        Ok(Self {
            app: app.into(),
            share: patterns(share),
            local: patterns(local),
            libraries: patterns(LIBRARIES),
            standby: Vec::new(),
        })
    }

    /// With the value of `CALLSIGN_STANDBY`.
    pub fn with_standbys(self, standby: &str) -> Self {
        Self { standby: patterns(standby), ..self }
    }

    pub fn has_standbys(&self) -> bool {
        !self.standby.is_empty()
    }

    pub fn is_standby(&self, name: &str) -> bool {
        best_match(&self.standby, name).is_some()
    }

    /// Whether `CALLSIGN_STANDBY` has this name without a `*`. Other names may come and go.
    pub fn is_service(&self, name: &str) -> bool {
        let literals = self.standby.iter().filter(|pattern| !pattern.0.contains('*'));
        best_match(literals, name).is_some()
    }

    /// Of the patterns that match, the one with the most characters besides `*` decides. If two
    /// have as many, `CALLSIGN_LOCAL` wins over `CALLSIGN_SHARE`, and that over the libraries.
    pub fn is_shared(&self, name: &str) -> bool {
        let best = |patterns| best_match(patterns, name);
        let (local, library) = (best(&self.local), best(&self.libraries));
        if self.share.is_empty() {
            return local.is_none() && library.is_none();
        }
        let share = best(&self.share);
        share > local && share >= library
    }

    /// The name in callsign.
    pub fn qualify(&self, name: &str) -> String {
        match self.app.as_str() {
            "" => name.into(),
            app => format!("@{app}/{name}"),
        }
    }

    /// The inverse of `qualify`.
    pub fn unqualify<'a>(&self, name: &'a str) -> &'a str {
        name.strip_prefix(&self.qualify("")).unwrap_or(name)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let share = if self.share.is_empty() { "*".into() } else { list(self.share.iter()) };
        let local = list(self.local.iter().chain(&self.libraries));
        write!(f, "CALLSIGN_APP='{}' CALLSIGN_SHARE='{share}' CALLSIGN_LOCAL='{local}'", self.app)?;
        write!(f, " CALLSIGN_STANDBY='{}'", list(self.standby.iter()))
    }
}

impl Pattern {
    fn matches(&self, name: &str) -> bool {
        let Some((first, others)) = self.0.split_once('*') else { return self.0 == name };
        let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
        let rest = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
        middle.split('*').fold(rest, |rest, part| Some(rest?.split_once(part)?.1)).is_some()
    }

    fn weight(&self) -> usize {
        self.0.chars().filter(|&c| c != '*').count()
    }
}

/// The highest weight of the patterns that match.
fn best_match<'a>(patterns: impl IntoIterator<Item = &'a Pattern>, name: &str) -> Option<usize> {
    let name = as_written(name);
    let type_name = derived_from(name);
    let matches = |p: &&Pattern| p.matches(name) || type_name.is_some_and(|t| p.matches(t));
    patterns.into_iter().filter(matches).map(Pattern::weight).max()
}

fn patterns(text: &str) -> Vec<Pattern> {
    text.split(',').map(str::trim).filter(|p| !p.is_empty()).map(|p| Pattern(p.into())).collect()
}

fn list<'a>(patterns: impl Iterator<Item = &'a Pattern>) -> String {
    patterns.map(|pattern| pattern.0.as_str()).collect::<Vec<_>>().join(",")
}

/// Without what lunatic-rs puts before a name: `MESSAGE/SERIALIZER/ProcessRef/`.
pub fn as_written(name: &str) -> &str {
    let mut parts = name.splitn(4, '/').skip(2);
    match (parts.next(), parts.next()) {
        (Some("Process" | "ProcessRef"), Some(written)) => written,
        _ => name,
    }
}

/// `#[derive(ProcessName)]` makes `PACKAGE@VERSION::MODULE::TYPE` of a type.
fn derived_from(name: &str) -> Option<&str> {
    Some(name.split_once('@')?.1.rsplit_once("::")?.1)
}
