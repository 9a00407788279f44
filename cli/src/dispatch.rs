//! Sends `status`, `member health` and `member transfer` to a RaftCluster or to endpoints.

use std::rc::Rc;

use anyhow::Result;

use crate::args::{ClusterCommand, KubeArgs};
use crate::cluster::findings::{document, members};
use crate::cluster::screen::Screen;
use crate::progress::Progress;
use crate::subject::Subject;
use crate::{cluster, console, login, output, status, transfer};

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
        let moved = transfer::run(&*cluster, &overview, &target.member);
        output::say(&Progress::waiting("Transferring leadership", moved).await?)?;
    }
    Ok(true)
}
