//! Finds what would stop a move, and changes nothing.

use std::collections::BTreeSet;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures::future::join_all;
use raftery_client::{Advice, CALL_TIMEOUT, Endpoint, Purpose, Session, describe};
use raftery_etcd_file::EtcdFile;
use raftery_import::{ImportMemory, Obstacle};
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::cluster_client::ClusterClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{
    AlarmType, AuthRoleListRequest, MemberListRequest, StatusRequest, StatusResponse,
};
use raftery_proto::imports::MoveState;
use raftery_proto::imports::move_state::Phase;
use raftery_tls::{Http, Remote};
use serde::Serialize;
use tokio::time::timeout;

use super::target::Target;
use super::{Plan, fence, switch};
use crate::client::Reads;
use crate::restore::WRITE_OVERHEAD_BYTES;
use crate::workplace::Workplace;

const SOURCE_ADVICE: Advice = Advice {
    unreachable: "check that --from has the client URLs of running members",
    with_tls: "check --from-cacert, --from-cert and --from-key, and that the port has TLS",
    without_tls: "check that this is a client port. A port with TLS needs https://, --from-cacert, --from-cert and --from-key",
};

/// From this size on, clients may notice that a member of etcd computes its hash.
const SLOW_HASH_BYTES: u64 = 256 << 20;

/// The result of [`check`]. Each text is one sentence or a few.
#[derive(Debug, Default, Serialize)]
pub struct Findings {
    /// A move begins only if there are none.
    pub obstacles: Vec<String>,
    /// These may matter to clients.
    pub warnings: Vec<String>,
    /// These describe the two clusters.
    pub facts: Vec<String>,
}

/// Asks both clusters, and lets the shell parse the switch command. If that shows no obstacle, reads a snapshot of etcd.
pub async fn check(plan: &Plan, place: &Workplace) -> Findings {
    let mut findings = check_clusters(plan, place).await;
    if findings.obstacles.is_empty() {
        let found = check_data(plan, place).await;
        if let Some((obstacles, memory)) = findings.unless_failed(found) {
            findings.obstacles.extend(obstacles);
            findings.facts.push(memory.to_string());
        }
    }
    findings
}

/// Only a snapshot shows the old revisions, which a move copies, too.
async fn check_data(plan: &Plan, place: &Workplace) -> Result<(Vec<String>, ImportMemory)> {
    let quota = target_state(plan, None).await?.quota_bytes;
    let source = Session::new(Rc::new(plan.source.clone()));
    let snapshot = source.snapshot(place, true).await?;
    let check = move |place: &Workplace| {
        let obstacles = check_snapshot(place, &snapshot.file, quota)?;
        Ok((obstacles, ImportMemory::of_file(&snapshot.file)?))
    };
    place.blocking(check).await
}

/// Returns the obstacles in etcd's data. This blocks.
pub(super) fn check_snapshot(
    place: &Workplace,
    file: &EtcdFile,
    quota: u64,
) -> Result<Vec<String>> {
    place.wait("Checking the snapshot");
    let mut bytes = 0;
    let found = Obstacle::of_file(file, |it| bytes += it.bytes() as u64 + WRITE_OVERHEAD_BYTES);
    let found = found.context("cannot use etcd's snapshot")?;
    let mut obstacles = Vec::from_iter(found.iter().map(ToString::to_string));
    if bytes > quota {
        obstacles.push(format!("etcd's data takes {bytes} bytes in the target, but its quota is {quota}; raise the quota, or compact etcd"));
    }
    Ok(obstacles)
}

/// Like [`check`], without the snapshot.
pub(super) async fn check_clusters(plan: &Plan, place: &Workplace) -> Findings {
    place.wait("Checking");
    let mut findings = Findings::default();
    if let Some(command) = &plan.switch {
        findings.unless_failed(switch::check_syntax(command).await);
    }
    let statuses = join_all(plan.source.all.iter().map(|it| member_status(plan, it))).await;
    let statuses = Vec::from_iter(
        statuses
            .into_iter()
            .filter_map(|status| findings.unless_failed(status)),
    );
    let target = findings.unless_failed(target_state(plan, statuses.first()).await);
    if !statuses.is_empty() {
        let checked = findings
            .check_source(plan, &statuses, target.as_ref())
            .await;
        findings.unless_failed(checked);
    }
    if target.is_some() {
        findings.check_target_members(plan).await;
    }
    findings
}

async fn member_status(plan: &Plan, endpoint: &Endpoint) -> Result<StatusResponse> {
    let ask = async {
        let greet = async |stream| endpoint.greet(stream, Purpose::Import).await;
        let mut connection = endpoint.reach(&SOURCE_ADVICE, greet).await?;
        ensure!(
            !connection.has_service,
            "it is a member of Raftery; --from takes the members of etcd"
        );
        let status = async |channel| {
            MaintenanceClient::new(channel)
                .status(StatusRequest {})
                .await
        };
        let status = timeout(
            CALL_TIMEOUT,
            connection.call(plan.source.user.as_ref(), status),
        )
        .await?;
        Ok(status
            .map_err(|status| anyhow!(describe(&status)))?
            .into_inner())
    };
    ask.await
        .with_context(|| format!("cannot use {}", endpoint.name()))
}

async fn target_state(plan: &Plan, source: Option<&StatusResponse>) -> Result<MoveState> {
    let target = Target::look(plan)
        .await?
        .filter(|it| it.state().phase() != Phase::Open);
    let target = target.context(
        "the target serves clients already. If a move has finished, nothing is left to do. Otherwise use a new cluster that waits for an import",
    )?;
    ensure!(
        target.state().import.is_none(),
        "the target has begun to import a snapshot or a backup; use a new cluster"
    );
    if let Some(source) = source {
        target.expect_source(source.header.unwrap_or_default().cluster_id)?;
    }
    Ok(target.state())
}

impl Findings {
    fn unless_failed<T>(&mut self, result: Result<T>) -> Option<T> {
        result
            .map_err(|error| self.obstacles.push(format!("{error:#}")))
            .ok()
    }

    async fn check_source(
        &mut self,
        plan: &Plan,
        statuses: &[StatusResponse],
        target: Option<&MoveState>,
    ) -> Result<()> {
        let headers = Vec::from_iter(statuses.iter().map(|it| it.header.unwrap_or_default()));
        ensure!(
            headers
                .iter()
                .all(|it| it.cluster_id == headers[0].cluster_id),
            "--from names members of several clusters"
        );
        let version = |status: &StatusResponse| {
            Vec::from_iter(
                status
                    .version
                    .split('.')
                    .map_while(|it| it.parse::<u32>().ok()),
            )
        };
        let oldest = statuses
            .iter()
            .min_by_key(|it| version(it))
            .unwrap_or(&statuses[0]);
        ensure!(
            version(oldest) >= vec![3, 4],
            "a move needs etcd 3.4 or later, not {:?}; use `raftery import`",
            oldest.version
        );
        if version(oldest) < vec![3, 5] {
            self.warnings.push(
                "etcd 3.4 doesn't tell when users or roles change; change none during the move"
                    .to_owned(),
            );
        }
        let source = Session::new(Rc::new(plan.source.clone()));
        let roles = async |channel| {
            AuthClient::new(channel)
                .role_list(AuthRoleListRequest {})
                .await
        };
        source.read("use etcd as root", roles).await?;
        let list = async |channel| {
            ClusterClient::new(channel)
                .member_list(MemberListRequest { linearizable: true })
                .await
        };
        let members = source
            .read("list the members of etcd", list)
            .await?
            .into_inner()
            .members;
        let reached = BTreeSet::from_iter(headers.iter().map(|it| it.member_id));
        for member in members.iter().filter(|it| !reached.contains(&it.id)) {
            self.obstacles.push(format!(
                "no URL in --from reaches the member {:?} ({:x}, {:?}). The move must see each member stop, so name each one, or \
                 remove it from etcd",
                member.name, member.id, member.client_ur_ls
            ));
        }
        for alarm in fence::alarms(&source).await?.alarms {
            let is_fence = target.is_some_and(|it| it.cluster_id == alarm.member_id);
            match alarm.alarm() {
                AlarmType::Corrupt if is_fence => self.warnings.push("an interrupted move has fenced etcd; repeat it, or use --abort".to_owned()),
                AlarmType::Corrupt if members.iter().any(|it| it.id == alarm.member_id) => {
                    self.obstacles.push(format!("etcd has the alarm CORRUPT for its member {:x}; repair that member first", alarm.member_id));
                }
                AlarmType::Corrupt => self.obstacles.push(format!(
                    "etcd has the alarm CORRUPT for {:x}, which is none of its members. A move to that cluster may have fenced it; \
                     finish or abort that move",
                    alarm.member_id
                )),
                AlarmType::Nospace => self.warnings.push("etcd has the alarm NOSPACE; the target will take writes again".to_owned()),
                AlarmType::None => {}
            }
        }
        let (revision, leases) = (
            source.revision().await?.revision,
            source.lease_ids().await?.len(),
        );
        let bytes = statuses
            .iter()
            .map(|it| it.db_size_in_use.unsigned_abs())
            .min()
            .unwrap_or(0);
        self.facts.push(format!(
            "etcd {}, cluster {:x}: members {}, revision {revision}, {} MiB in use, leases {leases}",
            oldest.version.escape_debug(), headers[0].cluster_id, members.len(), bytes.div_ceil(1 << 20)
        ));
        if bytes >= SLOW_HASH_BYTES {
            self.warnings.push(
                "in step 3 one member of etcd hashes all its data, and holds the writes of its clients meanwhile. \
                 `time etcdctl endpoint hashkv` has the same effect, and shows for how long"
                    .to_owned(),
            );
        }
        if let Some(target) = target {
            self.check_quota(bytes, target);
        }
        self.obstacles
            .extend(Obstacle::of_leases(leases).map(|it| it.to_string()));
        Ok(())
    }

    fn check_quota(&mut self, bytes: u64, target: &MoveState) {
        let quota = target.quota_bytes;
        self.facts.push(format!(
            "Raftery, cluster {:x}: a quota of {} MiB",
            target.cluster_id,
            quota >> 20
        ));
        if bytes > quota {
            self.obstacles.push(format!("etcd uses {bytes} bytes, but the target's quota is {quota}; raise the quota, or compact etcd"));
        }
    }

    /// After the switch, clients may reach any member of the target.
    async fn check_target_members(&mut self, plan: &Plan) {
        let members = (0..plan.target.count()).map(|member| plan.target.connect(member));
        let failures = join_all(members).await.into_iter().filter_map(Result::err);
        let failures = Vec::from_iter(failures);
        if !failures.is_empty() {
            return self.obstacles.extend(failures);
        }
        let mut servers = Vec::new();
        for url in &plan.target_urls {
            let server = server_as_clients_see_it(plan, url).await.map_err(|error| {
                anyhow!("{error:#}. If the clients will get other settings, add --skip-certificate-check")
            });
            servers.extend(self.unless_failed(server).flatten());
        }
        let hosts = BTreeSet::from_iter(plan.source.all.iter().filter_map(|it| it.url.host()));
        let is_named = |host: &str| servers.iter().any(|it| it.certificate().names_host(host));
        let missing = Vec::from_iter(hosts.into_iter().filter(|host| !is_named(host)));
        if !servers.is_empty() && !missing.is_empty() {
            self.warnings.push(format!(
                "the target's certificates aren't valid for {}; clients that use such a name will fail",
                missing.join(", ")
            ));
        }
    }
}

/// The settings for etcd stand in for those of its clients. Returns `None` without TLS.
async fn server_as_clients_see_it(plan: &Plan, url: &Endpoint) -> Result<Option<Remote>> {
    let (source, name) = (&plan.source.all[0], url.name());
    let tls = match (&source.tls, &url.tls) {
        (None, None) => return Ok(None),
        (Some(tls), Some(_)) => tls,
        (None, Some(_)) => bail!("{name} has TLS, but the clients of etcd use none"),
        (Some(_), None) => bail!("{name} has no TLS, but the clients of etcd use it"),
    };
    let failed = || format!("a client with the CA and the certificate for etcd can't use {name}");
    let as_client = Endpoint {
        tls: Some(tls.clone()),
        ..url.clone()
    };
    as_client
        .connect(Purpose::Import)
        .await
        .with_context(failed)?;
    let handshake = tls.connect(
        url.dial().await.with_context(failed)?,
        url.url.host().unwrap_or_default(),
        Http::V2,
    );
    let (_, server) = timeout(CALL_TIMEOUT, handshake)
        .await
        .with_context(failed)?
        .with_context(failed)?;
    Ok(Some(server))
}
