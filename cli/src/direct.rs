//! `raftery members` and `transfer` for endpoints. They query the members, and use the console's overview.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_client::{Authorized, describe, is_denial};
use raftery_console::{Cluster, Level, MemberRow, Overview};
use raftery_proto::etcdserverpb::MoveLeaderRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::Status;

use crate::args::{ClusterArgs, ClusterCommand, DirectArgs, KubeArgs};
use crate::cluster::findings::{answers_at, document, leader, members};
use crate::cluster::screen::Screen;
use crate::cluster::supervised::SupervisedCluster;
use crate::node::within;
use crate::progress::Progress;
use crate::subject::Subject;
use crate::{cluster, console, login, output, status};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Passes the command on to Kubernetes, unless it means endpoints.
pub(crate) async fn run(command: &ClusterCommand) -> Result<bool> {
    use ClusterCommand::{Members, Status, Transfer};
    let (name, direct) = match command {
        Status { view, direct, .. } | Members { view, direct } => (&view.target.cluster, direct),
        Transfer { target, direct } => (&target.cluster, direct),
        _ => return cluster::run(command).await.map(|()| true),
    };
    let subject = Subject {
        name: name.as_deref(),
        kube: command.kube(),
        is_for_all_namespaces: command.is_for_all_namespaces(),
        direct,
    };
    if let Status { view, options, .. } = command {
        return status::run(command, &subject, view.output, options).await;
    }
    let Some(node) = subject.endpoints().await? else {
        let result = cluster::run(command).await;
        return result.map(|()| true).map_err(|it| subject.advise(it));
    };
    let cluster = console::at_endpoints(&node, login::user(&direct.login)?, None)?;
    let overview = raftery_console::overview(Rc::clone(&cluster));
    let overview = Progress::waiting("Querying the members", overview).await?;
    if let Members { view, .. } = command {
        let mut screen = Screen::new(&KubeArgs::default());
        members(&overview, &mut screen);
        output::print(view.output, &document(&overview), |_| screen.text())?;
    } else if let Transfer { target, .. } = command {
        let moved = transfer(&*cluster, &overview, &target.member);
        output::say(&Progress::waiting("Transferring leadership", moved).await?)?;
    }
    Ok(true)
}

async fn transfer(cluster: &dyn Cluster, overview: &Overview, wanted: &str) -> Result<String> {
    let target = find_member(overview, wanted)?;
    let name = &target.name;
    let Some(leader) = leader(overview) else {
        bail!("cannot transfer leadership. {}", overview.writes.text);
    };
    if leader.id == target.id {
        return Ok(format!("{name} is already the leader."));
    }
    ensure!(
        target.role != "Learner",
        "{name} is a learner and cannot be the leader; wait until it is a voter"
    );
    // The leader would hold back writes while it waits for this member.
    ensure!(
        target.state.level != Level::Bad,
        "{name} cannot lead: {}; choose another member",
        target.state.title.to_lowercase()
    );
    let address = address_of(leader)?;
    let request = MoveLeaderRequest {
        target_id: target.id.0,
    };
    let call = async |channel| MaintenanceClient::new(channel).move_leader(request).await;
    let moved = call_as_root(cluster, address, call).await;
    moved.with_context(|| format!("cannot transfer leadership to {name}"))?;
    Ok(format!(
        "Leadership moved from {} at {address} to {name} (member {}).",
        leader.name, target.id
    ))
}

pub(crate) fn address_of(leader: &MemberRow) -> Result<&str> {
    let name = &leader.name;
    answers_at(leader).with_context(|| {
        format!("cannot reach the leader {name}; add its client URL to --endpoint")
    })
}

/// Returns the RaftCluster or the members that a command line names.
pub(crate) async fn find(target: &ClusterArgs, direct: &DirectArgs) -> Result<Rc<dyn Cluster>> {
    let subject = Subject::of(target, direct);
    if let Some(node) = subject.endpoints().await? {
        return console::at_endpoints(&node, login::user(&direct.login)?, None);
    }
    let (node, user) = (direct.node(), login::user_unless_inherited(&direct.login)?);
    let found = SupervisedCluster::find(subject.name, subject.kube, &node, user).await;
    Ok(Rc::new(found.map_err(|it| subject.advise(it))?))
}

/// Sends a request that needs the role root to one member.
pub(crate) async fn call_as_root<T>(
    cluster: &dyn Cluster,
    address: &str,
    call: impl AsyncFn(Authorized) -> Result<T, Status>,
) -> Result<T> {
    let answer = within(REQUEST_TIMEOUT, async {
        let mut connection = cluster.connect(address).await?;
        Ok(connection.call_as(cluster.user(), call).await)
    });
    answer.await?.map_err(|status| {
        let advice = match is_denial(&status) {
            true => "log in with --user as a user with the role root",
            false => "check the status, and try again",
        };
        anyhow!("{}; {advice}", describe(&status))
    })
}

fn find_member<'a>(overview: &'a Overview, wanted: &str) -> Result<&'a MemberRow> {
    let (all, id) = (&overview.members, u64::from_str_radix(wanted, 16));
    let found = Vec::from_iter(
        all.iter()
            .filter(|it| it.name == wanted || id == Ok(it.id.0)),
    );
    let known = Vec::from_iter(all.iter().map(|it| format!("{} ({})", it.name, it.id))).join(", ");
    match found[..] {
        [only] => Ok(only),
        [] => bail!("no member has the name or ID {wanted:?}; the members are {known}"),
        _ => bail!("{wanted:?} is ambiguous; name the ID of one of {known}"),
    }
}
