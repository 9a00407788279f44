//! The HTTP routes that need no user: probes, the version and metrics.

use std::time::Duration;

use anyhow::ensure;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::side_by_side::SideBySide;
use raftery_e2e::{http, wait};
use tonic::Status;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The lines of checks that etcd doesn't have.
const OWN_CHECKS: [&str; 3] = ["[+]driver ok", "[+]serving ok", "[+]certificates ok"];

/// Compares the status and the lines of the first members' answers. etcd lists its checks in any order.
async fn compare(both: &mut SideBySide, path: &str) {
    both.compare(path, async |system| {
        let answer = http::get(&format!("{}{path}", system.cluster.nodes[0].client_url())).await;
        let (status, body) = answer.map_err(|error| Status::internal(error.to_string()))?;
        let lines = body.lines().filter(|line| !OWN_CHECKS.contains(line));
        let mut lines = Vec::from_iter(lines.map(str::to_owned));
        lines.sort();
        Ok((status, lines))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_have_the_names_and_results_of_etcd() -> Outcome {
    let mut both = SideBySide::start(2).await?;
    for path in [
        "/livez?verbose",
        "/livez?verbose&exclude=serializable_read",
        "/livez/serializable_read",
        "/livez/linearizable_read",
        "/readyz",
        "/readyz?verbose=false",
        "/readyz?verbose&exclude=data_corruption&exclude=non_learner&exclude=other&exclude=",
        "/readyz/data_corruption?verbose",
        "/readyz/serializable_read?verbose",
        "/readyz/linearizable_read?verbose&exclude=linearizable_read",
        "/readyz/non_learner",
        "/readyz/",
    ] {
        compare(&mut both, path).await;
    }

    both.etcd.cluster.nodes[1].kill()?;
    both.raftery.cluster.nodes[1].kill()?;
    let url = format!("{}/readyz", both.raftery.cluster.nodes[0].client_url());
    wait::until("the member has no leader", TIMEOUT, async || {
        let (status, body) = http::get(&url).await?;
        let lines = ["serving", "linearizable_read"].map(|it| format!("[-]{it} failed: no leader"));
        ensure!(
            status == 503 && lines.iter().all(|line| body.contains(line)),
            "{body}"
        );
        Ok(())
    })
    .await?;
    for path in [
        "/livez?verbose",
        "/readyz?verbose&exclude=linearizable_read",
        "/readyz/serializable_read",
    ] {
        compare(&mut both, path).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_without_a_user_stay_open_and_show_no_data() -> Outcome {
    // The text, and what base64 and hexadecimal digits make of it.
    const SECRET: [&str; 3] = ["hidden", "aGlkZGVu", "68696464656e"];
    let mut cluster = Cluster::new(1)?;
    let probe_url = format!("http://127.0.0.1:{}", free_port());
    cluster.set("listen-probe-urls", &probe_url);
    cluster.set("probe-metrics", "true");
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    for command in [
        "put hidden hidden",
        "user add root:hidden",
        "user grant-role root root",
        "auth enable",
        "--user=root:hidden get hidden",
    ] {
        let arguments = Vec::from_iter(command.split(' '));
        cluster.etcdctl().run(&arguments).await?;
    }
    assert!(cluster.etcdctl().run(&["get", "hidden"]).await.is_err());

    let node = &cluster.nodes[0];
    let shared = "/health /livez?verbose /readyz?verbose /metrics /ledger";
    for (url, open) in [
        (node.client_url(), format!("{shared} /version")),
        (node.metrics_url(), shared.to_owned()),
        (probe_url, shared.to_owned()),
        (node.peer_url(), "/version /members".to_owned()),
    ] {
        let others = "/ /debug/vars /v2/keys/hidden /v3/kv/range?key=aGlkZGVu /readyz/serving";
        for path in open.split(' ').chain(others.split(' ')) {
            let (status, body) = http::get(&format!("{url}{path}")).await?;
            let is_open = open.split(' ').any(|open| open == path);
            assert!(status == 200 || !is_open, "{url}{path}: {status}");
            let shown = SECRET.iter().find(|secret| body.contains(*secret));
            assert_eq!(shown, None, "{url}{path}");
        }
    }

    // Patroni and APISIX read three numbers from each field.
    let (_, version) = http::get(&format!("{}/version", node.client_url())).await?;
    let version: serde_json::Value = serde_json::from_str(&version)?;
    for field in ["etcdserver", "etcdcluster"] {
        let parts = version[field].as_str().unwrap_or_default().split('.');
        let numbers = parts.map(str::parse).collect::<Result<Vec<u32>, _>>()?;
        assert!(numbers.len() == 3 && numbers >= vec![3, 4, 0], "{version}");
    }
    Ok(())
}
