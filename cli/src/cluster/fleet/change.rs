//! The change that a run asks of each RaftCluster, and how the status shows its result.

use jiff::Timestamp;
use raftery_status::names::annotations::{RESTART, ROTATE_CA};
use raftery_status::names::conditions::CERTIFICATES_READY;
use serde_json::{Value, json};

use crate::args::{UpgradeArgs, version_numbers};
use crate::cluster::resource::{Condition, RaftCluster};

#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    Restart(Stamp),
    RotateCa { stamp: Stamp, to_the_end: bool },
    Upgrade(&'a UpgradeArgs),
}

/// Tells the requests of a run from earlier ones, so that the clusters themselves record how far it got.
#[derive(Clone, Copy)]
pub(crate) struct Stamp {
    since: Timestamp,
    value: Timestamp,
}

impl Stamp {
    pub(crate) fn new(since: Option<Timestamp>, now: Timestamp) -> Self {
        let now = now.round(jiff::Unit::Millisecond).unwrap_or(now);
        let since = since.unwrap_or(now);
        Self {
            since,
            value: now.max(since),
        }
    }

    /// A time in the future is somebody's mistake, and proves no recent request.
    fn covers(self, text: Option<&str>, now: Timestamp) -> bool {
        let time = text.and_then(|it| it.parse::<Timestamp>().ok());
        time.is_some_and(|it| (self.since..=self.value.max(now)).contains(&it))
    }
}

impl Change<'_> {
    /// Returns a merge patch of the RaftCluster.
    pub(super) fn patch(self) -> Value {
        let annotate =
            |key: &str, stamp: Stamp| json!({"metadata": {"annotations": {key: stamp.value}}});
        match self {
            Self::Restart(stamp) => annotate(RESTART, stamp),
            Self::RotateCa { stamp, .. } => annotate(ROTATE_CA, stamp),
            Self::Upgrade(args) => json!({"spec": {"version": args.to, "image": args.image}}),
        }
    }

    pub(super) fn describe(self, cluster: &RaftCluster) -> String {
        let action = match self {
            Self::Restart(_) => "restart".to_owned(),
            Self::RotateCa { .. } => return "rotate the CAs".to_owned(),
            Self::Upgrade(args) if self.corrects(cluster) => format!(
                "replace its unfinished upgrade with {}",
                args.image.as_ref().unwrap_or(&args.to)
            ),
            Self::Upgrade(args) => format!(
                "change from {} to {}",
                cluster
                    .status
                    .version
                    .as_deref()
                    .unwrap_or("an unknown version"),
                args.image.as_ref().unwrap_or(&args.to)
            ),
        };
        match cluster.spec.replicas() {
            ..3 => action + ", with an outage: it has fewer than three members",
            _ => action,
        }
    }

    pub(super) fn warning(self) -> Option<String> {
        let (Self::Upgrade(args), own) = (self, env!("CARGO_PKG_VERSION")) else {
            return None;
        };
        (version_numbers(&args.to) > version_numbers(own)).then(|| {
            format!(
                "Warning: {} is newer than this binary ({own}). Check the number, and upgrade \
                 the operator first.",
                args.to
            )
        })
    }

    pub(super) fn how_to_continue(self) -> String {
        match self {
            Self::Restart(stamp) | Self::RotateCa { stamp, .. } => {
                format!("run the same command with --since {}", stamp.since)
            }
            Self::Upgrade(_) => "run the same command again".to_owned(),
        }
    }

    pub(super) fn is_requested(self, cluster: &RaftCluster, now: Timestamp) -> bool {
        let (spec, status) = (&cluster.spec, &cluster.status);
        let has = |stamp: Stamp, key, handled: &Option<String>| {
            stamp.covers(cluster.annotation(key).or(handled.as_deref()), now)
        };
        match self {
            Self::Restart(stamp) => has(stamp, RESTART, &status.handled.restart),
            Self::RotateCa { stamp, .. } => has(stamp, ROTATE_CA, &status.handled.rotate_ca),
            Self::Upgrade(args) => {
                spec.version().or(status.version.as_deref()) == Some(&args.to)
                    && (spec.image == args.image || keeps_image(args))
            }
        }
    }

    /// Returns whether the operator has carried out the request.
    pub(super) fn is_applied(self, cluster: &RaftCluster, now: Timestamp) -> bool {
        let handled = &cluster.status.handled;
        match self {
            Self::Restart(stamp) => stamp.covers(handled.restart.as_deref(), now),
            Self::RotateCa { stamp, to_the_end } => {
                let certificates = cluster.condition(CERTIFICATES_READY, "True");
                stamp.covers(handled.rotate_ca.as_deref(), now)
                    && certificates.is_some_and(|it| {
                        !it.is_ca_rotation() || (it.is_ca_overlap() && !to_the_end)
                    })
            }
            Self::Upgrade(_) => !has_unfinished_upgrade(cluster),
        }
    }

    /// Returns whether the change replaces an upgrade that has failed or still runs. That is the way
    /// back from a bad image, so it must not wait for a ready cluster.
    pub(super) fn corrects(self, cluster: &RaftCluster) -> bool {
        let Self::Upgrade(args) = self else {
            return false;
        };
        let RaftCluster { spec, status, .. } = cluster;
        let returns_to_image =
            spec.image.is_none() && args.image.is_some() && args.image == status.image;
        status.version.is_some() && (has_unfinished_upgrade(cluster) || returns_to_image)
    }

    /// Returns whether the change waits for a fixed time, which may be days.
    pub(super) fn awaits_clients(self, cluster: &RaftCluster) -> bool {
        matches!(self, Self::RotateCa { .. })
            && cluster.is_at_rest()
            && cluster.find_condition(Condition::is_ca_overlap).is_some()
    }

    /// Returns whether an earlier restart has failed. Its cause may well break the next cluster too.
    pub(super) fn has_failed_before(self, cluster: &RaftCluster) -> bool {
        let (request, handled) = (cluster.annotation(RESTART), &cluster.status.handled.restart);
        matches!(self, Self::Restart(_))
            && request.is_some_and(|it| Some(it) != handled.as_deref())
            && cluster.has_failed_rollout()
    }

    pub(super) fn removes_image(self) -> bool {
        matches!(self, Self::Upgrade(args) if args.default_image)
    }

    /// Returns why the change doesn't suit this cluster, however healthy it is.
    pub(super) fn objection(self, cluster: &RaftCluster) -> Option<String> {
        match self {
            Self::Restart(_) => None,
            Self::RotateCa { .. } => cluster
                .find_condition(Condition::is_ca_rotation)
                .map(|_| "an earlier rotation has not finished".to_owned()),
            Self::Upgrade(args) if cluster.spec.image.is_some() && keeps_image(args) => {
                Some("it has spec.image; add --image or --default-image".to_owned())
            }
            Self::Upgrade(args) => {
                let (runs, to) = (cluster.status.version.as_ref()?, version_numbers(&args.to));
                if version_numbers(runs) <= to {
                    return None;
                }
                match &cluster.status.cluster_version {
                    Some(held) if to < version_numbers(&held.oldest_release) => Some(format!(
                        "its cluster version {} needs {} or later; to go back further, restore a \
                         snapshot into a new cluster",
                        held.current, held.oldest_release
                    )),
                    Some(held) if held.trial.is_some() => None,
                    Some(_) | None => (!args.allow_downgrade).then(|| {
                        format!("it runs the newer version {runs}; see --allow-downgrade")
                    }),
                }
            }
        }
    }
}

fn keeps_image(args: &UpgradeArgs) -> bool {
    args.image.is_none() && !args.default_image
}

fn has_unfinished_upgrade(RaftCluster { spec, status, .. }: &RaftCluster) -> bool {
    (spec.version()).is_some_and(|it| Some(it) != status.version.as_deref())
        || (spec.image.is_some() && spec.image != status.image)
}
