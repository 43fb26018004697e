//! A new process that runs only after it has its name.

use std::{
    sync::{atomic::Ordering, Arc, Mutex},
    time::Duration,
};

use anyhow::{bail, ensure, Context, Result};
use lunatic_process::{env::Environment, wasm::spawn_wasm, Process, Signal};
use lunatic_process_api::ProcessConfigCtx;
use lunatic_wasi_api::LunaticWasiCtx;
use tokio::{
    sync::{mpsc::UnboundedReceiver, OwnedMutexGuard},
    task,
    time::sleep,
};
use wasmtime::Val;

use super::{
    families::{Birth, Family},
    functions::State,
    node::Node,
    processes::handle,
};

/// How long messages of others wait for the first one of the parent.
const FIRST_MESSAGE: Duration = Duration::from_secs(1);

/// The arguments that describe the new process.
pub(crate) struct Wanted {
    pub link: i64,
    pub config: i64,
    pub module: i64,
    pub function: String,
    pub params: Vec<u8>,
}

/// It can be sent messages, but has not begun. Dropping it ends it without notice to its parent.
pub(crate) struct Child {
    pub process: Arc<dyn Process>,
    pub parent: Arc<dyn Process>,
    environment: Arc<dyn Environment>,
    birth: Arc<Birth>,
    gate: Option<Arc<Gate>>,
    /// A process begins with taking this lock.
    signals: Option<OwnedMutexGuard<UnboundedReceiver<Signal>>>,
}

/// A process of lunatic-rs takes its first message for its arguments. Its parent sends them after
/// the name is registered, when other nodes may be sending already. So those have to wait.
struct Gate {
    process: Arc<dyn Process>,
    parent: Option<task::Id>,
    /// `None`: it is open.
    waiting: Mutex<Option<Vec<Signal>>>,
}

impl Child {
    /// The outer error is a trap, the inner one is given to the guest.
    pub async fn new<T: State<E>, E: Environment>(
        parent: &T,
        wanted: &Wanted,
    ) -> Result<Result<Self>> {
        ensure!(parent.config().can_spawn_processes(), "the process may not spawn others");
        ensure!(parent.is_initialized(), "a module cannot spawn processes while it is initialized");
        let environment = parent.environment();
        environment.can_spawn_next_process().await.context("too many processes")?;
        let (state, params) = (new_state(parent, wanted)?, parse_params(&wanted.params)?);
        let signals = Some(state.signal_mailbox().1.clone().lock_owned().await);
        let (runtime, module) = (parent.runtime().clone(), state.module().clone());
        let parent = handle(parent);
        let is_linked = wanted.link != 0;
        let birth = Arc::new(Birth { child: Some(state.id()), is_linked, ..Birth::default() });
        let mut link = is_linked.then(|| parent.clone());
        if Node::get().is_some() {
            let family = Family::of(environment.clone(), parent.id());
            family.note_birth(birth.clone());
            link = link.map(|parent| family.link(parent, state.id()));
        }
        let link = link.map(|parent| (Some(wanted.link), parent));
        let function = &wanted.function;
        let spawned =
            spawn_wasm(environment.clone(), runtime, &module, state, function, params, link).await;
        Ok(spawned.map(|(_, process)| Self {
            process,
            parent,
            environment,
            birth,
            gate: None,
            signals,
        }))
    }

    pub fn id(&self) -> u64 {
        self.process.id()
    }

    /// Makes the next message of the calling process the first one that the child gets.
    pub fn expect_arguments(&mut self) {
        // lunatic-rs spawns no other kind of process with a name.
        self.birth.is_abstract.store(true, Ordering::Relaxed);
        let (process, waiting) = (self.process.clone(), Mutex::new(Some(Vec::new())));
        let gate = Arc::new(Gate { process, parent: task::try_id(), waiting });
        self.environment.add_process(self.id(), gate.clone());
        self.gate = Some(gate);
    }

    /// Ends the child before it begins. Its parent sees a failure.
    pub fn fail(self) {
        self.process.send(Signal::Kill);
        self.run();
    }

    pub fn run(mut self) {
        self.signals = None;
        if let Some(gate) = self.gate.take() {
            tokio::spawn(async move {
                sleep(FIRST_MESSAGE).await;
                gate.open(&mut gate.waiting.lock().unwrap());
            });
        }
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if self.signals.is_some() {
            self.parent.send(Signal::UnLink { process_id: self.id() });
            self.process.send(Signal::UnLink { process_id: self.parent.id() });
            self.process.send(Signal::Kill);
        }
    }
}

impl Gate {
    fn open(&self, waiting: &mut Option<Vec<Signal>>) {
        waiting.take().into_iter().flatten().for_each(|signal| self.process.send(signal));
    }
}

impl Process for Gate {
    fn id(&self) -> u64 {
        self.process.id()
    }

    fn send(&self, signal: Signal) {
        let mut waiting = self.waiting.lock().unwrap();
        match (waiting.as_mut(), &signal) {
            (Some(others), Signal::Message(_)) if task::try_id() != self.parent => {
                others.push(signal);
            }
            (Some(_), Signal::Message(_)) => {
                self.process.send(signal);
                self.open(&mut waiting);
            }
            _ => self.process.send(signal),
        }
    }
}

fn new_state<T: State<E>, E: Environment>(parent: &T, wanted: &Wanted) -> Result<T> {
    let config = match wanted.config {
        -1 => parent.config().clone(),
        id => Arc::new(parent.config_resources().get(id as u64).context("no such config")?.clone()),
    };
    let module = match wanted.module {
        -1 => parent.module().clone(),
        id => parent.module_resources().get(id as u64).context("no such module")?.clone(),
    };
    let mut state = parent.new_state(module, config)?;
    inherit_output(parent, &mut state);
    Ok(state)
}

/// Where the output of the parent is captured, so is that of the child.
fn inherit_output<T: LunaticWasiCtx>(parent: &T, child: &mut T) {
    let stdout = parent.get_stdout().map(|stdout| (stdout, stdout.next()));
    if let Some((_, next)) = &stdout {
        child.set_stdout(next.clone());
    }
    if let Some(stderr) = parent.get_stderr() {
        child.set_stderr(match stdout {
            Some((stdout, next)) if stdout == stderr => next,
            _ => stderr.next(),
        });
    }
}

/// Each parameter has 17 bytes: its WebAssembly type, then its value.
fn parse_params(bytes: &[u8]) -> Result<Vec<Val>> {
    let (params, rest) = bytes.as_chunks::<17>();
    ensure!(rest.is_empty(), "the parameters are not in pieces of 17 bytes");
    let parse = |&[kind, value @ ..]: &[u8; 17]| {
        let value = u128::from_le_bytes(value);
        Ok(match kind {
            0x7f => Val::I32(value as i32),
            0x7e => Val::I64(value as i64),
            0x7b => Val::V128(value),
            other => bail!("a parameter has the unknown type {other:#x}"),
        })
    };
    params.iter().map(parse).collect()
}
