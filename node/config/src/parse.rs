//! Parses the command line, the environment and the configuration file into a [`NodeConfig`].

use std::error::Error as _;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, CommandFactory, FromArgMatches, Parser};

use crate::error::UsageError;
use crate::features::FeatureGates;
use crate::file::parse_file;
use crate::listen_url::ListenUrl;
use crate::node_config::NodeConfig;
use crate::old_settings;
use crate::old_urls::warn_of_old_urls;
use crate::options::{Options, SWITCH, TLS, flag_of, variable_of};
use crate::other_settings::{self, OtherSettings};
use crate::overrides::{Origins, remove_weakening};
use crate::url::Urls;
use crate::values::parse_switch;
use crate::{ETCD_VERSION, VERSION};

/// The task of the process, according to its command line.
#[derive(Debug)]
pub enum Invocation {
    /// Run a node.
    Run {
        /// The node's settings.
        config: Box<NodeConfig>,
        /// The names of given settings that have no effect in this node.
        ignored: Vec<String>,
    },
    /// Print this text to standard output and exit with code 0.
    Print(String),
}

/// Flags that can't be set by a variable. Container images set `ETCD_VERSION` for other purposes.
const FLAGS_WITHOUT_VARIABLE: [&str; 2] = ["help", "version"];

/// These flags count as missing if their value is empty. Scripts pass them so.
const FLAGS_THAT_MAY_BE_EMPTY: [&str; 9] = [
    "--auth-token",
    "--auth-token-ttl",
    "--auto-compaction-retention",
    "--bcrypt-cost",
    "--config-file",
    "--data-dir",
    "--log-format",
    "--log-level",
    "--wal-dir",
];

/// Without this variable set to `1`, nodes refuse flags that are only for tests. Such a flag could
/// raise the cluster version above what any build supports, and the version never goes down again.
const TEST_FLAGS_VARIABLE: &str = "RAFTERY_ALLOW_TEST_FLAGS";

const HELP_ABOUT: &str = "\
Runs one member of a Raftery cluster, an etcd-compatible key-value store.

Each flag can also be set by an environment variable (--data-dir as ETCD_DATA_DIR) or by a
field of the YAML file given by --config-file (data-dir: /data). Flags take precedence over
environment variables, which take precedence over the file. Each override is logged. A flag
or an environment variable that weakens the file's TLS is ignored. A node without data refuses
to start if an environment variable points away from the file's data. Unknown variables are
ignored. Flags can be written as --flag=value or --flag value, with one dash or two. A BOOL
value needs the equals sign.";

const HELP_EXAMPLES: &str = "\
Examples:
  A single member for testing:
    raftery-node --data-dir=/tmp/one

  The first of three members (the others use their own names and URLs):
    raftery-node --name=a --data-dir=/var/lib/raftery \\
      --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://10.0.0.1:2379 \\
      --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls=http://10.0.0.1:2380 \\
      --initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380

  A fourth member, after `etcdctl member add d --peer-urls=http://10.0.0.4:2380`:
    raftery-node --name=d ... --initial-cluster-state=existing \\
      --initial-cluster=a=http://10.0.0.1:2380,...,d=http://10.0.0.4:2380

  Check etcd's settings and a snapshot before a migration, while etcd is still running:
    raftery-node check --config-file=/etc/etcd/etcd.yaml --import-file=snapshot.db

  Save the intact keys of a stopped member whose store is damaged (see its own --help):
    raftery-node salvage --data-dir=/var/lib/raftery --output=salvaged.db

Exit codes: 0 after SIGTERM or SIGINT; 1 after any error not listed here; 2 for invalid
settings or TLS files; 10 if this member was removed from its cluster; 11 if an fsync of the WAL failed;
12 if the data is corrupt; 13 if the cluster rejected this node; 14 if the cluster needs a newer version.";

#[derive(Parser)]
#[command(
    name = "raftery-node",
    about = HELP_ABOUT,
    override_usage = "raftery-node [--FLAG=VALUE]...",
    disable_version_flag = true,
    disable_help_flag = true,
    args_override_self = true
)]
struct CommandLine {
    #[command(flatten)]
    options: Options,

    /// YAML file with any of the flags above as fields, or an etcd configuration file.
    #[arg(long, value_name = "FILE", help_heading = "General")]
    config_file: Option<PathBuf>,

    /// Print the version and exit.
    #[arg(long, help_heading = "General")]
    version: bool,

    /// Print this help and exit.
    #[arg(long, short, help_heading = "General", action = clap::ArgAction::HelpShort)]
    help: Option<bool>,
}

/// The settings from one origin, or from several.
#[derive(Clone, Default)]
struct Settings {
    options: Options,
    others: OtherSettings,
    config_file: Option<PathBuf>,
}

impl Settings {
    /// Fills the missing settings from `other`.
    fn or(self, other: Self) -> Self {
        Self {
            options: self.options.or(other.options),
            others: self.others.or(other.others),
            config_file: self.config_file.or(other.config_file),
        }
    }
}

/// Parses the process's arguments (starting with its name), its environment variables, and the
/// configuration file if one is given.
///
/// Uses an override that weakens the file's TLS if `is_kept` holds for the data directory and the
/// name of the setting.
pub fn parse(
    args: impl IntoIterator<Item = OsString>,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
    is_kept: &dyn Fn(&Path, &str) -> bool,
) -> Result<Invocation, UsageError> {
    let mut warnings = Vec::new();
    let args = without_empty_flags(args.into_iter().map(with_two_dashes), &mut warnings);
    let mut flags = match parse_arguments(args, None, &mut warnings) {
        Ok((_, true)) => {
            return Ok(Invocation::Print(format!(
                "etcd Version: {ETCD_VERSION}\nraftery-node Version: {VERSION}\n"
            )));
        }
        Ok((flags, false)) => flags,
        Err(help) if help.kind() == ErrorKind::DisplayHelp => {
            return Ok(Invocation::Print(help.to_string()));
        }
        Err(error) => return Err(usage_error(&error, None)),
    };
    let variables: Vec<_> = variables.into_iter().collect();
    let allows_test_flags = variables
        .iter()
        .any(|(name, value)| name == TEST_FLAGS_VARIABLE && value == "1");
    let mut variables = parse_environment(variables, &mut warnings)?;
    for given in [&mut flags, &mut variables] {
        old_settings::translate(&mut given.options, &mut given.others, &mut warnings)?;
    }
    let mut settings = flags.clone().or(variables.clone());
    let (mut file, mut kept_overrides) = (None, Vec::new());
    if let Some(path) = settings.config_file.clone() {
        let (options, others) = parse_file(&path, &mut warnings)?;
        let given = (&mut flags.options, &mut variables.options);
        kept_overrides = remove_weakening(given, (&path, &options), is_kept, &mut warnings);
        settings = flags.clone().or(variables.clone()).or(Settings {
            options: options.clone(),
            others,
            config_file: None,
        });
        advertise_listen_urls(&mut settings.options, &mut warnings);
        file = Some((path, options));
    }
    let options = &settings.options;
    for (flag, is_set) in [
        (
            "test-cluster-version-max",
            options.test_cluster_version_max.is_some(),
        ),
        (
            "test-playground-file",
            options.test_playground_file.is_some(),
        ),
    ] {
        if is_set && !allows_test_flags {
            let variable = TEST_FLAGS_VARIABLE;
            return Err(UsageError::TestFlag { flag, variable });
        }
    }
    let features = settings.options.feature_gates.iter();
    let old_flag = settings.others.take(other_settings::INITIAL_CORRUPT_CHECK);
    if old_flag.is_some_and(|value| value == "false")
        || (features.clone()).any(FeatureGates::disables_initial_corrupt_check)
    {
        warnings.push(
            "InitialCorruptCheck is always on: a member whose history has diverged from its leader's is quarantined"
                .to_owned(),
        );
    }
    let mut ignored = settings.others.check()?;
    let features = features.flat_map(FeatureGates::ignored);
    ignored.extend(features.map(|name| format!("feature gate {name}")));
    let mut config = Box::new(NodeConfig::from_options(settings.options)?);
    config.warnings.append(&mut warnings);
    config.kept_overrides = kept_overrides;
    let origins = Origins {
        flags: &flags.options,
        variables: &variables.options,
        file: file
            .as_ref()
            .map(|(path, options)| (path.as_path(), options)),
    };
    origins.report(&mut config);
    Ok(Invocation::Run { config, ignored })
}

/// With a file, etcd starts without `advertise-client-urls`. Its default, port 2379 of `localhost`, may
/// lead nowhere, so this advertises the URLs that the node listens on.
fn advertise_listen_urls(options: &mut Options, warnings: &mut Vec<String>) {
    if let (Some(listened), None) = (&options.listen_client_urls, &options.advertise_client_urls) {
        let urls = Urls(listened.0.iter().map(ListenUrl::to_local_url).collect());
        warnings.push(format!(
            "advertise-client-urls is not set, so the member list sends clients to {urls}"
        ));
        options.advertise_client_urls = Some(urls);
    }
}

/// The command with all flags: those of [`CommandLine`], and etcd's others, which --help lists together.
fn command() -> Command {
    let others = other_settings::flags().map(|(name, is_switch)| {
        let value_name = if is_switch { SWITCH } else { "VALUE" };
        let arg = Arg::new(name).long(name).value_name(value_name).hide(true);
        if other_settings::is_obsolete(name) {
            with_optional_value(arg)
        } else {
            arg
        }
    });
    let old = old_settings::flags().map(|(name, is_switch)| {
        let arg = Arg::new(name).long(name).hide(true);
        if is_switch {
            with_optional_value(arg)
        } else {
            arg
        }
    });
    let as_in_etcd = |arg: Arg| match arg.get_value_names() {
        Some([name]) if name == SWITCH => with_optional_value(arg).value_parser(parse_switch),
        // Scripts pass empty paths when TLS is off.
        Some([name]) if name == "FILE" && arg.get_help_heading() == Some(TLS) => {
            arg.value_parser(OsStringValueParser::new().map(PathBuf::from))
        }
        _ => arg,
    };
    CommandLine::command()
        .args(others)
        .args(old)
        .mut_args(as_in_etcd)
        .after_help(format!("{}\n\n{HELP_EXAMPLES}", other_settings::help()))
}

/// Lets a flag stand without a value, which means true.
fn with_optional_value(arg: Arg) -> Arg {
    arg.num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
}

/// Parses arguments, which start with the name of the program. Returns true with the settings if the
/// version is to be printed. `variable` is the origin of the arguments if they aren't flags.
fn parse_arguments(
    args: impl IntoIterator<Item = OsString>,
    variable: Option<&str>,
    warnings: &mut Vec<String>,
) -> Result<(Settings, bool), clap::Error> {
    let matches = command().try_get_matches_from(args)?;
    let mut others = OtherSettings::default();
    let origin = |name: &str| variable.map_or_else(|| format!("--{name}"), str::to_owned);
    let ids = matches.ids().map(clap::Id::as_str);
    for id in ids.filter(|id| id.ends_with("_urls") || *id == "initial_cluster") {
        for value in matches.get_raw(id).into_iter().flatten() {
            warn_of_old_urls(&origin(&flag_of(id)), &value.to_string_lossy(), warnings);
        }
    }
    // The values of old switches stay text until they are translated.
    let old = old_settings::flags().map(|(name, _)| (name, false));
    for (name, is_switch) in other_settings::flags().chain(old) {
        let value = if is_switch {
            matches.get_one::<bool>(name).map(bool::to_string)
        } else {
            matches.get_one::<String>(name).cloned()
        };
        if let Some(value) = value {
            others.add(name, origin(name), value);
        }
    }
    let line = CommandLine::from_arg_matches(&matches)?;
    let settings = Settings {
        options: line.options,
        others,
        config_file: line.config_file,
    };
    Ok((settings, line.version))
}

/// Accepts `-name` for `--name`: Go programs do, and scripts for etcd rely on it.
fn with_two_dashes(argument: OsString) -> OsString {
    match argument.to_str() {
        Some(text) => match text.strip_prefix('-') {
            Some(flag) if flag != "h" && flag.starts_with(|c: char| c.is_ascii_alphabetic()) => {
                format!("--{flag}").into()
            }
            _ => argument,
        },
        None => argument,
    }
}

/// Drops those of [`FLAGS_THAT_MAY_BE_EMPTY`] that are empty, and adds a warning for each.
fn without_empty_flags(
    args: impl Iterator<Item = OsString>,
    warnings: &mut Vec<String>,
) -> Vec<OsString> {
    let mut args = args.peekable();
    let mut kept = Vec::new();
    while let Some(argument) = args.next() {
        let text = argument.to_str().unwrap_or_default();
        let flag = text.strip_suffix('=').unwrap_or(text);
        if FLAGS_THAT_MAY_BE_EMPTY.contains(&flag)
            && (flag != text || args.next_if(|value| value.is_empty()).is_some())
        {
            warnings.push(format!("{flag} is empty, and therefore ignored"));
        } else {
            kept.push(argument);
        }
    }
    kept
}

/// Parses each variable that corresponds to a flag as if it were that flag. Empty variables are
/// ignored, as in etcd.
fn parse_environment(
    variables: impl IntoIterator<Item = (OsString, OsString)>,
    warnings: &mut Vec<String>,
) -> Result<Settings, UsageError> {
    let command = command();
    let flags: Vec<&str> = command
        .get_arguments()
        .filter_map(Arg::get_long)
        .filter(|flag| !FLAGS_WITHOUT_VARIABLE.contains(flag))
        .collect();
    let mut settings = Settings::default();
    for (variable, value) in variables {
        let Some(variable) = variable.to_str().filter(|_| !value.is_empty()) else {
            continue;
        };
        let Some(flag) = flags.iter().find(|flag| variable_of(flag) == variable) else {
            continue;
        };
        let mut argument = OsString::from(format!("--{flag}="));
        argument.push(value);
        let parsed = parse_arguments([OsString::new(), argument], Some(variable), warnings);
        match parsed.map_err(|error| usage_error(&error, Some(variable))) {
            Ok((one, _)) => settings = settings.or(one),
            // Releases up to 0.10 start with any value in these variables.
            Err(error) if flag.starts_with(old_settings::PREFIX) => {
                warnings.push(format!("{error}; the variable is ignored"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(settings)
}

/// Converts clap's error of several lines to a message of one line.
fn usage_error(error: &clap::Error, variable: Option<&str>) -> UsageError {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.clone()),
        Some(ContextValue::Strings(texts)) => texts.first().cloned(),
        _ => None,
    };
    // clap formats the flag as `--data-dir <DIR>` or `--managed[=<BOOL>]`.
    let argument = context(ContextKind::InvalidArg).unwrap_or_default();
    let flag = argument
        .split([' ', '[', '='])
        .next()
        .unwrap_or_default()
        .to_owned();
    let origin = variable.map_or_else(|| flag.clone(), str::to_owned);
    match error.kind() {
        ErrorKind::UnknownArgument if !flag.starts_with('-') => UsageError::NotAFlag(flag),
        ErrorKind::UnknownArgument => UsageError::UnknownFlag {
            flag,
            like: context(ContextKind::SuggestedArg),
        },
        _ => match (context(ContextKind::InvalidValue), error.source()) {
            (Some(value), None) if value.is_empty() => UsageError::MissingValue { origin },
            (_, Some(why)) => UsageError::BadValue {
                origin,
                why: why.to_string(),
            },
            (Some(value), None) => UsageError::BadValue {
                origin,
                why: format!("{value:?} is not a valid value"),
            },
            (None, None) => {
                let text = error.to_string();
                let line = text.lines().next().unwrap_or_default();
                let why = line.strip_prefix("error: ").unwrap_or(line).to_owned();
                UsageError::BadValue { origin, why }
            }
        },
    }
}

#[cfg(test)]
mod parse_test;

#[cfg(test)]
mod etcd_test;
