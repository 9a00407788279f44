//! Sends administrative requests straight to a member, without the operator.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use raftery_client::{Authorized, describe, is_denial};
use raftery_console::Cluster;
use raftery_diagnosis::MemberRow;
use tonic::Status;

use crate::args::{ClusterArgs, DirectArgs};
use crate::cluster::findings::answers_at;
use crate::cluster::supervised::SupervisedCluster;
use crate::node::within;
use crate::subject::Subject;
use crate::{console, login};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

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
