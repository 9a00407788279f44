//! The commands for RaftClusters. Each one reads the status, compares it with the pods and the
//! operator's Lease, and writes an annotation or a version. Imports and snapshots also find their pods here.

mod advice;
mod api;
mod backup;
pub(crate) mod backup_pod;
mod credentials;
mod diagnosis;
pub(crate) mod document;
pub(crate) mod env;
mod evidence;
pub(crate) mod findings;
pub(crate) mod fleet;
mod forward;
mod freshness;
mod kubeconfig;
mod look;
mod namespace;
mod origin;
pub(crate) mod pods;
mod proxy;
pub(crate) mod records;
pub(crate) mod recover;
mod recovery;
mod request;
mod resource;
pub(crate) mod restore;
pub(crate) mod screen;
mod status;
mod status_all;
pub(crate) mod supervised;
mod user;

use std::io::{self, Write};

use anyhow::{Result, bail};
use jiff::Timestamp;
use raftery_client::User;
use serde_json::{Value, json};

use self::api::ClusterApi;
use self::document::document;
use self::evidence::Evidence;
use self::fleet::{Change, Stamp};
use self::freshness::Freshness;
use self::look::look;
use self::namespace::Namespace;
use self::request::Request;
use self::resource::RaftCluster;
use self::screen::Screen;
use crate::args::{ClusterCommand, DirectArgs, Failure, Output, ViewArgs};
use crate::output;
use crate::progress::Progress;

/// How often a request is tried if the RaftCluster changes between reading and writing it.
const ATTEMPTS_MAX: usize = 5;

/// Shows one RaftCluster.
type View = fn(&RaftCluster, &Freshness<'_>, &mut Screen);

/// The status at one moment.
pub(crate) struct Shown {
    pub(crate) text: String,
    pub(crate) failure: Option<Failure>,
}

pub(crate) async fn run(command: &ClusterCommand) -> Result<()> {
    if let ClusterCommand::Restart(args) | ClusterCommand::RotateCa { args, .. } = command
        && args.fleet.has_selection()
    {
        let stamp = Stamp::new(args.since, Timestamp::now());
        let change = match *command {
            ClusterCommand::RotateCa { to_the_end, .. } => Change::RotateCa { stamp, to_the_end },
            _ => Change::Restart(stamp),
        };
        return fleet::run(change, &args.fleet).await;
    }
    let api = ClusterApi::connect(command.kube(), command.is_for_all_namespaces())?;
    for _ in 0..ATTEMPTS_MAX {
        let (namespace, evidence) = look(&api, |all| subjects(command, all)).await?;
        let mut screen = Screen::new(command.kube());
        if let Some((key, value)) = evaluate(command, &namespace, &evidence, &mut screen)? {
            let cluster = subjects(command, &namespace)?[0];
            if let ClusterCommand::Replace {
                target, yes: false, ..
            } = command
            {
                request::confirm_replacement(cluster, namespace.member(target)?.1).await?;
            }
            if !api.patch_annotation(cluster, key, Some(&value)).await? {
                continue;
            }
        }
        return Ok(io::stdout().write_all(screen.text().as_bytes())?);
    }
    bail!("the RaftCluster keeps changing, so nothing was requested; run the command again")
}

/// Returns the output of `status`. For a single RaftCluster, it also queries the members.
pub(crate) async fn status(
    command: &ClusterCommand,
    direct: &DirectArgs,
    user: Option<User>,
) -> Result<Shown> {
    let (kube, is_for_all) = (command.kube(), command.is_for_all_namespaces());
    let api = ClusterApi::connect(kube, is_for_all)?;
    let (namespace, mut evidence) = look(&api, |all| subjects(command, all)).await?;
    let clusters = subjects(command, &namespace)?;
    if let ([only], false) = (&clusters[..], is_for_all) {
        let diagnosis = diagnosis::diagnose(only, kube, direct, user);
        evidence.diagnosis = Progress::waiting("Querying the members", diagnosis).await;
    }
    let mut screen = Screen::new(kube);
    evaluate(command, &namespace, &evidence, &mut screen)?;
    let failure = |it: &&RaftCluster| diagnosis::failure(it, &Freshness::new(it, &evidence));
    Ok(Shown {
        text: screen.text(),
        failure: clusters.iter().filter_map(failure).max(),
    })
}

fn subjects<'a>(
    command: &ClusterCommand,
    namespace: &'a Namespace,
) -> Result<Vec<&'a RaftCluster>> {
    use ClusterCommand::{Members, Plan, Replace, Restart, RotateCa, Status, Transfer};
    if command.is_for_all_namespaces() {
        return Ok(namespace.clusters.iter().collect());
    }
    let only = match command {
        Status { view: args, .. } | Plan(args) | Members { view: args, .. } => {
            namespace.cluster(args.target.cluster.as_deref())?
        }
        Restart(args) | RotateCa { args, .. } => {
            namespace.cluster(args.fleet.target.cluster.as_deref())?
        }
        Replace { target, .. } | Transfer { target, .. } => namespace.member(target)?.0,
    };
    Ok(vec![only])
}

/// Fills the screen. Returns the request that must be stored in the only subject before the screen is shown.
fn evaluate(
    command: &ClusterCommand,
    namespace: &Namespace,
    evidence: &Evidence,
    screen: &mut Screen,
) -> Result<Option<Request>> {
    let subjects = subjects(command, namespace)?.into_iter();
    let judged = Vec::from_iter(subjects.map(|c| (c, Freshness::new(c, evidence))));
    let request = match command {
        ClusterCommand::Status { view: args, .. }
            if args.all_namespaces && !judged.is_empty() && args.output == Output::Table =>
        {
            status_all::show(&judged, screen);
            return Ok(None);
        }
        ClusterCommand::Status { view: args, .. } => {
            return show(args, &judged, status::status, screen);
        }
        ClusterCommand::Plan(args) => return show(args, &judged, status::plan, screen),
        ClusterCommand::Members { view: args, .. } => {
            return show(args, &judged, status::members, screen);
        }
        ClusterCommand::Replace { target, force, .. } => {
            let (cluster, member) = namespace.member(target)?;
            request::replace(cluster, member, *force, evidence, screen)?
        }
        ClusterCommand::Restart(_) => request::restart(judged[0].0, evidence, screen),
        ClusterCommand::RotateCa { .. } => request::rotate_ca(judged[0].0, evidence, screen),
        ClusterCommand::Transfer { target, .. } => {
            let (cluster, member) = namespace.member(target)?;
            request::transfer(cluster, member, evidence, screen)?
        }
    };
    Ok(Some(request))
}

/// Shows each cluster in the chosen format. That makes no request.
fn show(
    args: &ViewArgs,
    clusters: &[(&RaftCluster, Freshness<'_>)],
    view: View,
    screen: &mut Screen,
) -> Result<Option<Request>> {
    if args.output != Output::Table {
        let documents = clusters.iter().map(|(c, fresh)| document(c, fresh, screen));
        let mut documents: Vec<Value> = documents.collect();
        let value = match args.all_namespaces {
            true => json!({ "items": documents }),
            false => documents.pop().unwrap_or_default(),
        };
        screen.line(&output::format(args.output, &value, Value::to_string)?);
        return Ok(None);
    }
    if clusters.is_empty() {
        screen.paragraph("", "No namespace has a RaftCluster.");
    }
    for (cluster, freshness) in clusters {
        if args.all_namespaces {
            screen.section();
            screen.paragraph("", &format!("{cluster}:"));
        }
        view(cluster, freshness, screen);
    }
    Ok(None)
}

#[cfg(test)]
mod cluster_test;
#[cfg(test)]
mod recovery_test;
#[cfg(test)]
mod status_test;
