//! The options that name a user, as etcdctl has them.

use clap::{Arg, Args};

// Either field may contain the password.
#[derive(Args, derive_more::Debug)]
#[debug("LoginArgs {{ .. }}")]
pub(crate) struct LoginArgs {
    /// The user to log in as if the cluster rejects the request without a login. The user needs the
    /// role root. Without a password, the command prompts for one on a terminal.
    #[arg(
        long,
        value_name = "NAME[:PASSWORD]",
        env = "ETCDCTL_USER",
        hide_env_values = true
    )]
    pub(crate) user: Option<String>,
    /// The user's password. With this flag, a colon in --user is part of the name. Other users of
    /// this host can see flags in the process list, so prefer the environment variable.
    #[arg(
        long,
        env = "ETCDCTL_PASSWORD",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub(crate) password: Option<String>,
}

pub(super) fn describe_user(arg: Arg) -> Arg {
    arg.long_help(None).help(
        "The user to log in as. Without a password, the command prompts for one on a terminal",
    )
}
