//! The options of the commands that take a RaftCluster or endpoints.

use std::path::PathBuf;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Arg, Args};

use super::login::{LoginArgs, describe_user};
use super::node::NodeArgs;

// No variable that is meant for etcdctl may break or redirect a command for a RaftCluster.
#[derive(Debug, Args)]
#[command(
    mut_arg("endpoint", describe_endpoint),
    mut_arg("user", describe_user),
    mut_args(allow_empty_file)
)]
pub(crate) struct DirectArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    pub(crate) login: LoginArgs,
}

impl DirectArgs {
    /// The endpoint is set only if it was typed.
    pub(crate) fn node(&self) -> NodeArgs {
        let mut node = self.node.clone();
        for file in [&mut node.cacert, &mut node.cert, &mut node.key] {
            file.take_if(|path| path.as_os_str().is_empty());
        }
        node
    }
}

fn describe_endpoint(arg: Arg) -> Arg {
    arg.env(None).long_help(None).help(
        "The client URLs of members, separated by commas, to use instead of a RaftCluster. Unless a RaftCluster or an \
         option of Kubernetes is named, the default is $RAFTERY_ENDPOINT or $ETCDCTL_ENDPOINTS, which `kubectl raftery` \
         ignores. Without these variables and a kubeconfig, it is 127.0.0.1:2379",
    )
}

fn allow_empty_file(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "cacert" | "cert" | "key" => {
            arg.value_parser(OsStringValueParser::new().map(PathBuf::from))
        }
        _ => arg,
    }
}
