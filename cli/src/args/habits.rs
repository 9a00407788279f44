//! Accepts the spellings that clap does not: flags before the command, `--flag=true`, repeated endpoints, the short names
//! of commands, and a flag for a positional argument or the reverse.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::{Arg, Command};

use super::shared::STAND_IN;

/// Words that stand for a subcommand, each with its command and its name there.
const ALIASES: [(&str, [&str; 2]); 5] = [
    ("members", ["member", "health"]),
    ("replace", ["member", "replace"]),
    ("transfer", ["member", "transfer"]),
    ("scores", ["ledger", "scores"]),
    ("rewards", ["ledger", "tail"]),
];

/// Returns the command line in the form that clap parses. `words` begins with the name of the binary.
pub(super) fn normalize(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let mut rest = VecDeque::from(words);
    let (mut path, mut moved) = (Vec::from_iter(rest.pop_front()), Vec::new());
    let (mut command, mut known) = (root, Vec::new());
    // `get` has all flags that select a cluster or a format.
    let shared = Vec::from_iter(root.find_subcommand("get").unwrap_or(root).get_arguments());
    while command.has_subcommands()
        && let Some(word) = rest.front().map(|it| it.to_string_lossy().into_owned())
    {
        if let Some((_, [parent, name])) = ALIASES
            .into_iter()
            .find(|it| std::ptr::eq(command, root) && it.0 == word)
        {
            rest[0] = name.into();
            rest.push_front(parent.into());
        } else if word == "help" {
            moved.clear();
            path.extend(rest.pop_front());
        } else if word == "version" && path.len() + rest.len() == 2 {
            path.push("--version".into());
            return path;
        } else if let Some(below) = command.find_subcommand(&word) {
            command = below;
            known.splice(..0, below.get_arguments());
            path.extend(rest.pop_front());
        } else if !word.starts_with('-') {
            // The error must name the unknown command, and not a flag before it.
            moved.clear();
            break;
        } else if ["--", "-h", "--help", "-V", "--version"].contains(&word.as_str()) {
            break;
        } else {
            let own = find(&known, &word);
            let is_value = |it: &OsString| {
                command.find_subcommand(it).is_none() && !it.to_string_lossy().starts_with('-')
            };
            let has_value = match own.or(find(&shared, &word)) {
                Some(flag) => needs_value(flag),
                None => !word.contains('=') && rest.get(1).is_some_and(is_value),
            };
            let count = rest.len().min(1 + usize::from(has_value));
            let list = if own.is_some() { &mut path } else { &mut moved };
            list.extend(rest.drain(..count));
        }
    }
    moved.extend(rest);
    path.extend(normalize_arguments(&known, moved));
    path
}

/// Does the same for the words that follow the command.
fn normalize_arguments(known: &[&Arg], words: Vec<OsString>) -> Vec<OsString> {
    let (mut words, mut all) = (words.into_iter(), Vec::<OsString>::new());
    let (mut endpoints, mut stand_in, mut positions) = (Vec::new(), None, Vec::new());
    let mut takes_prefix = [STAND_IN, "name", "prefix"]
        .iter()
        .all(|id| known.iter().any(|it| it.get_id() == *id));
    let mut is_escaped = false;
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        let Some((flag, attached)) = find(known, &text).filter(|_| !is_escaped) else {
            if is_escaped || text == "-" || !text.starts_with('-') {
                positions.push(all.len());
            }
            is_escaped |= text == "--";
            all.push(word);
            continue;
        };
        let (id, is_switch) = (flag.get_id().as_str(), !flag.get_action().takes_values());
        takes_prefix &= id != "prefix" && id != "patterns";
        let separate = needs_value((flag, attached))
            .then(|| words.next())
            .flatten();
        let value = attached
            .strip_prefix('=')
            .or(separate.as_ref().and_then(|it| it.to_str()));
        match (id, value.filter(|it| !it.starts_with('-'))) {
            (_, Some("true")) if is_switch => all.push(text.trim_end_matches("=true").into()),
            (_, Some("false")) if is_switch => {}
            ("endpoint", Some(list)) => endpoints.push(list.to_owned()),
            (STAND_IN, Some(value)) if stand_in.is_none() => {
                stand_in = Some((flag, value.to_owned()));
            }
            _ => all.extend([word].into_iter().chain(separate)),
        }
    }
    let mut flags = Vec::<OsString>::new();
    if !endpoints.is_empty() {
        flags.push(format!("--endpoint={}", endpoints.join(",")).into());
    }
    // Neither a RaftCluster nor an address looks like this.
    let is_prefix = |it: &str| it.starts_with('/') || (it.ends_with('/') && !it.contains(':'));
    if let Some(at) =
        positions.pop_if(|at| takes_prefix && all[*at].to_str().is_some_and(is_prefix))
    {
        flags.push(format!("--prefix={}", all.remove(at).display()).into());
    }
    // A name must not pass for a file or a member that is missing. Without the name, clap reports that argument.
    let count = known.iter().filter(|it| it.is_positional()).count();
    if let Some((flag, mut word)) = stand_in.filter(|_| positions.len() + 1 >= count) {
        // If the argument is there too, the flag stays, so that clap reports the conflict.
        if positions.len() >= count {
            word = format!("--{}={word}", flag.get_long().unwrap_or_default());
        }
        all.insert(positions.first().copied().unwrap_or(0), word.into());
    }
    flags.extend(all);
    flags
}

/// Returns the flag that a word names, and the rest of the word. Of several short flags, it returns the last one.
pub(super) fn find<'a, 'b>(known: &[&'a Arg], word: &'b str) -> Option<(&'a Arg, &'b str)> {
    if let Some(long) = word.strip_prefix("--") {
        let (name, rest) = long.split_at(long.find('=').unwrap_or(long.len()));
        let has_alias = |it: &Arg| it.get_all_aliases().unwrap_or_default().contains(&name);
        let flag = known
            .iter()
            .find(|it| it.get_long() == Some(name) || has_alias(it))?;
        return Some((*flag, rest));
    }
    let mut letters = word.strip_prefix('-')?.chars();
    loop {
        let name = letters.next()?;
        let names = |it: &Arg| it.get_short_and_visible_aliases().unwrap_or_default();
        let flag = *known.iter().find(|it| names(it).contains(&name))?;
        let rest = letters.as_str();
        if flag.get_action().takes_values() || rest.is_empty() || rest.starts_with('=') {
            return Some((flag, rest));
        }
    }
}

/// Returns true if the next word is the value of this result of [`find`].
pub(super) fn needs_value((flag, rest): (&Arg, &str)) -> bool {
    rest.is_empty() && flag.get_action().takes_values() && !flag.is_require_equals_set()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;

    #[test]
    fn other_spellings_become_those_of_clap() {
        let root = Cli::command_as("raftery");
        for (typed, expected) in [
            ("--endpoints a -wjson get k", "get --endpoint=a -wjson k"),
            ("--user get --hex put k v", "put --user get --hex k v"),
            ("--key=k member -w json list", "member list --key=k -w json"),
            ("-n shop status demo", "status -n shop demo"),
            ("get k --prefix=true --hex=false", "get k --prefix"),
            ("put k -- --hex=true", "put k -- --hex=true"),
            (
                "put k v --password --hex=true",
                "put k v --password --hex=true",
            ),
            ("usage --prefix=true", "usage --prefix=true"),
            ("ledger -o json scores", "ledger -o json scores"),
            ("--unknown get k", "get --unknown k"),
            ("--help get", "--help get"),
            ("version", "--version"),
            (
                "--endpoints a get k --endpoints=b,c",
                "get --endpoint=a,b,c k",
            ),
            ("-n shop replace demo-1", "member replace -n shop demo-1"),
            ("help members", "help member health"),
            ("-n shop help scores", "help ledger scores"),
            ("get members", "get members"),
            ("--cluster demo scores", "ledger scores demo"),
            ("get k --cluster demo", "get k --cluster demo"),
            ("restore -yn shop --cluster demo", "restore demo -yn shop"),
            ("import a.db --cluster=demo", "import demo a.db"),
            ("import --cluster demo", "import"),
            (
                "ledger why --cluster demo -n shop a",
                "ledger why -n shop demo a",
            ),
            ("restart --cluster=-A", "restart --cluster=-A"),
            ("compact --rev 5", "compact 5"),
            (
                "rewind /shop/ --cluster demo",
                "rewind --prefix=/shop/ demo",
            ),
            ("rewind demo/ --match a", "rewind demo/ --match a"),
            ("usage http://a:1/", "usage http://a:1/"),
            ("backup restore /b", "backup restore /b"),
        ] {
            let words = ["raftery"].into_iter().chain(typed.split(' '));
            let words = normalize(&root, words.map(Into::into).collect());
            assert_eq!(words[1..].join(" ".as_ref()), expected);
        }
    }
}
