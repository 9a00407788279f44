//! `raftery members` and `transfer` for endpoints. They query the members, and use the console's overview.

use std::io::{self, Write};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_client::{User, describe, is_denial};
use raftery_console::{Cluster, Level, MemberRow, Overview};
use raftery_proto::etcdserverpb::MoveLeaderRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::args::{ClusterCommand, KubeArgs, NodeArgs, Output};
use crate::cluster::findings::{answers_at, document, leader, members};
use crate::cluster::screen::Screen;
use crate::node::within;
use crate::output::{self, printable};
use crate::progress::Progress;
use crate::subject::Subject;
use crate::{cluster, console, login, status};

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

/// Passes the command on to Kubernetes, unless it means endpoints.
pub(crate) async fn run(command: &ClusterCommand, program: &'static str) -> Result<bool> {
    use ClusterCommand::{Members, Plan, Replace, Restart, RotateCa, Status, Transfer};
    let (name, direct, task) = match command {
        Status {
            view,
            options,
            direct,
        } => return status::run(command, view, direct, options, program).await,
        Members { view, direct } => (&view.target.cluster, direct, Task::ListMembers(view.output)),
        Transfer { target, direct } => (&None, direct, Task::Transfer(&target.member)),
        Plan(_) | Replace { .. } | Restart(_) | RotateCa { .. } => {
            return cluster::run(command, program).await.map(|()| true);
        }
    };
    let subject = Subject {
        name: name.as_deref(),
        kube: command.kube(),
        is_for_all_namespaces: command.is_for_all_namespaces(),
        direct,
    };
    match subject.endpoints(program).await? {
        Some(node) => {
            task.run(&node, login::user(&direct.login)?, program)
                .await?;
        }
        None => (cluster::run(command, program).await).map_err(|it| subject.advise(it, program))?,
    }
    Ok(true)
}

enum Task<'a> {
    ListMembers(Output),
    Transfer(&'a str),
}

impl Task<'_> {
    async fn run(self, node: &NodeArgs, user: Option<User>, program: &'static str) -> Result<()> {
        let cluster = console::at_endpoints(node, user, None)?;
        let text = Progress::during(async |progress| {
            progress.wait("Querying the members");
            let overview = raftery_console::overview(Rc::clone(&cluster)).await?;
            match self {
                Self::ListMembers(format) => output::format(format, &document(&overview), |_| {
                    let mut screen = Screen::new(program, &KubeArgs::default());
                    members(&overview, &mut screen);
                    screen.text()
                }),
                Self::Transfer(member) => {
                    progress.wait("Transferring leadership");
                    Ok(printable(&transfer(&*cluster, &overview, member).await?))
                }
            }
        });
        Ok(writeln!(io::stdout(), "{}", text.await?.trim_end())?)
    }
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
    let address = answers_at(leader).with_context(|| {
        format!(
            "cannot reach the leader {}; add its client URL to --endpoint",
            leader.name
        )
    })?;
    let request = MoveLeaderRequest {
        target_id: target.id.0,
    };
    let moved = within(TRANSFER_TIMEOUT, async {
        let call = async |channel| MaintenanceClient::new(channel).move_leader(request).await;
        let answer = cluster
            .connect(address)
            .await?
            .call_as(cluster.user(), call)
            .await;
        answer.map_err(|status| match is_denial(&status) {
            true => anyhow!(
                "{}; log in with --user as a user with the role root",
                describe(&status)
            ),
            false => anyhow!("{}; check the status, and try again", describe(&status)),
        })
    });
    moved
        .await
        .with_context(|| format!("cannot transfer leadership to {name}"))?;
    Ok(format!(
        "Leadership moved from {} at {address} to {name} (member {}).",
        leader.name, target.id
    ))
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
