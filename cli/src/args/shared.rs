//! The flags that all commands of a kind have, whatever their own arguments are.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

/// The ID of a flag that is another spelling of the first positional argument.
pub(super) const STAND_IN: &str = "stand_in";
/// The flags of etcdctl that are accepted with a warning, unless a command implements them.
const IGNORED: &str = "debug dial-timeout command-timeout keepalive-time keepalive-timeout max-request-bytes max-recv-bytes";
/// The ID of `--cluster` in the commands that address no RaftCluster.
const UNUSED_CLUSTER: &str = "unused_cluster";

pub(super) fn add_flags(mut command: Command) -> Command {
    let longs = command.get_arguments().filter_map(Arg::get_long);
    let longs = Vec::from_iter(longs.map(str::to_owned));
    let has = |name: &str| longs.iter().any(|it| it == name);
    let stand_in = Arg::new(STAND_IN)
        .value_parser(refuse)
        .help("The same as the first argument");
    if has("kubeconfig") && !has("cluster") {
        command = command.arg(
            stand_in
                .long("cluster")
                .value_name("NAME")
                .help("The RaftCluster, instead of the first argument"),
        );
    } else if command.get_name() == "compact" {
        command = command.arg(stand_in.long("revision").value_name("N"));
    } else if !has("cluster") && !command.has_subcommands() {
        command = add_unused_cluster(command);
    }
    for name in IGNORED.split(' ').filter(|it| has("endpoint") && !has(it)) {
        let arg = Arg::new(name).long(name).global(true).hide(true);
        command = command.arg(arg.action(match name {
            "debug" => ArgAction::SetTrue,
            _ => ArgAction::Set,
        }));
    }
    let command = command.mut_args(|arg| match arg.get_long() {
        Some("rev") => arg.visible_alias("revision"),
        Some("revision") => arg.visible_alias("rev"),
        Some("from-revision") => arg.visible_aliases(["rev", "revision"]),
        _ => arg,
    });
    command.mut_subcommands(add_flags)
}

/// Adds a hidden `--cluster`, and the flags that usually come with it.
fn add_unused_cluster(command: Command) -> Command {
    let mut cluster = Arg::new(UNUSED_CLUSTER).long("cluster").value_name("NAME");
    if command.get_name() == "delete" {
        cluster = cluster.value_parser(refuse_delete);
    }
    let [namespace, context, kubeconfig] = ["namespace", "context", "kubeconfig"]
        .map(|it| Arg::new(it).long(it).requires(UNUSED_CLUSTER));
    command.args([cluster, namespace.short('n'), context, kubeconfig].map(|it| it.hide(true)))
}

/// Several clusters may share a URL, so `--cluster` would look like a limit on what `backup delete` removes.
fn refuse_delete(name: &str) -> Result<String, String> {
    Err(format!(
        "nothing was deleted, because a backup can hold the histories of several clusters. Run `raftery backup delete \
         URL --history HISTORY` without --cluster. With your -n and --context, `raftery status {name}` shows the URL, \
         and `raftery backup list {name}` shows each history with its owner"
    ))
}

/// A proper stand-in has become a positional argument before clap sees it.
fn refuse(value: &str) -> Result<String, &'static str> {
    Err(match value.starts_with('-') {
        true => "expected a value that does not begin with a dash",
        false => {
            "it conflicts with the first argument. Give either that argument, or this flag once"
        }
    })
}

/// Returns the warnings about the flags that were typed.
pub(super) fn warnings(matches: &ArgMatches) -> Vec<String> {
    if let Some((_, below)) = matches.subcommand() {
        return warnings(below);
    }
    let ids = matches.ids().map(clap::Id::as_str);
    let typed = ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
    let warning = |id: &str| match id {
        "insecure_skip_tls_verify" => Some(
            "the members' certificates are not verified, so others can intercept the connection"
                .to_owned(),
        ),
        UNUSED_CLUSTER => Some("--cluster has no effect in this command".to_owned()),
        // A refusal would stop a backup that runs with `--retention 3M`. Months only keep data, or wait, for longer.
        _ if is_in_months(matches, id) => Some(format!(
            "the unit M of --{} means months; for minutes, write m",
            id.replace('_', "-")
        )),
        _ => IGNORED
            .split(' ')
            .any(|it| it == id)
            .then(|| format!("--{id} has no effect in this command")),
    };
    typed.filter_map(warning).collect()
}

fn is_in_months(matches: &ArgMatches, id: &str) -> bool {
    let mut texts = matches.get_raw(id).into_iter().flatten();
    matches!(matches.try_get_one::<std::time::Duration>(id), Ok(Some(_)))
        && texts.any(|it| super::amounts::has_months(&it.to_string_lossy()))
}
