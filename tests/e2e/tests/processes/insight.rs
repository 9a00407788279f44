//! Tests of the diagnostics in a member's log and in its Insight service.

mod incidents;
mod keys;
mod slow_requests;

use std::time::Duration;

use anyhow::{Context, Result};
use raftery_e2e::bare::Node;
use raftery_e2e::process;
use raftery_proto::insight as pb;
use raftery_proto::insight::insight_client::InsightClient;
use serde_json::Value;
use tokio::process::Command;
use tonic::transport::Channel;

use crate::snapshots::channel;

const TIMEOUT: Duration = Duration::from_secs(30);

fn insight(node: &Node) -> Result<InsightClient<Channel>> {
    Ok(InsightClient::new(channel(node)?))
}

async fn member(node: &Node) -> Result<pb::MemberResponse> {
    let response = insight(node)?.member(pb::MemberRequest {}).await?;
    Ok(response.into_inner())
}

async fn requests(node: &Node) -> Result<pb::RequestsResponse> {
    let response = insight(node)?.requests(pb::RequestsRequest {}).await?;
    Ok(response.into_inner())
}

/// Sends a request to the JSON gateway, and returns the body of the response.
async fn post(node: &Node, route: &str, json: &str) -> Result<String> {
    let url = format!("{}/v3/{route}", node.client_url());
    let options = ["--silent", "--noproxy", "*", "--data", json, &url];
    process::run(Command::new("curl").args(options)).await
}

/// Returns the lines of the log that contain `text`.
fn log_lines(node: &Node, text: &str) -> Result<Vec<Value>> {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains(text));
    let parse = |line| serde_json::from_str(line).with_context(|| format!("no JSON: {line}"));
    lines.map(parse).collect()
}
