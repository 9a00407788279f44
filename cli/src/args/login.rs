//! The options that name a user, as etcdctl has them.

use std::fmt;

use clap::{Arg, Args};

#[derive(Args)]
pub(crate) struct LoginArgs {
    /// User to log in as, if the cluster refuses the command otherwise. It needs the role root.
    /// Without a password, the command asks for it on a terminal.
    #[arg(
        long,
        value_name = "NAME[:PASSWORD]",
        env = "ETCDCTL_USER",
        hide_env_values = true
    )]
    pub(crate) user: Option<String>,
    /// Password of the user. With it, a colon is part of the name. Other users of this
    /// machine can see options, but not variables.
    #[arg(
        long,
        env = "ETCDCTL_PASSWORD",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub(crate) password: Option<String>,
}

/// Either field may contain the password.
impl fmt::Debug for LoginArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginArgs").finish_non_exhaustive()
    }
}

pub(super) fn describe_user(arg: Arg) -> Arg {
    arg.long_help(None)
        .help("User to log in as. Without a password, the command asks for it on a terminal")
}
