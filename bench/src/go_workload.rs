//! The workloads of the load generator in Go.

use clap::ValueEnum;

/// A workload of Go's client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum GoWorkload {
    /// All callers overwrite keys
    Put,
    /// All callers read keys, linearizable
    Get,
    /// 16 callers overwrite keys, and 256 watchers receive each change
    Watch,
    /// A put on an idle cluster
    OnePut,
    /// A keep-alive on an idle cluster
    OneKeepAlive,
    /// The requests of kube-apiserver, at a fixed rate
    Kubernetes,
}

impl GoWorkload {
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "linearizable get",
            Self::Watch => "events, 256 watchers",
            Self::OnePut => "lone put",
            Self::OneKeepAlive => "lone keep-alive",
            Self::Kubernetes => "Kubernetes' load",
        }
    }
}
