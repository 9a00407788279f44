//! The options of the commands that change many RaftClusters.

use std::time::Duration;

use clap::{Arg, ArgGroup, Args, value_parser};
use jiff::Timestamp;

use super::amounts::duration;
use super::kube::ClusterArgs;
use super::subject::DirectArgs;
use super::time::past_time;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("selection").multiple(true).conflicts_with("cluster"))]
pub(crate) struct FleetArgs {
    /// Select the RaftClusters that match this label selector, such as 'tier=test,team!=shop'.
    #[arg(short = 'l', long, value_name = "LABELS", group = "selection", value_parser = selector)]
    pub(crate) selector: Option<String>,
    /// Select all RaftClusters in the namespace.
    #[arg(long, group = "selection", conflicts_with = "selector")]
    all: bool,
    /// Select the RaftClusters in all namespaces.
    #[arg(short = 'A', long, group = "selection", conflicts_with = "namespace")]
    pub(crate) all_namespaces: bool,
    /// The maximum number of clusters that change at the same time.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
    pub(crate) max_concurrent: u16,
    /// Fail if a cluster makes no progress for this long.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = duration("1s", "7d"))]
    pub(crate) timeout: Duration,
    /// List what would happen to each cluster, and change nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) target: ClusterArgs,
}

impl FleetArgs {
    pub(crate) fn has_selection(&self) -> bool {
        self.selector.is_some() || self.all || self.all_namespaces
    }
}

#[derive(Debug, Args)]
#[command(mut_args(require_selection))]
pub(crate) struct LeverArgs {
    /// Resume a run that started at this time. Clusters that have received the request since then
    /// do not receive it again.
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub(crate) since: Option<Timestamp>,
    #[command(flatten)]
    pub(crate) fleet: FleetArgs,
}

/// Upgrades RaftClusters to another version, a few at a time.
///
/// The command sets spec.version, waits until all members run that version, and stops at the first
/// failure. It skips clusters that are paused, stopped or already unhealthy. If it is interrupted,
/// run the same command again to resume. Upgrade the operator first. If your manifests in Git
/// specify a version, change it there instead.
///
/// If the upgrade has a trial period (spec.options.upgradeDelay), the same command can roll it back
/// during that time. --finalize ends the trial early, also for a cluster without Kubernetes.
#[derive(Debug, Args)]
#[command(
    mut_args(require_finalize),
    after_help = "\
Examples:
  raftery upgrade demo -n shop --to 0.13.0
  raftery upgrade -A -l tier=test --to 0.13.0 --dry-run
  raftery upgrade -A --to 0.13.0 --max-concurrent 5
  raftery upgrade demo -n shop --finalize
  raftery upgrade --finalize --endpoint 10.0.0.1:2379"
)]
pub(crate) struct UpgradeArgs {
    /// The version that the members should run.
    #[arg(
        long, alias = "version", value_name = "VERSION", value_parser = version, required = false,
        required_unless_present = "finalize", default_value_if("finalize", "true", env!("CARGO_PKG_VERSION"))
    )]
    pub(crate) to: String,
    /// Also set spec.image to this image, which must contain that version.
    #[arg(long, value_parser = image)]
    pub(crate) image: Option<String>,
    /// Remove spec.image, so that the operator chooses the image.
    #[arg(long, conflicts_with = "image")]
    pub(crate) default_image: bool,
    /// Also downgrade clusters whose last upgrade is not on trial. The operator refuses a release
    /// that does not support the cluster version.
    #[arg(long)]
    pub(crate) allow_downgrade: bool,
    /// End the trial period of one cluster now. Its last upgrade can then no longer be rolled back.
    #[arg(long, conflicts_with_all = ["to", "image", "default_image", "allow_downgrade", "selection"])]
    pub(crate) finalize: bool,
    /// With --finalize, do not ask for confirmation.
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) fleet: FleetArgs,
    #[command(flatten, next_help_heading = "Connection, with --finalize")]
    pub(crate) direct: DirectArgs,
}

/// An upgrade of a RaftCluster would ignore these options.
fn require_finalize(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "yes" | "endpoint" => arg.conflicts_with("to"),
        _ => arg,
    }
}

/// Returns the three numbers of a version such as `0.10.0-rc.1`.
pub(crate) fn version_numbers(version: &str) -> Option<[u64; 3]> {
    let numbers = version.split('-').next()?.split('.');
    let numbers: Option<Vec<u64>> = numbers.map(|it| it.parse().ok()).collect();
    numbers?.try_into().ok()
}

/// A request for one cluster is stored without any wait, and would ignore these options.
fn require_selection(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "since" | "max_concurrent" | "timeout" | "dry_run" => {
            arg.requires("selection").conflicts_with("cluster")
        }
        _ => arg,
    }
}

/// An unset variable in a script must not select everything.
fn selector(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("expected labels, such as tier=test; to select every cluster, use --all or -A"),
        labels => Ok(labels.to_owned()),
    }
}

fn since(text: &str) -> Result<Timestamp, &'static str> {
    past_time(text).map_err(|_| "expected a past time with its zone, as the earlier run printed it, or an age such as '2h ago'")
}

fn version(text: &str) -> Result<String, &'static str> {
    let version = text.strip_prefix('v').unwrap_or(text);
    version_numbers(version).ok_or("expected a version with three numbers, such as 0.10.0")?;
    Ok(version.to_owned())
}

fn image(text: &str) -> Result<String, &'static str> {
    match text.is_empty() || text.contains(char::is_whitespace) {
        true => Err("expected the name of an image; to remove spec.image, use --default-image"),
        false => Ok(text.to_owned()),
    }
}
