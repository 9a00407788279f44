//! Copies etcd, fences it, and seals the target.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use raftery_client::Session;
use raftery_etcd_file::Lease;
use raftery_import::Obstacle;
use raftery_proto::imports::{MoveState, Users};
use tokio::time::{Instant, timeout};

use super::Plan;
use super::checks::check_snapshot;
use super::copier::{Copier, watchable_after};
use super::fence::Fence;
use super::silence::Silence;
use super::spool::Spool;
use super::target::Target;
use crate::client::{Cursor, Follower, Reads};
use crate::name::{AuthStamp, has_stamp};
use crate::workplace::Workplace;

/// The fence is taken back if the target isn't sealed within this time.
const FENCED_MAX: Duration = Duration::from_secs(20);
const ATTEMPTS_MAX: usize = 3;
/// Of more leases, only new ones are read behind the fence. The time to live of an ID changes only if a client
/// revokes it and grants it again.
const LEASES_READ_AGAIN_MAX: usize = 256;
/// Unlike a backup, a move can't go on without a revision.
const REVISION_BYTES_MAX: usize = 2 << 30;

/// Returns the state of the sealed target, the watch for silence, and the time of the fence.
pub(super) async fn copy_and_seal(
    plan: &Plan,
    place: &Workplace,
    source: &Session,
    target: &Target,
    confirm: impl Future<Output = Result<()>>,
) -> Result<(MoveState, Silence, Instant)> {
    let (revision, compact) = (
        source.revision().await?.revision,
        source.compact_revision(-1).await?,
    );
    let position = target.position().0;
    ensure!(
        position <= revision,
        "etcd was rolled back from revision {position} to {revision} since the migration began; use a new target"
    );
    let resumed = watchable_after(position, target.state().compact_revision, revision, compact);
    let (first, spool) = (
        Cursor {
            revision: resumed.unwrap_or(revision),
            digest: None,
        },
        Spool::new(place)?,
    );
    let follower = Follower::new(source.separate(), target.source_id(), first)
        .with_revision_bytes_max(REVISION_BYTES_MAX);
    let copier = Copier {
        place,
        source,
        target,
        spool: &spool,
        reached: first.revision.into(),
    };
    tokio::select! {
        Err(error) = spool.fill(place, follower) => Err(error),
        sealed = copier.run_until_sealed(plan, resumed, confirm) => sealed,
    }
}

impl Copier<'_> {
    async fn run_until_sealed(
        &self,
        plan: &Plan,
        resumed: Option<i64>,
        confirm: impl Future<Output = Result<()>>,
    ) -> Result<(MoveState, Silence, Instant)> {
        let (place, source, target) = (self.place, self.source, self.target);
        let mut users = None;
        if let Some(revision) = resumed {
            place.note(&format!(
                "Step 2 of 6: the target has a copy up to revision {revision}"
            ));
        } else {
            place.note("Step 2 of 6: copying a snapshot");
            let snapshot = self
                .read(async || source.separate().snapshot(place, true).await)
                .await?;
            ensure!(
                snapshot.cluster_id == target.source_id(),
                "--from leads to several clusters"
            );
            let (file, quota) = (snapshot.file, target.state().quota_bytes);
            let check = move |place: &Workplace| Ok((check_snapshot(place, &file, quota)?, file));
            let (obstacles, file) = place.blocking(check).await?;
            ensure!(
                obstacles.is_empty(),
                "cannot copy etcd's data:\n  {}",
                obstacles.join("\n  ")
            );
            self.send_base(&file).await?;
            users = Some(file.users()?);
        }
        place.note("Step 3 of 6: replicating changes from etcd, and comparing the hashes");
        self.compare().await?;
        self.meanwhile(confirm).await?;
        let fence = Fence::new(source, target);
        for _ in 0..ATTEMPTS_MAX {
            let known = users.take();
            let prepare = async || {
                let users = self.current_users(known.clone()).await?;
                Ok((
                    users,
                    source.leases(source.lease_ids().await?).await?,
                    Silence::watch(&plan.source).await,
                ))
            };
            let (current, leases, silence) = self.meanwhile(self.read(prepare)).await?;
            if let Some(obstacle) =
                Obstacle::of_users(&current).or_else(|| Obstacle::of_leases(leases.len()))
            {
                return Err(obstacle.into());
            }
            self.close_in().await?;
            place.note("Step 4 of 6: fencing etcd, and sealing the target");
            let attempt = target.hold().await?;
            let fenced_at = Instant::now();
            let sealed = timeout(FENCED_MAX, self.seal(&fence, attempt, leases, current)).await;
            if sealed
                .ok()
                .with_context(|| format!("the target wasn't sealed within {FENCED_MAX:?}"))??
            {
                return Ok((target.state(), silence, fenced_at));
            }
            fence.take_back().await?;
            place.note(
                "The users of etcd have just changed. etcd accepts writes again while the users are copied",
            );
        }
        bail!("the users or roles of etcd keep changing; pause whatever changes them")
    }

    /// Returns false if etcd has other users by now.
    async fn seal(
        &self,
        fence: &Fence<'_>,
        attempt: u64,
        known: Vec<Lease>,
        users: Users,
    ) -> Result<bool> {
        fence.raise().await?;
        let (revision, leases, stamp) = tokio::try_join!(
            self.catch_up(),
            self.final_leases(known),
            self.source.auth_stamp()
        )?;
        if !are_current(&users, stamp) {
            return Ok(false);
        }
        // With the alarm still there, nothing has changed since the reads above, or the revision shows it.
        ensure!(
            self.target.position().0 == revision && fence.is_raised().await?,
            "something has disarmed the alarm that fences etcd; pause whatever manages etcd"
        );
        self.target.seal(attempt, &leases, users).await?;
        Ok(true)
    }

    async fn final_leases(&self, known: Vec<Lease>) -> Result<Vec<Lease>> {
        let ids = self.source.lease_ids().await?;
        let is_trusted = |lease: &Lease| lease.ttl_seconds > 0 && ids.len() > LEASES_READ_AGAIN_MAX;
        let known = HashMap::<_, _>::from_iter(
            known
                .into_iter()
                .filter(is_trusted)
                .map(|lease| (lease.id, lease)),
        );
        let mut leases = self
            .source
            .leases(ids.iter().copied().filter(|id| !known.contains_key(id)))
            .await?;
        leases.retain(|lease| lease.ttl_seconds > 0);
        leases.extend(ids.iter().filter_map(|id| known.get(id)));
        Ok(leases)
    }

    /// Only a snapshot has the hashes of passwords.
    async fn current_users(&self, known: Option<Users>) -> Result<Users> {
        let stamp = self.source.auth_stamp().await?;
        // Without a stamp, nothing shows whether the users have changed since the first snapshot.
        match stamp.map(|_| known.unwrap_or_default()) {
            Some(users) if are_current(&users, stamp) => Ok(users),
            Some(_) | None => Ok(self
                .source
                .separate()
                .snapshot(self.place, false)
                .await?
                .file
                .users()?),
        }
    }
}

/// etcd 3.4 has no stamp.
fn are_current(users: &Users, stamp: Option<AuthStamp>) -> bool {
    stamp.is_none_or(|stamp| has_stamp(users, stamp))
}
