//! The crate's client for tests/conformance, which describes the commands and their output.
//!
//! A node waits for an outage to end, and traps on everything else. So every error, and the end of
//! the time limit, is printed as `failed`. The revision is not known to guests, and is printed as 0.

mod locks;

use std::{env, io::stdin, time::Duration};

use anyhow::{bail, Context, Result};
use log::{Level, LevelFilter, Log, Metadata, Record};
use lunatic_registry_api::callsign::{Callsign, Holder};
use tokio::{task::spawn_blocking, time::timeout};

const ENV: u64 = 1;

/// Prints what lunatic logs by default.
struct Warnings;

impl Log for Warnings {
    fn enabled(&self, metadata: &Metadata) -> bool {
        metadata.level() <= Level::Warn
    }

    fn log(&self, record: &Record) {
        eprintln!("{}", record.args());
    }

    fn flush(&self) {}
}

async fn call(callsign: &Callsign, words: &[&str]) -> Result<String> {
    Ok(match *words {
        ["put", name, node, process] => {
            let holder = Holder { node: node.parse()?, process: process.parse()? };
            callsign.put(ENV, name, holder).await?;
            format!("ok {node} {process} 0")
        }
        ["get", name] => match callsign.get(ENV, name).await? {
            Some(Holder { node, process }) => format!("ok {node} {process} 0"),
            None => "not_found".into(),
        },
        ["remove", name] => callsign.remove(ENV, name).await.map(|()| "ok".into())?,
        _ => bail!("the crate has no such operation"),
    })
}

async fn look_up_lines(callsign: &Callsign, limit: Duration) -> Result<()> {
    println!("ready");
    while let Some(line) = spawn_blocking(|| stdin().lines().next()).await? {
        let name = line?;
        match timeout(limit, callsign.get(ENV, &name)).await {
            Ok(Ok(Some(_))) => println!("found {name}"),
            Ok(Ok(None)) => println!("not_found {name}"),
            Ok(Err(error)) => println!("failed {name} {error}"),
            Err(error) => println!("failed {name} {error}"),
        }
    }
    Ok(())
}

async fn write_lines(callsign: &Callsign) -> Result<()> {
    println!("ready");
    while let Some(line) = spawn_blocking(|| stdin().lines().next()).await? {
        let line = line?;
        let (words, limit_ms) = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["put", name, process, limit_ms] => (vec!["put", name, "1", process], limit_ms),
            ["remove", name, limit_ms] => (vec!["remove", name], limit_ms),
            _ => bail!("the crate has no such write"),
        };
        match timeout(Duration::from_millis(limit_ms.parse()?), call(callsign, &words)).await {
            Ok(Ok(_)) => println!("ok"),
            _ => println!("failed"),
        }
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    log::set_logger(&Warnings).ok().context("a logger is set already")?;
    log::set_max_level(LevelFilter::Warn);
    let endpoints = env::var("CALLSIGN_ENDPOINTS")?;
    let api = format!("{}/api/", endpoints.split(',').next().context("no endpoint")?);
    let callsign = Callsign::new(&api, "token", "node").context("no URL")?.patient();
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if let ["locks", ttl_ms, ..] = words[..] {
        return locks::run(callsign, &api, ttl_ms.parse()?).await;
    }
    if words == ["writes"] {
        return write_lines(&callsign).await;
    }
    let limit = Duration::from_millis(env::var("DRIVER_TIMEOUT_MS")?.parse()?);
    if words == ["lookups"] {
        return look_up_lines(&callsign, limit).await;
    }
    match timeout(limit, call(&callsign, &words)).await {
        Ok(Ok(line)) => println!("{line}"),
        _ => println!("failed"),
    }
    Ok(())
}
