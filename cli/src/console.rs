//! `raftery console`, and the way to the cluster that its options name.

use std::rc::Rc;

use anyhow::{Result, ensure};
use raftery_client::{Endpoint, User};
use raftery_console::{Cluster, Console, EndpointCluster, Invocation, Mongodb};
use raftery_export::MongodbTls;

use crate::args::{ConsoleArgs, NodeArgs, SubjectArgs};
use crate::cluster::supervised::SupervisedCluster;
use crate::progress::Progress;
use crate::{login, signals, target};

pub(crate) async fn run(args: ConsoleArgs, program: &'static str) -> Result<()> {
    let cluster = find(&args.subject, args.backup_status.as_deref(), program).await?;
    let tls = MongodbTls {
        is_required: false,
        ca_file: args.mongodb_ca_file,
        cert_key_file: args.mongodb_cert_key_file,
    };
    let mongodb = args
        .mongodb_uri_file
        .map(|uri_file| Mongodb { uri_file, tls });
    let started = Progress::during(async |progress| {
        progress.wait("Reaching the members, and reading their ledger");
        Console::start(cluster, args.port, mongodb).await
    })
    .await;
    let (console, stop) = (started?, signals::next()?);
    eprintln!(
        "Open this address in a browser on this machine. Anyone who has it can read what you can. Ctrl-C ends the console."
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
    program: &'static str,
) -> Result<Rc<dyn Cluster>> {
    let SubjectArgs {
        name,
        kube,
        node,
        login,
    } = args;
    let (name, ref node) = target::take_address(name.as_deref(), node)?;
    let names_kubernetes = target::names_raft_cluster(name, kube, node)?;
    let names_endpoint = node.without_variables().endpoint.is_some();
    let user = login::user(login)?;
    if names_kubernetes || (program != "raftery" && !names_endpoint) {
        ensure!(
            backup_status.is_none(),
            "--backup-status needs --endpoint; a RaftCluster names its own backup"
        );
        return Ok(Rc::new(
            SupervisedCluster::find(name, kube, node, user, program).await?,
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
    let cluster = EndpointCluster::new(urls.join(", "), urls, node.files(), user, backup_status)?;
    Ok(Rc::new(cluster.with_invocation(invocation)))
}
