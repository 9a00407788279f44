//! etcd's way to restore: somebody has put a restored directory `member` beside a member's own data.
//!
//! A sole member adopts it, as etcd would. A member of a larger cluster cannot know that the others were restored too,
//! so it refuses to start, and prints both ways on.

use raftery_config::{ClusterStart, NodeConfig, Remedy};
use raftery_etcd_file::EtcdMembers;
use raftery_fs::RealFs;
use raftery_replica::data::arrival::Arrival;
use raftery_replica::data::foreign_data;
use raftery_replica::data::foreign_data::has_source;
use raftery_replica::data::marker;
use raftery_replica::data::refusal::DataDirError;
use raftery_replica::data::set_aside;
use raftery_replica::data::stored::Stored;
use tracing::warn;

use crate::error::RunError;
use crate::first_start::{self, FirstStart};

const UNREADABLE: &str = "This user cannot read it";

/// Sets the member's data aside if it adopts a restored directory, and returns how the blank node then starts.
/// Changes nothing before it has checked the restored data completely. This blocks.
pub(crate) async fn adopt(config: &NodeConfig) -> Result<Option<FirstStart>, RunError> {
    let dir = &config.data_dir;
    if config.start == ClusterStart::Managed
        || Arrival::find(dir) != Some(Arrival::Restored)
        || !foreign_data::has_own_data(&RealFs, config).map_err(RunError::DataDir)?
    {
        return Ok(None);
    }
    let mut in_place = config.clone();
    (in_place.import.file, in_place.import.is_awaited) = (None, false);
    if !has_source(&in_place) {
        return Err(refusal(config, UNREADABLE, None));
    }
    let first = first_start::check(&in_place, false).await;
    let first = first.map_err(|error| {
        let why = format!("It is unusable: {:#}", anyhow::Error::new(error));
        refusal(config, &why, None)
    })?;
    let Some(source) = &first.source else {
        return Err(refusal(config, UNREADABLE, None));
    };
    let revision = source.description().revision;
    let is_swapped_in =
        marker::is_lost(&RealFs, dir) || source.own_cluster.as_ref().is_some_and(is_fresh_restore);
    let why = if !Stored::read(config).is_some_and(|it| it.is_sole_member()) {
        "Only the sole member of a cluster adopts it by itself. Before you restore, stop all members, and give each \
         a restored directory"
    } else if !is_swapped_in {
        "etcd has run on it, and may have created it after it was started here by mistake"
    } else if in_place.import != config.import {
        "The flags ask for another import"
    } else {
        warn!(
            "this sole member adopts the restored directory {}, and sets its own data aside. The cluster returns to \
             revision {revision}",
            dir.join("member").display()
        );
        set_aside::run(&RealFs, config).map_err(RunError::DataDir)?;
        return Ok(Some(first));
    };
    Err(refusal(config, why, Some(revision)))
}

/// After a restore, the log has one entry for each member. etcd adds more when it starts.
fn is_fresh_restore(etcd: &EtcdMembers) -> bool {
    (1..=etcd.members.len() as u64).contains(&etcd.applied_index)
}

/// `revision` is that of the restored data, if it can be imported.
fn refusal(config: &NodeConfig, why: &str, revision: Option<i64>) -> RunError {
    let (dir, name) = (&config.data_dir, &config.name);
    let mut keep = Remedy::to("keep the present data").run(set_aside::move_member_command(dir));
    if marker::is_required(&RealFs, dir) {
        keep = keep.run(marker::renewal_command(dir));
    }
    let mut advice = format!("{why}. {}", keep.start([name]));
    if let Some(revision) = revision {
        let goal = format!("restore it, which returns the cluster to revision {revision}");
        let restore = Remedy::to(goal).set_data_aside(dir);
        let restore = match config.import.file.is_some() || config.import.is_awaited {
            true => restore.start_with(name, "--import-file= --wait-for-import=false"),
            false => restore.start([name]),
        };
        advice = format!("{advice} {restore}");
    }
    let dir = dir.clone();
    DataDirError::RestoredBesideData { dir, advice }.into()
}
