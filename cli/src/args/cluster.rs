//! The commands that use the Kubernetes API.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Shows the members and conditions of a RaftCluster, and what to do next.
    ///
    /// SCORE is a member's long-term score, from -1000 (worst) to 1000 (best). DISK is the
    /// capacity of its volume.
    #[command(after_help = "\
Examples:
  raftery status                  the only RaftCluster of the current namespace
  raftery status demo -n shop")]
    Status(ClusterArgs),
    /// Shows what the operator does next, or what it waits for.
    ///
    /// For a paused cluster, shows what the operator would do.
    #[command(after_help = "\
Examples:
  raftery plan demo -n shop")]
    Plan(ClusterArgs),
    /// Lists the members with their IDs, scores and volume claims.
    ///
    /// SCORE is the long-term score, from -1000 (worst) to 1000 (best). FAST tells whether a member
    /// is slow at the moment, from 1 (not slow) to 100. RANK 1 is the preferred leader.
    #[command(after_help = "\
Examples:
  raftery members demo -n shop")]
    Members(ClusterArgs),
    /// Asks the operator to replace a member and to delete its disk.
    ///
    /// The new member copies the data from the leader, so this cannot restore a lost quorum.
    /// Sets the annotation raftery.dev/replace and does not wait for the result.
    #[command(after_help = "\
Examples:
  raftery replace demo-1 -n shop
  raftery replace 8e9e05c52164694d")]
    Replace {
        /// Withdraw an unfinished request to replace another member.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        target: MemberArgs,
    },
    /// Asks the operator to restart all pods, one at a time.
    ///
    /// Sets the annotation raftery.dev/restart and does not wait for the result.
    #[command(after_help = "\
Examples:
  raftery restart demo -n shop")]
    Restart(ClusterArgs),
    /// Asks the operator to make a member the leader.
    ///
    /// Sets the annotation raftery.dev/transfer and does not wait for the result.
    #[command(after_help = "\
Examples:
  raftery transfer demo-2 -n shop")]
    Transfer(MemberArgs),
    /// Asks the operator to replace its certificate authorities (CAs), for example after a key leaked.
    ///
    /// The members first trust both the old and the new CAs. Then all certificates are replaced,
    /// and finally the old CAs are dropped. No member restarts. After each of the first two steps,
    /// clients have spec.tls.caOverlap (24 hours by default) to load the Secret CLUSTER-client
    /// again. Old certificates work until the last step.
    ///
    /// Certificates are renewed without this command. It does not change your own Secrets.
    /// Sets the annotation raftery.dev/rotate-ca and does not wait for the result.
    #[command(after_help = "\
Examples:
  raftery rotate-ca demo -n shop
  raftery status demo -n shop       the condition CertificatesReady shows the step")]
    RotateCa(ClusterArgs),
}

impl ClusterCommand {
    pub(crate) fn kube(&self) -> &KubeArgs {
        match self {
            Self::Status(args)
            | Self::Plan(args)
            | Self::Members(args)
            | Self::Restart(args)
            | Self::RotateCa(args) => &args.kube,
            Self::Replace { target, .. } | Self::Transfer(target) => &target.kube,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    /// Name of the RaftCluster [default: the only one in the namespace].
    pub(crate) cluster: Option<String>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}

#[derive(Debug, Args)]
pub(crate) struct EnvArgs {
    /// Directory for the files [default: ~/.kube/raftery/API_SERVER/NAMESPACE/CLUSTER].
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) target: ClusterArgs,
}

#[derive(Debug, Args)]
pub(crate) struct MemberArgs {
    /// Pod name or ID of the member.
    pub(crate) member: String,
    #[command(flatten)]
    kube: KubeArgs,
}

#[derive(Debug, Default, Args)]
pub(crate) struct KubeArgs {
    /// Namespace of the RaftCluster [default: that of the context].
    #[arg(short, long)]
    pub(crate) namespace: Option<String>,
    /// Context in the kubeconfig [default: the current one].
    #[arg(long)]
    pub(crate) context: Option<String>,
    /// The kubeconfig file [default: $KUBECONFIG, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    pub(crate) kubeconfig: Option<PathBuf>,
}
