//! `raftery member transfer` for endpoints.

use anyhow::{Context, Result, bail, ensure};
use raftery_console::Cluster;
use raftery_diagnosis::{Level, MemberRow, Overview};
use raftery_proto::etcdserverpb::MoveLeaderRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::cluster::findings::leader;
use crate::direct::{address_of, call_as_root};

pub(crate) async fn run(
    cluster: &dyn Cluster,
    overview: &Overview,
    wanted: &str,
) -> Result<String> {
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
        target.state.level != Level::Bad && !target.is_stopped(),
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
