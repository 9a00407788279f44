//! Lays out `--help`: commands by task, the flags for connections apart, and lines that fit a terminal.

use std::io::{self, Write};

use clap::error::ErrorKind;
use clap::{Arg, Command};

use crate::output::{fill, has_colours};

/// Each heading begins with "Commands", by which the scripts in hack/ find the lists.
const GROUPS: [(&str, &str); 6] = [
    ("to get started", "playground env completion"),
    ("for keys", "get put del watch compact quota"),
    ("to inspect", "status console usage ledger report"),
    ("to operate", "member plan restart upgrade rotate-ca"),
    (
        "to undo and recover",
        "history rewind restore recover accept-loss backup snapshot",
    ),
    ("to migrate", "import move"),
];
const CONNECTION_FLAGS: &str = "cluster endpoint namespace user";
/// `-h` leaves these out.
const RARE_CONNECTION_FLAGS: &str = "context kubeconfig cacert cert key password dial-timeout command-timeout \
                                     insecure-skip-tls-verify insecure-transport";
const COLUMNS: usize = 80;

/// Lays out the help of the root. Usage and examples begin with `program`.
pub(super) fn arrange(root: Command, program: &str) -> Command {
    let styles = root.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (task, names) in GROUPS {
        template += &format!("\n{header}Commands {task}:{header:#}\n");
        for command in names.split(' ').filter_map(|it| root.find_subcommand(it)) {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            template += &format!("  {literal}{name:<10}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    name_examples(root, program)
        .help_template(template)
        .bin_name(program)
}

fn name_examples(mut command: Command, program: &str) -> Command {
    if let Some(help) = command.get_after_help().map(ToString::to_string) {
        let help = help.replace("$(raftery ", &format!("$({program} "));
        command = command.after_help(help.replace("\n  raftery ", &format!("\n  {program} ")));
    }
    command
}

pub(super) fn arrange_each(command: Command, program: &str) -> Command {
    name_examples(command, program)
        .mut_args(place_flag)
        .mut_subcommands(|it| arrange_each(it, program))
}

fn place_flag(arg: Arg) -> Arg {
    let is_in = |list: &str| list.split(' ').any(|it| Some(it) == arg.get_long());
    let is_rare = is_in(RARE_CONNECTION_FLAGS);
    match arg.get_help_heading().is_none() && (is_rare || is_in(CONNECTION_FLAGS)) {
        true => arg.help_heading("Connection").hide_short_help(is_rare),
        false => arg,
    }
}

/// Prints an error or the help, and exits as clap would.
pub(super) fn exit(error: &clap::Error) -> ! {
    use ErrorKind::{DisplayHelp, DisplayHelpOnMissingArgumentOrSubcommand as Incomplete};
    let columns = std::env::var("COLUMNS").ok().and_then(|it| it.parse().ok());
    let (help, columns) = (error.render(), columns.unwrap_or(COLUMNS));
    let fit = |text: String| wrap(&text, columns).into_bytes();
    let _ = match error.kind() {
        DisplayHelp if has_colours() => io::stdout().write_all(&fit(help.ansi().to_string())),
        DisplayHelp => io::stdout().write_all(&fit(help.to_string())),
        Incomplete => io::stderr().write_all(&fit(help.to_string())),
        _ => error.print(),
    };
    std::process::exit(error.exit_code())
}

/// Continues each long line below its last column, and drops the empty lines within lists. An example's command
/// continues before a flag, with a backslash.
pub(super) fn wrap(help: &str, columns: usize) -> String {
    let (mut lines, mut text, mut has_examples) = (help.lines().peekable(), String::new(), false);
    while let Some(line) = lines.next() {
        if line.trim().is_empty() && lines.peek().is_some_and(|it| it.starts_with(' ')) {
            continue;
        }
        has_examples |= line == "Examples:";
        let (label, rest) = line.split_at(line.rfind("  ").map_or(0, |at| at + 2));
        let (words, end) = match has_examples && label == "  " {
            true => (rest.replace(" --", "\n--"), " \\"),
            false => (rest.replace(' ', "\n"), ""),
        };
        text += fill(label, words.split('\n'), columns, end).trim_end();
        text.push('\n');
    }
    text
}
