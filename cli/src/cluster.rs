//! The commands for RaftClusters. Each one reads the status, and writes at most one annotation.

mod api;
pub(crate) mod env;
mod namespace;
mod report;
mod request;
mod resource;
mod screen;

use std::io::{self, Write};

use anyhow::{Result, bail};
use jiff::Timestamp;

use self::api::ClusterApi;
use self::namespace::Namespace;
use self::request::Request;
use self::screen::Screen;
use crate::args::ClusterCommand;

/// How often a request is tried if the RaftCluster changes between reading and writing it.
const ATTEMPTS_MAX: usize = 5;

pub(crate) async fn run(command: &ClusterCommand, program: &'static str) -> Result<()> {
    let api = ClusterApi::connect(command.kube()).await?;
    for _ in 0..ATTEMPTS_MAX {
        let namespace = api.list().await?;
        let mut screen = Screen::new(program, command.kube());
        if let Some(request) = evaluate(command, &namespace, Timestamp::now(), &mut screen)?
            && !api.annotate(&request).await?
        {
            continue;
        }
        return Ok(io::stdout().write_all(screen.text().as_bytes())?);
    }
    bail!("the RaftCluster keeps changing, so nothing was requested; run the command again")
}

/// Fills the screen. Returns the request that must be stored before the screen is shown.
fn evaluate<'a>(
    command: &ClusterCommand,
    namespace: &'a Namespace,
    now: Timestamp,
    screen: &mut Screen,
) -> Result<Option<Request<'a>>> {
    let find = |name: &Option<String>| namespace.cluster(name.as_deref());
    match command {
        ClusterCommand::Status(args) => report::status(find(&args.cluster)?, screen),
        ClusterCommand::Plan(args) => report::plan(find(&args.cluster)?, screen),
        ClusterCommand::Members(args) => report::members(find(&args.cluster)?, screen),
        ClusterCommand::Replace { target, force } => {
            let (cluster, member) = namespace.member(&target.member)?;
            return request::replace(cluster, member, *force, screen).map(Some);
        }
        ClusterCommand::Restart(args) => {
            return Ok(Some(request::restart(find(&args.cluster)?, now, screen)));
        }
        ClusterCommand::RotateCa(args) => {
            return Ok(Some(request::rotate_ca(find(&args.cluster)?, now, screen)));
        }
        ClusterCommand::Transfer(target) => {
            let (cluster, member) = namespace.member(&target.member)?;
            return request::transfer(cluster, member, now, screen).map(Some);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod cluster_test;
