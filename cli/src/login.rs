//! Takes a user's name and password from the options, or from the terminal.

use std::io::{self, IsTerminal};

use anyhow::{Context, Result, ensure};
use raftery_client::User;

use crate::args::LoginArgs;

/// Returns `None` if no user is named. May ask on the terminal, so call it before progress is shown.
pub(crate) fn user(args: &LoginArgs) -> Result<Option<User>> {
    Ok(name_and_password(args)?.map(|(name, password)| User::new(name, password)))
}

/// Like [`user`], for commands that work without a login: `$ETCDCTL_USER` without a password is ignored.
pub(crate) fn user_unless_inherited(args: &LoginArgs) -> Result<Option<User>> {
    let is_inherited = args.user == std::env::var("ETCDCTL_USER").ok();
    let has_password = args.password.as_ref().is_some_and(|it| !it.is_empty())
        || args.user.as_ref().is_some_and(|it| it.contains(':'));
    match is_inherited && !has_password {
        true => Ok(None),
        false => user(args),
    }
}

/// Returns the name that a suggested command needs in `--user`.
pub(crate) fn name_to_type(user: Option<&User>) -> Option<String> {
    let name = user?.name();
    let inherited = std::env::var("ETCDCTL_USER").unwrap_or_default();
    let is_inherited = inherited == name || inherited.split(':').next() == Some(name);
    (!is_inherited).then(|| name.to_owned())
}

fn name_and_password(args: &LoginArgs) -> Result<Option<(String, String)>> {
    let [user, password] =
        [&args.user, &args.password].map(|text| text.as_deref().filter(|text| !text.is_empty()));
    let Some(user) = user else {
        return Ok(None);
    };
    Ok(Some(
        match password.map(|it| (user, it)).or(user.split_once(':')) {
            Some((name, password)) => (name.to_owned(), password.to_owned()),
            None => (user.to_owned(), ask_for_password()?),
        },
    ))
}

fn ask_for_password() -> Result<String> {
    ensure!(
        io::stdin().is_terminal(),
        "--user or $ETCDCTL_USER has no password, and there is no terminal to prompt for it; set \
         $ETCDCTL_PASSWORD"
    );
    rpassword::prompt_password("Password: ")
        .context("cannot ask for the password; set $ETCDCTL_PASSWORD")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_and_password_are_split_as_by_etcdctl() {
        for (user, password, expected) in [
            ("", "left over", None),
            ("root:a:b", "", Some(("root", "a:b"))),
            ("root:", "", Some(("root", ""))),
            ("system:a", "b", Some(("system:a", "b"))),
        ] {
            let args = LoginArgs {
                user: Some(user.to_owned()),
                password: Some(password.to_owned()),
            };
            let found = name_and_password(&args).unwrap();
            let found = found.as_ref().map(|it| (&*it.0, &*it.1));
            assert_eq!(found, expected);
        }
    }
}
