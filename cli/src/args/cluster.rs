//! The commands that use the Kubernetes API. Three of them also take endpoints.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::fleet::LeverArgs;
use super::kube::{ClusterArgs, KubeArgs};
use super::status::StatusArgs;
use super::subject::DirectArgs;
use super::values::{Output, cluster_name, pod_name};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Shows a cluster's members and problems, and what to do next.
    ///
    /// SCORE adds up a member's verdicts, from -1000 (worst) to 1000 (best). SLOWNESS shows whether it is
    /// slow at the moment, from 1 (not slow) to 100. Both compare the members with each other. DISK is
    /// the capacity of its volume, and FREE the space that is left. The latencies and the error rate
    /// cover the last 30 seconds, and are compared with absolute limits.
    ///
    /// For a RaftCluster, the command shows the status that the operator has stored, and says if that
    /// is stale. Except with -A, it also queries the members through port-forwards.
    ///
    /// Without --exit-code, the exit code is 0 whenever a status can be shown.
    #[command(after_help = "\
Examples:
  raftery status                  the only RaftCluster of the current namespace
  raftery status demo -n shop
  raftery status -A               one line for each RaftCluster of all namespaces
  raftery status 127.0.0.1:2379   a cluster without Kubernetes
  raftery status --exit-code      fails if the cluster has a problem")]
    Status {
        #[command(flatten)]
        view: ViewArgs,
        #[command(flatten)]
        options: StatusArgs,
        #[command(flatten)]
        direct: DirectArgs,
    },
    /// Shows the operator's next step, or what it is waiting for.
    ///
    /// For a paused cluster, the command shows what the operator would do.
    #[command(after_help = "\
Examples:
  raftery plan demo -n shop")]
    Plan(ViewArgs),
    /// Shows the state and the score of each member.
    ///
    /// SCORE and SLOWNESS are as in `status`. The member with RANK 1 is the preferred leader.
    #[command(after_help = "\
Examples:
  raftery member health demo -n shop
  raftery member health --endpoint node-1:2379")]
    #[command(name = "health", visible_alias = "members", hide = true)]
    Members {
        #[command(flatten)]
        view: ViewArgs,
        #[command(flatten)]
        direct: DirectArgs,
    },
    /// Asks the operator to replace a member and delete its volume.
    ///
    /// The new member copies the data from the leader, so use `recover` instead if the quorum is
    /// lost. The command sets the annotation raftery.dev/replace and does not wait for the result.
    #[command(after_help = "\
Examples:
  raftery member replace demo-1 -n shop
  raftery member replace 8e9e05c52164694d")]
    #[command(hide = true)]
    Replace {
        /// Cancel an unfinished request to replace another member.
        #[arg(long)]
        force: bool,
        /// Do not ask before the data of a quarantined member is discarded.
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        target: MemberArgs,
    },
    /// Asks the operator for a rolling restart of all pods.
    ///
    /// Unless spec.image is set, the new pods pull their image from the repository that the Helm
    /// chart currently specifies (nodeImage.repository). Their version does not change.
    ///
    /// The command sets the annotation raftery.dev/restart. For a single cluster, it does not wait
    /// for the result. With -l, --all or -A, it restarts a few clusters at a time, waits for each,
    /// and stops at the first failure. It then skips clusters that are paused, stopped or already
    /// unhealthy.
    #[command(after_help = "\
Examples:
  raftery restart demo -n shop
  raftery restart -A -l tier=test --dry-run
  raftery restart -A --since '2h ago'    resumes an interrupted run")]
    Restart(LeverArgs),
    /// Transfers leadership to a member.
    ///
    /// For a RaftCluster, the command sets the annotation raftery.dev/transfer and does not wait
    /// for the result. With endpoints, it sends the request to the leader and waits. If
    /// authentication is enabled, this requires the role root.
    #[command(after_help = "\
Examples:
  raftery member transfer demo-2 -n shop
  raftery member transfer node-2 --endpoint node-1:2379")]
    #[command(hide = true)]
    Transfer {
        #[command(flatten)]
        target: MemberArgs,
        #[command(flatten)]
        direct: DirectArgs,
    },
    /// Asks the operator to rotate its certificate authorities (CAs).
    ///
    /// The rotation has three steps. First, the members trust both the old and the new CAs. Then
    /// the operator replaces all certificates. Finally, it removes the old CAs. No member restarts.
    /// After each of the first two steps, clients have spec.tls.caOverlap (24 hours by default) to
    /// reload the Secret CLUSTER-client. Old certificates are accepted until the last step.
    ///
    /// You do not need this command to renew certificates, and it does not change Secrets that you
    /// provide. It sets the annotation raftery.dev/rotate-ca. For a single cluster, it does not
    /// wait for the result. With -l, --all or -A, it works on a few clusters at a time, waits until
    /// their members trust the new CAs, and stops at the first failure.
    #[command(after_help = "\
Examples:
  raftery rotate-ca demo -n shop
  raftery status demo -n shop       shows the current step in the condition CertificatesReady
  raftery rotate-ca -A -l tier=test")]
    RotateCa {
        /// Wait until each cluster has removed its old CAs, which takes twice its
        /// spec.tls.caOverlap.
        #[arg(long, requires = "selection", conflicts_with = "cluster")]
        to_the_end: bool,
        #[command(flatten)]
        args: LeverArgs,
    },
}

impl ClusterCommand {
    pub(crate) fn kube(&self) -> &KubeArgs {
        match self {
            Self::Status { view, .. } | Self::Plan(view) | Self::Members { view, .. } => {
                &view.target.kube
            }
            Self::Restart(args) | Self::RotateCa { args, .. } => &args.fleet.target.kube,
            Self::Replace { target, .. } | Self::Transfer { target, .. } => &target.kube,
        }
    }

    pub(crate) fn is_for_all_namespaces(&self) -> bool {
        match self {
            Self::Status { view, .. } | Self::Plan(view) | Self::Members { view, .. } => {
                view.all_namespaces
            }
            Self::Restart(args) | Self::RotateCa { args, .. } => args.fleet.all_namespaces,
            Self::Replace { .. } | Self::Transfer { .. } => false,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ViewArgs {
    /// Show the RaftClusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with = "cluster")]
    pub(crate) all_namespaces: bool,
    /// The output format. `status`, `plan` and `member health` print the same JSON and YAML. With -A, the
    /// clusters are listed in the field `items`.
    #[arg(short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"], value_enum, default_value = "table")]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) target: ClusterArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The RaftCluster, as NAME or raftcluster/NAME.
    #[arg(value_name = "NAME", value_parser = cluster_name)]
    pub(crate) cluster: String,
    /// The ID or pod of the surviving member to recover from [default: the member with the newest
    /// data].
    #[arg(long, value_name = "ID", value_parser = pod_name)]
    pub(crate) member: Option<String>,
    /// Accept the data loss without a confirmation prompt.
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}

#[derive(Debug, Args)]
pub(crate) struct EnvArgs {
    /// The directory for the files [default: ~/.kube/raftery/API_SERVER/NAMESPACE/CLUSTER, or its
    /// subdirectory users/USER with --user].
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Use the permissions of this user from spec.auth.users instead of full access.
    ///
    /// The command uses the certificate in the Secret CLUSTER-user-USER. If the cluster's
    /// clientAccess is TLS or Plaintext, it also saves the user's password, and sets ETCDCTL_USER
    /// and ETCDCTL_PASSWORD.
    #[arg(long)]
    pub(crate) user: Option<String>,
    #[command(flatten)]
    pub(crate) target: ClusterArgs,
}

#[derive(Debug, Args)]
pub(crate) struct MemberArgs {
    /// The member, as NAME, pod/NAME or ID.
    #[arg(value_parser = pod_name)]
    pub(crate) member: String,
    /// The RaftCluster [default: the one that has this member].
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    pub(crate) cluster: Option<String>,
    #[command(flatten)]
    kube: KubeArgs,
}
