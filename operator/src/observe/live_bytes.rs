//! Reads from the leader's metrics how much of the data is not history. Members that compact at the
//! quota let history fill any quota, so only this figure tells whether they need more room.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use hyper::Method;
use raftery_tls::{Http, Identity, Source, Tls};
use tokio::net::TcpStream;

use super::http::exchange;
use super::pod::ip_of;
use super::scrape::find_scrape;
use super::secrets::{Secrets, text_of};
use super::snapshot::Snapshot;
use crate::api::DesiredCluster;
use crate::kubernetes::Objects;
use crate::resources::{CERTIFICATE_KEY, METRICS_PORT, PRIVATE_KEY_KEY, PROBES_PORT, Scrape};

const METRIC: &str = "raftery_store_live_bytes ";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// A leader that has not answered must not delay each step.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Growth can't be undone, so a short failure must not cause any.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// The last figure of one cluster.
#[derive(Default)]
pub(crate) struct LiveBytes {
    bytes: u64,
    /// The first and the last failure in a row, and the cause of the first.
    failure: Option<(Instant, Instant, String)>,
}

impl LiveBytes {
    /// Returns `None` once the metrics have been unavailable for a while.
    pub(crate) async fn read(
        &mut self,
        objects: Objects<'_>,
        secrets: &mut Secrets,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        leader: u32,
    ) -> Option<u64> {
        if (self.failure.as_ref()).is_none_or(|(_, last, _)| last.elapsed() >= RETRY_AFTER) {
            let asking = ask(objects, secrets, desired, snapshot, leader);
            let answer = tokio::time::timeout(ANSWER_TIMEOUT, asking).await;
            self.note(
                answer.unwrap_or_else(|_| Err(anyhow!("no response"))),
                Instant::now(),
            );
        }
        self.warning().is_none().then_some(self.bytes)
    }

    /// Returns reason and note of an event while the figure is unknown.
    pub(crate) fn warning(&self) -> Option<(&'static str, String)> {
        let (first, last, why) = self.failure.as_ref()?;
        let note = format!(
            "the volumes are also expanded for old revisions, unless spec.storage.quota or \
             spec.options.autoCompaction is set: cannot read the leader's metrics: {why}"
        );
        (*last - *first >= GIVE_UP_AFTER).then_some(("MetricsUnreadable", note))
    }

    fn note(&mut self, answer: Result<u64>, now: Instant) {
        match answer {
            Ok(bytes) => (self.bytes, self.failure) = (bytes, None),
            Err(why) => self.failure.get_or_insert((now, now, format!("{why:#}"))).1 = now,
        }
    }
}

/// Connects as Prometheus would.
async fn ask(
    objects: Objects<'_>,
    secrets: &mut Secrets,
    desired: &DesiredCluster,
    snapshot: &Snapshot,
    leader: u32,
) -> Result<u64> {
    let pod = snapshot.children.pods.get(&leader);
    let ip = pod
        .and_then(|pod| ip_of(pod))
        .context("its pod has no address")?
        .parse()?;
    let scrape = find_scrape(objects, secrets, desired, snapshot).await?;
    let page = match scrape.map_err(anyhow::Error::msg)? {
        Scrape::Plain => {
            let address = SocketAddr::new(ip, PROBES_PORT);
            exchange(
                TcpStream::connect(address).await?,
                address,
                Method::GET,
                "/metrics",
            )
            .await?
        }
        Scrape::Tls {
            server_name,
            ca,
            identity,
        } => {
            let (name, key) = ca.context("spec.tls.serverSecretRef has no ca.crt")?;
            let identity = match identity {
                Some(name) => Some(Identity {
                    certificate: read_pem(objects, secrets, &name, CERTIFICATE_KEY).await?,
                    key: read_pem(objects, secrets, &name, PRIVATE_KEY_KEY).await?,
                }),
                None => None,
            };
            let tls = Tls::client(read_pem(objects, secrets, &name, key).await?, identity)?;
            let address = SocketAddr::new(ip, METRICS_PORT);
            let stream = TcpStream::connect(address).await?;
            let (stream, _) = tls.connect(stream, &server_name, Http::V1).await?;
            exchange(stream, address, Method::GET, "/metrics").await?
        }
    };
    let value = str::from_utf8(&page)?
        .lines()
        .find_map(|line| line.strip_prefix(METRIC));
    Ok(value
        .context("its version does not report the live data")?
        .parse::<f64>()? as u64)
}

async fn read_pem(
    objects: Objects<'_>,
    secrets: &mut Secrets,
    name: &str,
    key: &str,
) -> Result<Source> {
    let secret = secrets.get(objects, name).await?;
    let text = secret.as_ref().and_then(|it| text_of(it, key));
    Ok(Source::Pem(
        text.with_context(|| format!("Secret {name} has no key {key}"))?
            .to_owned(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_failure_makes_the_figure_unknown() {
        let (mut live, now) = (LiveBytes::default(), Instant::now());
        live.note(Ok(7), now);
        live.note(Err(anyhow!("refused")), now);
        assert_eq!((live.bytes, live.warning()), (7, None));
        live.note(Err(anyhow!("no answer")), now + GIVE_UP_AFTER);
        assert!(live.warning().unwrap().1.ends_with("refused"));
        live.note(Ok(8), now + GIVE_UP_AFTER);
        assert_eq!((live.bytes, live.warning()), (8, None));
    }
}
