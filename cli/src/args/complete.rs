//! Completes the arguments of `kubectl raftery`. For that, kubectl runs the binary `kubectl_complete-raftery`.

use clap::Command;

use super::habits::{find, needs_value};

/// Returns a line for each word that can replace the last one. Without any, the shell offers files.
pub(super) fn candidates(mut root: Command, words: &[String]) -> String {
    root.build();
    let Some((begun, before)) = words.split_last() else {
        return String::new();
    };
    let command = before
        .iter()
        .fold(&root, |it, word| it.find_subcommand(word).unwrap_or(it));
    let flags = Vec::from_iter(command.get_arguments().filter(|it| !it.is_hide_set()));
    let names: Vec<String> = match before.last().and_then(|it| find(&flags, it)) {
        Some(found @ (flag, _)) if needs_value(found) => {
            let values = flag.get_possible_values();
            values.iter().map(|it| it.get_name().to_owned()).collect()
        }
        _ if begun.starts_with('-') => flags
            .iter()
            .filter_map(|it| Some(format!("--{}", it.get_long()?)))
            .collect(),
        _ => {
            let shown = command.get_subcommands().filter(|it| !it.is_hide_set());
            shown.map(|it| it.get_name().to_owned()).collect()
        }
    };
    names
        .into_iter()
        .filter(|it| it.starts_with(begun.as_str()))
        .map(|it| it + "\n")
        .collect()
}
