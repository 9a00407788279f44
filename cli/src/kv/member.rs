//! `raftery member`.

use anyhow::{Result, bail, ensure};
use raftery_config::{check_new_name, shell_quote};
use raftery_proto::etcdserverpb::cluster_client::ClusterClient;
use raftery_proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest, ResponseHeader,
};

use super::client::{Client, request};
use super::failure::MANAGED_ADVICE;
use super::json;
use super::printer::{Outcome, print_outcome};
use crate::args::{Consistency, MemberCommand, WriteOut};
use crate::output::{format_table, printable};

const HEADINGS: [&str; 6] = [
    "ID",
    "STATUS",
    "NAME",
    "PEER ADDRS",
    "CLIENT ADDRS",
    "IS LEARNER",
];

pub(crate) async fn run(command: &MemberCommand) -> Result<()> {
    let args = command.client();
    // If the cluster is reached through endpoints, its members refuse the change.
    ensure!(
        args.cluster.is_none() || matches!(command, MemberCommand::List { .. }),
        "the operator manages the membership of a RaftCluster\n{MANAGED_ADVICE}"
    );
    print_outcome(args, async |client| send(command, client).await).await
}

async fn send(command: &MemberCommand, client: &Client) -> Result<Outcome> {
    let id_of = async |name: &str| {
        let all = list(client, Consistency::Linearizable).await?;
        find(&all.members, name)
    };
    let (header, added, members, text) = match command {
        MemberCommand::Add {
            name,
            peer_urls,
            learner,
            ..
        } => {
            check_new_name(name)?;
            let add = MemberAddRequest {
                peer_ur_ls: peer_urls.clone(),
                is_learner: *learner,
            };
            let send = async |it| ClusterClient::new(it).member_add(add.clone()).await;
            let response = client.write("add the member", send).await?.into_inner();
            let text = describe_added(&response, name, &peer_urls.join(","));
            (response.header, response.member, response.members, text)
        }
        MemberCommand::Remove(args) => {
            let id = id_of(&args.member).await?;
            let remove = MemberRemoveRequest { id };
            let send = async |it| ClusterClient::new(it).member_remove(remove).await;
            let response = client.write("remove the member", send).await?.into_inner();
            let text = describe_change(id, "removed from", response.header);
            (response.header, None, response.members, text)
        }
        MemberCommand::Update { peer_urls, args } => {
            let (id, peer_ur_ls) = (id_of(&args.member).await?, peer_urls.clone());
            let update = MemberUpdateRequest { id, peer_ur_ls };
            let send = async |it| ClusterClient::new(it).member_update(update.clone()).await;
            let response = client.write("update the member", send).await?.into_inner();
            let text = describe_change(id, "updated in", response.header);
            (response.header, None, response.members, text)
        }
        MemberCommand::Promote(args) => {
            let id = id_of(&args.member).await?;
            let promote = MemberPromoteRequest { id };
            let send = async |it| ClusterClient::new(it).member_promote(promote).await;
            let response = client.write("promote the member", send).await?.into_inner();
            let text = describe_change(id, "promoted in", response.header);
            (response.header, None, response.members, text)
        }
        MemberCommand::List { consistency, .. } => {
            let response = list(client, *consistency).await?;
            let rows = response.members.iter().map(row);
            let text = match command.client().output == WriteOut::Table {
                true => format_table(&HEADINGS, rows).trim_end().to_owned(),
                false => Vec::from_iter(rows.map(|it| it.join(", "))).join("\n"),
            };
            (response.header, None, response.members, text)
        }
    };
    let json = json::members(header, added.as_ref(), &members, command.client().hex);
    Ok((json, text))
}

async fn list(client: &Client, consistency: Consistency) -> Result<MemberListResponse> {
    let linearizable = consistency == Consistency::Linearizable;
    let send = async |channel| {
        let list = request(MemberListRequest { linearizable }, consistency);
        ClusterClient::new(channel).member_list(list).await
    };
    Ok(client.read("list the members", send).await?.into_inner())
}

/// Returns the ID of the member with this name or ID. A name such as `c` is also a hexadecimal number.
fn find(all: &[Member], wanted: &str) -> Result<u64> {
    let id = u64::from_str_radix(wanted, 16);
    let found = all.iter().filter(|it| it.name == wanted || id == Ok(it.id));
    let known = all.iter().map(|it| match it.name.is_empty() {
        true => format!("{:x} (unstarted)", it.id),
        false => format!("{:x} ({})", it.id, it.name),
    });
    let known = Vec::from_iter(known).join(", ");
    match Vec::from_iter(found)[..] {
        [only] => Ok(only.id),
        [] => bail!("member not found: no name or ID is {wanted:?}. The members are {known}"),
        _ => bail!("{wanted:?} matches several members; use one of the IDs: {known}"),
    }
}

fn row(member: &Member) -> Vec<String> {
    let status = match member.name.is_empty() {
        true => "unstarted",
        false => "started",
    };
    vec![
        format!("{:x}", member.id),
        status.to_owned(),
        printable(&member.name),
        member.peer_ur_ls.join(","),
        member.client_ur_ls.join(","),
        member.is_learner.to_string(),
    ]
}

fn describe_change(id: u64, change: &str, header: Option<ResponseHeader>) -> String {
    let cluster = header.unwrap_or_default().cluster_id;
    format!("Member {id:16x} {change} cluster {cluster:16x}")
}

fn describe_added(response: &MemberAddResponse, name: &str, peer_urls: &str) -> String {
    let added = response.member.clone().unwrap_or_default();
    let change = match added.is_learner {
        true => "added as learner to",
        false => "added to",
    };
    let peers = response.members.iter().flat_map(|it| {
        let name = if it.id == added.id { name } else { &it.name };
        it.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
    });
    format!(
        "{}\n\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"",
        describe_change(added.id, change, response.header),
        setting(name),
        setting(&Vec::from_iter(peers).join(",")),
        setting(peer_urls),
    )
}

/// Scripts parse etcdctl's double quotes, so only a value that a shell would expand in them is quoted otherwise.
fn setting(value: &str) -> String {
    match value.contains(['"', '\\', '$', '`', '!']) {
        true => shell_quote(value),
        false => format!("\"{value}\""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_expands_nothing_in_a_setting() {
        assert_eq!(setting("a=http://[::1]:1,b=c"), r#""a=http://[::1]:1,b=c""#);
        assert_eq!(setting("db$(>marker)=c"), "'db$(>marker)=c'");
    }

    #[test]
    fn a_member_is_found_only_if_it_is_unambiguous() {
        let all = [(0xa, "one"), (0xb, "a"), (0xd, "c")].map(|(id, name)| Member {
            id,
            name: name.to_owned(),
            ..Member::default()
        });
        let found = ["one", "c", "0b", "a", "e"].map(|it| find(&all, it).ok());
        assert_eq!(found, [Some(0xa), Some(0xd), Some(0xb), None, None]);
    }
}
