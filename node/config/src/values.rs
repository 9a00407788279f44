//! Values with a fixed set of words, in the syntax of flags, variables and YAML.

use std::fmt;
use std::str::FromStr;

use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::error::ValueError;

macro_rules! choice {
    ($(#[$doc:meta])* $name:ident, $known:literal, {
        $($(#[$vdoc:meta])* $variant:ident = $text:literal $(| $alias:literal)*,)*
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, SerializeDisplay, DeserializeFromStr)]
        pub enum $name {
            $($(#[$vdoc])* $variant,)*
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$variant => $text,)* })
            }
        }

        impl FromStr for $name {
            type Err = ValueError;
            fn from_str(text: &str) -> Result<Self, ValueError> {
                match text.to_ascii_lowercase().as_str() {
                    $($text $(| $alias)* => Ok(Self::$variant),)*
                    _ => Err(ValueError::Choice { given: text.to_owned(), known: $known }),
                }
            }
        }
    };
}

choice!(
    /// Whether to create the cluster of `--initial-cluster` or to join it.
    ClusterState, "new, existing", {
        /// No member has data yet: all create the cluster together.
        New = "new",
        /// The cluster is running and has already added this node.
        Existing = "existing",
    }
);

choice!(
    /// The lowest level that is logged.
    LogLevel, "debug, info, warn, error", {
        /// Also details of single batches.
        Debug = "debug",
        /// Rare transitions, and everything more severe.
        Info = "info",
        /// Problems that may resolve themselves, and everything more severe.
        Warn = "warn" | "warning",
        /// Only lost work or data. Also accepts etcd's `dpanic`, `panic` and `fatal`.
        Error = "error" | "dpanic" | "panic" | "fatal",
    }
);

choice!(
    /// The format of log lines.
    LogFormat, "json, console", {
        /// One JSON object per line.
        Json = "json",
        /// Text for people.
        Console = "console",
    }
);

choice!(
    /// What decides which revisions are compacted automatically.
    CompactionMode, "periodic, revision, quota", {
        /// Their age: `--auto-compaction-retention` is a time.
        Periodic = "periodic",
        /// Their number: `--auto-compaction-retention` is a number of revisions.
        Revision = "revision",
        /// The room in the quota. This mode takes no retention.
        Quota = "quota",
    }
);

choice!(
    /// How a member that is slow or behind gets its clients to use other members.
    // Tools for YAML 1.1 turn an unquoted `off` into `false`.
    ShedClients, "off, goaway, hold", {
        /// It leaves their connections alone.
        Off = "off" | "false",
        /// It asks them to connect again, which moves clients behind a load balancer.
        Goaway = "goaway",
        /// It also lets new gRPC connections wait, which moves clients that list all members.
        Hold = "hold",
    }
);

/// Parses the value of a switch, with the spellings that Go's programs accept.
pub(crate) fn parse_switch(text: &str) -> Result<bool, ValueError> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
        _ => Err(ValueError::Choice {
            given: text.to_owned(),
            known: "true, false",
        }),
    }
}

/// Parses the words that YAML 1.1 has for true and false.
pub(crate) fn yaml_switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}
