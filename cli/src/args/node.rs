//! The options that name a node, and the certificates for it.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::Args;
use raftery_client::TlsFiles;
use raftery_console::shell_quote;

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct NodeArgs {
    /// Client URLs or metrics URLs of nodes, separated by commas [default: $ETCDCTL_ENDPOINTS, or
    /// 127.0.0.1:2379, then http://127.0.0.1:2381].
    ///
    /// An address without a scheme uses TLS if --cacert or --cert is set. An address without a port
    /// uses 2379. Without TLS, it uses 2381 if 2379 returns no ledger.
    #[arg(long, global = true, value_name = "URL", env = "RAFTERY_ENDPOINT")]
    pub(crate) endpoint: Option<String>,
    /// CAs that sign the node's certificate [default: those of the system].
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_CACERT")]
    pub(crate) cacert: Option<PathBuf>,
    /// Client certificate to present to the node.
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_CERT")]
    pub(crate) cert: Option<PathBuf>,
    /// Key of the client certificate.
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_KEY")]
    pub(crate) key: Option<PathBuf>,
}

impl NodeArgs {
    pub(crate) fn files(&self) -> TlsFiles {
        TlsFiles {
            cacert: self.cacert.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
        }
    }

    /// Returns the TLS options that were typed, quoted for a shell, each after a space.
    pub(crate) fn typed_files(&self) -> String {
        let typed = self.without_variables();
        let files = [
            ("cacert", typed.cacert),
            ("cert", typed.cert),
            ("key", typed.key),
        ];
        let option = |(name, path): (&str, Option<PathBuf>)| {
            Some(format!(
                " --{name} {}",
                shell_quote(&path?.to_string_lossy())
            ))
        };
        files.into_iter().filter_map(option).collect()
    }

    /// Returns only what was typed. The variables of a shell may be left over from another cluster.
    pub(crate) fn without_variables(&self) -> Self {
        fn typed<T: Clone + AsRef<OsStr>>(value: Option<&T>, variable: &str) -> Option<T> {
            let inherited = std::env::var_os(variable);
            value
                .filter(|value| Some(value.as_ref()) != inherited.as_deref())
                .cloned()
        }
        Self {
            endpoint: typed(self.endpoint.as_ref(), "RAFTERY_ENDPOINT"),
            cacert: typed(self.cacert.as_ref(), "ETCDCTL_CACERT"),
            cert: typed(self.cert.as_ref(), "ETCDCTL_CERT"),
            key: typed(self.key.as_ref(), "ETCDCTL_KEY"),
        }
    }
}
