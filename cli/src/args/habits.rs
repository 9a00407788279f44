//! Accepts two spellings that etcdctl allows and clap does not: flags before the command, and `--flag=true`.

use std::ffi::OsString;

use clap::{Arg, Command};

/// Returns the command line in the form that clap parses. `words` begins with the name of the binary.
pub(super) fn normalize(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let mut words = words.into_iter().peekable();
    let (mut path, mut flags) = (Vec::from_iter(words.next()), Vec::new());
    let mut command = root;
    // `get` has all flags that select a cluster or a format.
    let shared = root.find_subcommand("get").unwrap_or(root);
    while command.has_subcommands()
        && let Some(word) = words.peek().and_then(|it| it.to_str())
    {
        if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            path.extend(words.next());
        } else if let (None, Some((flag, value))) = (find(command, word), find(shared, word)) {
            let has_separate_value = flag.get_action().takes_values() && value.is_none();
            flags.extend(words.by_ref().take(1 + usize::from(has_separate_value)));
        } else {
            break;
        }
    }
    let mut rest = flags.into_iter().chain(words).peekable();
    while let Some(word) = rest.next_if(|it| *it != "--") {
        let text = word.to_str().unwrap_or_default();
        let switch = find(command, text).filter(|(flag, _)| !flag.get_action().takes_values());
        match switch.and_then(|(_, value)| value) {
            Some("=true") => path.push(text.trim_end_matches("=true").into()),
            Some("=false") => {}
            _ => path.push(word),
        }
    }
    path.extend(rest);
    path
}

/// Returns the flag that a word names, and the rest of the word if it contains a value.
fn find<'a, 'b>(command: &'a Command, word: &'b str) -> Option<(&'a Arg, Option<&'b str>)> {
    let mut flags = command.get_arguments();
    let (flag, rest) = match word.strip_prefix("--") {
        Some(long) => {
            let (name, rest) = long.split_at(long.find('=').unwrap_or(long.len()));
            let names = |it: &'a Arg| it.get_long_and_visible_aliases().unwrap_or_default();
            (flags.find(|it| names(it).contains(&name))?, rest)
        }
        None => {
            let mut letters = word.strip_prefix('-')?.chars();
            let name = letters.next()?;
            let names = |it: &Arg| it.get_short_and_visible_aliases().unwrap_or_default();
            let flag = flags.find(|it| names(it).contains(&name))?;
            (flag, letters.as_str())
        }
    };
    Some((flag, Some(rest).filter(|it| !it.is_empty())))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn flags_move_behind_the_command() {
        let root = Cli::command();
        for (typed, expected) in [
            ("--endpoints a -wjson get k", "get --endpoints a -wjson k"),
            ("--user get --hex put k v", "put --user get --hex k v"),
            ("--key=k member -w json list", "member list --key=k -w json"),
            ("-n shop status demo", "status -n shop demo"),
            ("get k --prefix=true --hex=false", "get k --prefix"),
            ("put k -- --hex=true", "put k -- --hex=true"),
            ("usage --prefix=true", "usage --prefix=true"),
            ("ledger -o json scores", "ledger -o json scores"),
            ("--unknown get k", "--unknown get k"),
            ("--help get", "--help get"),
        ] {
            let words = ["raftery"].into_iter().chain(typed.split(' '));
            let words = normalize(&root, words.map(Into::into).collect());
            assert_eq!(words[1..].join(" ".as_ref()), expected);
        }
    }
}
