//! Moves a running etcd into a cluster that waits for an import.
//!
//! ```text
//! check ──> copy ──> follow, compare ──> fence, seal ──> switch, await silence ──> open
//! ```
//!
//! Two rules make every interruption safe. The target opens only when it is sealed and etcd is silent. The
//! fence is lifted only after the target has cancelled its attempt, so that it can no longer open.
//! All state is in the two clusters.

mod checks;
mod copier;
mod fence;
mod outage;
mod sealing;
mod silence;
mod spool;
mod switch;
mod target;

use std::pin::pin;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_client::{Endpoint, Endpoints, Members, Session, TlsFiles};
use raftery_proto::etcdserverpb::AlarmType;
use raftery_proto::imports::MoveState;
use raftery_proto::imports::move_state::Phase;
use serde::Serialize;
use tokio::time::Instant;

pub use self::checks::{Findings, check};
use self::fence::Fence;
use self::silence::Silence;
use self::target::Target;
use crate::client::Reads;
use crate::workplace::Workplace;

const SEALED_ADVICE: &str = "The target has all data, but does not serve clients yet. Stop all members of etcd and \
                             run `raftery move --finish`, or start etcd and run `raftery move --abort`";

/// The two clusters of a move.
pub struct Plan {
    /// Each member of etcd. [`finish`] needs none, and adds those that the seal names.
    pub source: Endpoints,
    /// The certificates for the members that the seal names.
    pub source_tls: TlsFiles,
    /// The cluster that waits for an import.
    pub target: Rc<dyn Members>,
    /// The target's certificates are checked at these URLs.
    pub target_urls: Vec<Endpoint>,
    /// A shell command that points the clients at the target, and then silences etcd.
    pub switch: Option<String>,
}

/// The result of a move. A value is missing if another process has taken that step.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Moved {
    /// The last revision of etcd.
    pub revision: i64,
    /// The compact revision for the hash.
    pub compact_revision: i64,
    /// The target's HashKV at that revision. It is missing if the target now wants a login.
    pub hash: Option<u32>,
    /// The time from the fence until the target has served clients.
    pub pause_ms: Option<u64>,
    /// The part of it that the switch command has taken.
    pub switch_ms: Option<u64>,
}

/// Takes all steps that remain. The fence waits for `confirm`. After `stop` or a failure it is taken back.
pub async fn run(
    plan: &Plan,
    place: &Workplace,
    confirm: impl Future<Output = Result<()>>,
    stop: impl Future<Output = ()>,
) -> Result<Moved> {
    let command = plan
        .switch
        .as_deref()
        .context("a migration needs a --switch command")?;
    let (source, mut stop) = (Session::new(Rc::new(plan.source.clone())), pin!(stop));
    let interrupted = || anyhow!("the migration was interrupted");
    place.note("Step 1 of 6: checking both clusters");
    let prepared = tokio::select! {
        prepared = prepare(plan, place, &source) => prepared?,
        () = &mut stop => return Err(interrupted()),
    };
    let Some((target, kept_seal)) = prepared else {
        place.note("The migration has already finished; the target serves clients");
        return Ok(Moved::default());
    };
    let fence = Fence::new(&source, &target);
    let attempt = async {
        let (seal, silence, fenced_at) = match kept_seal {
            Some(seal) => (seal, Silence::watch(&plan.source).await, None),
            None => {
                let (seal, silence, fenced_at) =
                    sealing::copy_and_seal(plan, place, &source, &target, confirm).await?;
                (seal, silence, Some(fenced_at))
            }
        };
        place.note(
            "Step 5 of 6: running the switch command, and waiting until no etcd member responds",
        );
        let switch_time = switch::run(place, command, &fence, &seal, silence).await?;
        anyhow::Ok((seal, fenced_at, switch_time))
    };
    let result = tokio::select! {
        result = attempt => result,
        () = stop => Err(interrupted()),
    };
    let (seal, fenced_at, switch_time) = match result {
        Ok(ended) => ended,
        Err(error) => bail!("{error:#}. {}", retreat(place, &fence, &target).await),
    };
    let moved = open(place, &target, &seal, fenced_at).await?;
    Ok(Moved {
        switch_ms: Some(switch_time.as_millis() as u64),
        ..moved
    })
}

/// Lets etcd take writes again. The target keeps its copy, so that the move can be repeated.
pub async fn abort(plan: &Plan, place: &Workplace) -> Result<()> {
    let source = Session::new(Rc::new(plan.source.clone()));
    // The target comes first, because nobody may start etcd again once the target serves clients.
    let target = Target::look(plan).await.context(
        "cannot confirm that the target does not serve clients. If the target is permanently lost, run `etcdctl \
         alarm disarm` against etcd",
    )?;
    let target = target.filter(|it| it.state().phase() != Phase::Open);
    let target = target.context(
        "the target serves clients, so the migration can't be rolled back. Keep etcd stopped",
    )?;
    let header = source.revision().await;
    let header = header.context("etcd must be reachable to roll back a migration")?;
    target.expect_source(header.cluster_id)?;
    Fence::new(&source, &target).take_back().await?;
    let alarms = fence::alarms(&source).await?.alarms;
    if let Some(other) = alarms.iter().find(|it| it.alarm() == AlarmType::Corrupt) {
        bail!(
            "this migration is rolled back, but etcd has another CORRUPT alarm, for {:x}. If a migration to that \
             cluster has fenced etcd, abort that migration",
            other.member_id
        );
    }
    place.note(
        "etcd accepts writes. If the switch command has run, point the clients at etcd again",
    );
    Ok(())
}

/// Opens a sealed target, if etcd is silent.
pub async fn finish(plan: &Plan, place: &Workplace) -> Result<Moved> {
    let target = Target::look(plan)
        .await?
        .filter(|it| it.state().phase() != Phase::Open);
    let mut source = plan.source.clone();
    for url in target.iter().flat_map(|it| it.state().source_urls) {
        if !source.all.iter().any(|it| it.name() == url) {
            source.all.push(Endpoint::parse(&url, &plan.source_tls)?);
        }
    }
    let answering = Silence::unwatched(&source).answering().await;
    let Some(target) = target else {
        ensure!(
            answering.is_empty(),
            "the target serves clients already, but {} also accepts connections. If that is the old etcd, stop it",
            answering.join(", ")
        );
        place.note("The target serves clients already");
        return Ok(Moved::default());
    };
    let seal = target.state();
    ensure!(
        seal.phase() == Phase::Sealed,
        "the target isn't sealed, so it may lack writes. Start etcd, and repeat the migration with --switch"
    );
    ensure!(
        !source.all.is_empty(),
        "the target has not stored the URLs of etcd. Name all members of etcd in --from"
    );
    ensure!(
        answering.is_empty(),
        "{} still accepts connections. Stop it, or repeat the migration with --switch",
        answering.join(", ")
    );
    let asked = Vec::from_iter(source.all.iter().map(Endpoint::name)).join(", ");
    place.note(&format!("etcd does not respond at {asked}"));
    open(place, &target, &seal, None).await
}

/// Deals with what an earlier process has left, and checks both clusters. Returns the target, and its seal if
/// that still holds; `None` if the move has finished.
async fn prepare(
    plan: &Plan,
    place: &Workplace,
    source: &Session,
) -> Result<Option<(Target, Option<MoveState>)>> {
    if let Ok(Some(target)) = Target::look(plan).await
        && target.state().source_id != 0
    {
        let state = target.state();
        if state.phase() == Phase::Open
            && Silence::unwatched(&plan.source)
                .answering()
                .await
                .is_empty()
        {
            return Ok(None);
        }
        let (fence, seen) = (Fence::new(source, &target), source.revision().await);
        match (state.phase(), seen) {
            (Phase::Open, _) => {}
            (Phase::Sealed, seen)
                if !seen
                    .as_ref()
                    .is_ok_and(|it| it.cluster_id == state.source_id) =>
            {
                bail!(
                    "the etcd cluster of this migration does not respond at --from. {SEALED_ADVICE}"
                );
            }
            (Phase::Sealed, _) if fence.breach(&state).await?.is_none() => {
                place.note("etcd is still fenced, and the target has all its data");
                return Ok(Some((target, Some(state))));
            }
            (phase, Ok(seen))
                if seen.cluster_id == state.source_id
                    && (phase != Phase::Copying || fence.is_raised().await?) =>
            {
                fence.take_back().await?;
                place.note("Removed the fence of an earlier attempt; etcd accepts writes");
            }
            _ => {}
        }
    }
    let findings = checks::check_clusters(plan, place).await;
    findings.facts.iter().for_each(|fact| place.note(fact));
    findings
        .warnings
        .iter()
        .for_each(|warning| place.note(&format!("Warning: {warning}")));
    ensure!(
        findings.obstacles.is_empty(),
        "the migration can't begin:\n  {}",
        findings.obstacles.join("\n  ")
    );
    let target = Target::look(plan)
        .await?
        .context("the target serves clients already")?;
    target.begin(source.revision().await?.cluster_id).await?;
    Ok(Some((target, None)))
}

/// Takes a failed attempt back as far as that is safe. Returns what the user finds, and can do.
async fn retreat(place: &Workplace, fence: &Fence<'_>, target: &Target) -> String {
    if !target.has_held() {
        return "etcd accepts writes as before, and the target keeps its copy".to_owned();
    }
    let was_sealed = target.state().phase() == Phase::Sealed;
    if was_sealed && !fence.source_answers().await {
        return format!("etcd has no quorum at --from. {SEALED_ADVICE}");
    }
    place.note("Removing the fence");
    match fence.take_back().await {
        Ok(()) => "etcd accepts writes again. If the switch command has changed the clients' address, change it \
                   back. Repeat the command to resume the migration"
            .to_owned(),
        Err(error) => format!("etcd may still refuse writes: {error:#}. Run `raftery move --abort`"),
    }
}

async fn open(
    place: &Workplace,
    target: &Target,
    seal: &MoveState,
    fenced_at: Option<Instant>,
) -> Result<Moved> {
    place.note("Step 6 of 6: opening the target");
    target.finish(seal.attempt).await.context(
        "etcd has stopped, but the target does not serve clients yet; run `raftery move --finish`",
    )?;
    let pause_ms = fenced_at.map(|at| at.elapsed().as_millis() as u64);
    let revision = seal.position.unwrap_or_default().revision;
    place.wait("The target serves clients; reading its hash");
    let hash = target.hash(revision).await.ok();
    Ok(Moved {
        revision,
        compact_revision: hash.map_or(seal.compact_revision, |it| it.compact_revision),
        hash: hash.map(|it| it.hash),
        pause_ms,
        switch_ms: None,
    })
}
