//! The options that name a node, and the certificates for it.

use std::ffi::OsStr;
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use raftery_client::{Endpoint, TlsFiles};
use raftery_config::shell_quote;

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct NodeArgs {
    /// The client URLs or metrics URLs of members, separated by commas [default:
    /// $ETCDCTL_ENDPOINTS, or 127.0.0.1:2379 and then http://127.0.0.1:2381].
    ///
    /// An address without a scheme uses TLS if --cacert or --cert is set. An address without a port
    /// uses 2379. Without TLS, it falls back to 2381 if 2379 does not serve the ledger.
    #[arg(
        long,
        visible_alias = "endpoints",
        global = true,
        value_name = "URL",
        env = "RAFTERY_ENDPOINT"
    )]
    pub(crate) endpoint: Option<String>,
    /// The CA bundle that verifies the members' certificates [default: the system's CAs].
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_CACERT")]
    pub(crate) cacert: Option<PathBuf>,
    /// The client certificate for mutual TLS.
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_CERT")]
    pub(crate) cert: Option<PathBuf>,
    /// The private key of the client certificate.
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_KEY")]
    pub(crate) key: Option<PathBuf>,
    // No variable sets this, because one that is left over would silently weaken every command.
    /// Use TLS, and accept any certificate of a member. Others can then intercept the connection.
    #[arg(long, global = true)]
    pub(crate) insecure_skip_tls_verify: bool,
    /// With false, an address without a scheme uses TLS.
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) insecure_transport: Option<bool>,
}

impl NodeArgs {
    pub(crate) fn files(&self) -> TlsFiles {
        TlsFiles {
            cacert: self.cacert.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
            skips_verification: self.insecure_skip_tls_verify,
        }
    }

    /// Checks an address, and loads the certificates for it.
    pub(crate) fn endpoint_at(&self, address: &str) -> Result<Endpoint> {
        let skips = self.insecure_skip_tls_verify;
        let wants_tls =
            (skips || self.insecure_transport == Some(false)) && !address.contains(":/");
        let scheme = if wants_tls { "https://" } else { "" };
        Endpoint::parse(&format!("{scheme}{address}"), &self.files())
    }

    /// Returns the TLS options that were typed, quoted for a shell, each after a space.
    pub(crate) fn typed_files(&self) -> String {
        let typed = self.without_variables();
        let files = [
            ("cacert", typed.cacert),
            ("cert", typed.cert),
            ("key", typed.key),
        ];
        let mut options = String::new();
        for (name, path) in files {
            if let Some(path) = path {
                options += &format!(" --{name} {}", shell_quote(&path.to_string_lossy()));
            }
        }
        if self.insecure_skip_tls_verify {
            options += " --insecure-skip-tls-verify";
        }
        options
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
            ..*self
        }
    }
}
