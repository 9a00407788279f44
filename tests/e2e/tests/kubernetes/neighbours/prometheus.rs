//! Asks the Prometheus of `hack/neighbours/prometheus.yaml`.

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use raftery_e2e::{http, wait};
use serde_json::Value;

use crate::REPLACED_LIMIT;

const API: &str = "http://prometheus-operated.monitoring.svc:9090/api/v1";

/// Waits until a job has exactly `count` targets in a namespace, and each is scraped once more.
pub(super) async fn wait_for_scrapes(namespace: &str, job: &str, count: usize) -> Result<()> {
    let since = Timestamp::now();
    wait::until(&format!("{job} is scraped"), REPLACED_LIMIT, async || {
        let mut targets = list("targets?state=active", "activeTargets").await?;
        targets.retain(|it| it["labels"]["namespace"] == namespace && it["labels"]["job"] == job);
        ensure!(targets.len() == count, "{} targets", targets.len());
        for target in targets {
            let (url, error) = (&target["scrapeUrl"], &target["lastError"]);
            ensure!(target["health"] == "up", "{url}: {error}");
            let at: Timestamp = serde_json::from_value(target["lastScrape"].clone())?;
            ensure!(at > since, "{url} was last scraped at {at}");
        }
        Ok(())
    })
    .await?;
    Ok(())
}

/// Waits until Prometheus evaluates the chart's rules without an error, and no alert fires.
pub(super) async fn wait_for_quiet_rules() -> Result<()> {
    wait::until("no alert fires", REPLACED_LIMIT, async || {
        let groups = list("rules", "groups").await?;
        ensure!(!groups.is_empty(), "Prometheus has no rules");
        for group in groups {
            for rule in group["rules"].as_array().context("a group has rules")? {
                ensure!(
                    rule["health"] == "ok" && rule["state"] != "firing",
                    "{rule}"
                );
            }
        }
        Ok(())
    })
    .await?;
    Ok(())
}

async fn list(path: &str, field: &str) -> Result<Vec<Value>> {
    let (status, body) = http::get(&format!("{API}/{path}")).await?;
    ensure!(status == 200, "{path}: {status} {body}");
    let mut answer: Value = serde_json::from_str(&body)?;
    Ok(serde_json::from_value(answer["data"][field].take())?)
}
