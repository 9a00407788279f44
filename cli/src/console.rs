//! `raftery console`, and the way to the cluster that its options name.

use std::rc::Rc;

use anyhow::{Result, ensure};
use raftery_client::{Endpoint, User};
use raftery_console::{Cluster, Console, EndpointCluster};
use raftery_diagnosis::Invocation;

use crate::args::{ConsoleArgs, NodeArgs, SubjectArgs, program};
use crate::cluster::supervised::SupervisedCluster;
use crate::progress::Progress;
use crate::{login, signals, target};

pub(crate) async fn run(args: ConsoleArgs) -> Result<()> {
    let cluster = find(&args.subject, args.backup_status.as_deref()).await?;
    let mongodb = args.mongodb.into_settings();
    let started = Console::start(cluster, args.port, mongodb);
    let activity = "Connecting to the members and reading their ledger";
    let console = Progress::waiting(activity, started).await?;
    let stop = signals::next()?;
    eprintln!(
        "Open this address in a browser on this host. Anyone who has the address can read the cluster with your \
         permissions. Press Ctrl-C to stop the console."
    );
    println!("{}", console.url());
    tokio::select! {
        never = console.run() => match never {},
        _ = stop => Ok(()),
    }
}

/// May ask for a password.
pub(crate) async fn find(
    args: &SubjectArgs,
    backup_status: Option<&str>,
) -> Result<Rc<dyn Cluster>> {
    let kube = &args.kube;
    let (name, ref node) = target::take_address(args.name.as_deref(), &args.node)?;
    let names_kubernetes = target::names_raft_cluster(name, kube, node)?;
    let names_endpoint = node.without_variables().endpoint.is_some();
    let user = login::user(&args.login)?;
    if names_kubernetes || (program() != "raftery" && !names_endpoint) {
        ensure!(
            backup_status.is_none(),
            "--backup-status needs --endpoint; the console finds the backup of a RaftCluster itself"
        );
        return Ok(Rc::new(
            SupervisedCluster::find(name, kube, node, user).await?,
        ));
    }
    at_endpoints(node, user, backup_status)
}

pub(crate) fn at_endpoints(
    node: &NodeArgs,
    user: Option<User>,
    backup_status: Option<&str>,
) -> Result<Rc<dyn Cluster>> {
    let urls = Vec::from_iter(target::endpoints(node)?.iter().map(Endpoint::name));
    let invocation = Invocation {
        raft_cluster: None,
        options: node.typed_files(),
        user: login::name_to_type(user.as_ref()),
    };
    let mut cluster =
        EndpointCluster::new(urls.join(", "), urls, node.files(), user, backup_status)?;
    cluster.invocation = invocation;
    Ok(Rc::new(cluster))
}
