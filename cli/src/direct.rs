//! `raftery status`, `members` and `transfer` for endpoints. They ask the members, and show the console's overview.

use std::io::{self, Write};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_client::{User, describe, is_denial};
use raftery_console::{Cluster, Level, MemberRow, Overview};
use raftery_proto::etcdserverpb::MoveLeaderRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use serde_json::{Value, json};

use crate::args::{ClusterCommand, KubeArgs, NodeArgs, Output};
use crate::cluster::screen::{self, Screen};
use crate::node::within;
use crate::output::{self, format_bytes, printable};
use crate::progress::Progress;
use crate::subject::Subject;
use crate::{cluster, console, findings, login, status};

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

type Column = screen::Column<MemberRow>;

const MEMBER: Column = ("MEMBER", |m| Some(m.name.clone()));
const ID: Column = ("ID", |m| Some(m.id.to_string()));
const ROLE: Column = ("ROLE", |m| Some(m.role.to_owned()));
const STATE: Column = ("STATE", |m| Some(m.state.title.clone()));
const SCORE: Column = ("SCORE", |m| Some(m.score?.to_string()));
const SLOWNESS: Column = ("SLOWNESS", |m| Some(m.fast_score?.to_string()));
const FREE: Column = ("FREE", |m| Some(format_bytes(m.disk?.0.cast_signed())));
const VERDICT: Column = ("LAST VERDICT", last_verdict);
const VERSION: Column = ("VERSION", |m| m.version.clone());
const ADDRESS: Column = ("ADDRESS", |m| m.address.clone());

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

/// `edit` gets each text that may repeat an error.
pub(crate) fn status_with(overview: &Overview, edit: impl Fn(&str) -> String, screen: &mut Screen) {
    let writes = &overview.writes;
    screen.paragraph("Cluster: ", &overview.title);
    screen.paragraph(
        "Writes:  ",
        &format!("{}. {}", writes.title, edit(&writes.text)),
    );
    if let Some(storage) = &overview.storage {
        let [data, quota] =
            [storage.total_bytes, storage.quota_bytes].map(|it| format_bytes(it.cast_signed()));
        let keys = output::count(storage.keys, "key");
        let text = format!(
            "{data} of data, {quota} quota, {keys}, revision {}",
            storage.revision
        );
        screen.paragraph("Storage: ", &text);
    }
    if let Some(backup) = overview
        .backup
        .as_ref()
        .filter(|it| it.level == Level::Good)
    {
        screen.paragraph(
            "Backup:  ",
            &format!("{}. {}", backup.title, edit(&backup.text)),
        );
    }
    let expiries = overview
        .members
        .iter()
        .filter_map(|it| it.certificate_expiry_ms);
    if let Some(first) = expiries.min() {
        let date = output::format_date(first - first % 1_000);
        screen.paragraph(
            "TLS:     ",
            &format!("the first certificate to expire is valid until {date}"),
        );
    }
    screen.section();
    table(
        overview,
        &[MEMBER, ROLE, STATE, SCORE, SLOWNESS, FREE, VERDICT],
        screen,
    );
    findings::show(overview, edit, screen);
}

fn members(overview: &Overview, screen: &mut Screen) {
    let columns = [MEMBER, ID, ROLE, STATE, SCORE, SLOWNESS, VERSION, ADDRESS];
    table(overview, &columns, screen);
}

fn table(overview: &Overview, columns: &[Column], screen: &mut Screen) {
    if !overview.members.is_empty() {
        screen.columns(columns, &overview.members);
    }
}

/// Programs read this: fields may be added, but never renamed or removed.
pub(crate) fn document(overview: &Overview) -> Value {
    let member = |member: &MemberRow| {
        json!({
            "name": member.name,
            "id": member.id,
            "role": member.role,
            "address": member.address,
            "answers": answers_at(member).is_some(),
            "state": member.state,
            "score": member.score,
            "fastScore": member.fast_score,
            "lastVerdict": last_verdict(member),
            "shedsClients": member.is_shedding,
            "lagEntries": member.lag_entries,
            "diskFreeBytes": member.disk.map(|(free, _)| free),
            "version": member.version,
            "vitals": member.vitals,
            "certificateExpiry": member.certificate_expiry_ms.map(output::format_date),
        })
    };
    let storage = overview.storage.as_ref().map(|it| {
        json!({"dataBytes": it.total_bytes, "quotaBytes": it.quota_bytes, "keys": it.keys, "revision": it.revision})
    });
    json!({
        "writable": overview.writes.level == Level::Good,
        "writes": overview.writes,
        "leader": leader(overview).map(|member| &member.name),
        "bestSurvivor": overview.best_survivor,
        "backup": overview.backup,
        "storage": storage,
        "members": Value::from_iter(overview.members.iter().map(member)),
        "findings": overview.findings,
    })
}

/// Returns the address at which this very member has answered. An advertised one may lead to another cluster.
pub(crate) fn answers_at(member: &MemberRow) -> Option<&str> {
    member.version.as_ref().and(member.address.as_deref())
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

pub(crate) fn leader(overview: &Overview) -> Option<&MemberRow> {
    overview.members.iter().find(|it| it.role == "Leader")
}

fn last_verdict(member: &MemberRow) -> Option<String> {
    let (points, reason) = member.verdict.as_ref()?;
    Some(format!("{points:+} {reason}"))
}
