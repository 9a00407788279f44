//! The members that an import, a snapshot or a backup can use: endpoints, or the pods of a RaftCluster.

use anyhow::{Context, Result, anyhow, ensure};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use hyper::Uri;
use raftery_backup::client::{Connection, Endpoint, Members, Purpose, User};

use crate::args::{NodeArgs, TargetArgs};
use crate::cluster::pods::Pods;
use crate::http::{self, CLIENT_PORT, with_scheme};
use crate::progress::Progress;

/// Members are addressed by their position. The preferred one comes first, and there is at least one.
pub(crate) struct Target {
    members: Addresses,
    purpose: Purpose,
    pub(crate) user: Option<User>,
}

enum Addresses {
    Endpoints(Vec<Endpoint>),
    Pods(Box<Pods>),
}

impl Target {
    pub(crate) async fn find(
        args: &TargetArgs,
        user: Option<User>,
        purpose: Purpose,
        program: &'static str,
        progress: &Progress,
    ) -> Result<Self> {
        let members = match args.cluster()? {
            Some(name) => {
                let pods = Pods::find(&name, args, purpose, program, progress).await?;
                Addresses::Pods(Box::new(pods))
            }
            None => {
                let variable = std::env::var("ETCDCTL_ENDPOINTS").ok();
                let urls = urls(&args.node, variable.as_deref()).into_iter();
                let load = |url| endpoint(url, &args.node);
                Addresses::Endpoints(urls.map(load).collect::<Result<_>>()?)
            }
        };
        Ok(Self {
            members,
            purpose,
            user,
        })
    }

    /// Returns a connection to a member that has the service. The error names the member.
    async fn open(&self, member: usize) -> Result<Connection, String> {
        let opened = match &self.members {
            Addresses::Endpoints(endpoints) => dial(&endpoints[member], self.purpose).await,
            Addresses::Pods(pods) => pods.connect(&pods.names[member], self.purpose).await,
        };
        let opened = async {
            opened?
                .log_in_if_denied(self.purpose, self.user.as_ref())
                .await
        }
        .await;
        let name = self.name(member);
        match (opened, self.purpose) {
            (Err(error), _) => Err(format!("cannot use {name}: {error:#}")),
            (Ok(connection), _) if connection.has_service => Ok(connection),
            (Ok(_), Purpose::Import) => Err(format!(
                "{name} takes no imports: it is etcd, a Raftery before 0.5.0, or no client port. \
                 Import into a new cluster of Raftery 0.5.0 or later"
            )),
            (Ok(_), Purpose::Snapshot) => Err(format!(
                "{name} is no client port of Raftery or etcd; the default is {CLIENT_PORT}"
            )),
        }
    }
}

impl Members for Target {
    fn count(&self) -> usize {
        match &self.members {
            Addresses::Endpoints(endpoints) => endpoints.len(),
            Addresses::Pods(pods) => pods.names.len(),
        }
    }

    fn name(&self, member: usize) -> String {
        match &self.members {
            Addresses::Endpoints(endpoints) => name_of(&endpoints[member]),
            Addresses::Pods(pods) => format!("pod {}", pods.names[member]),
        }
    }

    fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>> {
        self.open(member).boxed_local()
    }
}

/// Checks a URL that has a scheme, and loads the certificates for it.
pub(crate) fn endpoint(url: String, files: &NodeArgs) -> Result<Endpoint> {
    Ok(Endpoint {
        url: parse(&url)?,
        tls: http::Endpoint::new(url, files)?.tls,
    })
}

pub(crate) fn name_of(endpoint: &Endpoint) -> String {
    endpoint.url.to_string().trim_end_matches('/').to_owned()
}

/// `variable` is `ETCDCTL_ENDPOINTS`.
pub(crate) fn urls(args: &NodeArgs, variable: Option<&str>) -> Vec<String> {
    let list = args.endpoint.as_deref().or(variable).unwrap_or_default();
    let named = list.split(',').map(str::trim).filter(|url| !url.is_empty());
    let mut urls = Vec::from_iter(named.map(|url| with_scheme(url, args)));
    if urls.is_empty() {
        urls.push(with_scheme(&format!("127.0.0.1:{CLIENT_PORT}"), args));
    }
    urls
}

fn parse(url: &str) -> Result<Uri> {
    anyhow::ensure!(
        !url.starts_with("unix:/") && !url.starts_with("unixs:/"),
        "the endpoint {url:?} is a Unix socket, which raftery can't use; name an http:// or https:// URL"
    );
    let invalid = || format!("the endpoint {url:?} is invalid; write it like https://node-1:2379");
    let uri: Uri = url.parse().ok().with_context(invalid)?;
    let (host, authority) = uri.host().zip(uri.authority()).with_context(invalid)?;
    // A port that is no number must not turn into the default.
    let has_valid_port = uri.port_u16().is_some() || authority.as_str() == host;
    ensure!(!host.is_empty() && has_valid_port, invalid());
    Ok(uri)
}

/// Reads the certificates again first, since they may have been renewed.
async fn dial(endpoint: &Endpoint, purpose: Purpose) -> Result<Connection> {
    let (url, tls) = (&endpoint.url, endpoint.tls.as_ref());
    if let Some(tls) = tls {
        tls.reload();
    }
    let stream = endpoint.dial().await.map_err(|error| {
        anyhow!(
            "{error}; check that --endpoint or $ETCDCTL_ENDPOINTS is the client URL of a running \
             member. For a RaftCluster, give its name as the first argument"
        )
    })?;
    let advice = match tls {
        Some(_) => "check --cacert, --cert and --key, and that the port has TLS",
        None => {
            "check that this is a client port. A port with TLS needs https://, --cacert, --cert and --key"
        }
    };
    let opened = Connection::open(stream, url, tls, purpose).await;
    opened.map_err(|error| {
        // That hint is meant for servers. Here, the URL does begin so.
        let cause = format!("{error:#}").replace("; check that its URL begins with https://", "");
        anyhow!("{cause}; {advice}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_endpoints_of_the_option_or_the_variable_count() {
        for (endpoint, variable, expected) in [
            (None, Some(" ,"), "http://127.0.0.1:2379"),
            (None, Some("a:1, https://b/,"), "http://a:1 https://b"),
            (Some("c,d"), Some("a:1"), "http://c http://d"),
        ] {
            let args = NodeArgs {
                endpoint: endpoint.map(Into::into),
                ..NodeArgs::default()
            };
            assert_eq!(urls(&args, variable).join(" "), expected);
        }
    }

    #[test]
    fn a_mistyped_port_is_not_the_default_port() {
        for url in ["http://a", "http://a:1", "https://[::1]", "http://[::1]:2"] {
            assert!(parse(url).is_ok(), "{url}");
        }
        for url in ["http://a:99999", "http://a:x", "http://:1", "http://a b"] {
            assert!(parse(url).is_err(), "{url}");
        }
    }
}
