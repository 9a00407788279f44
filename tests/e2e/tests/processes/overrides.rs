//! Kubernetes spreads its objects over several clusters, as docs/guides/large-clusters.md says.

use raftery_e2e::api_server::ApiServer;
use raftery_e2e::bare::Cluster;
use raftery_e2e::etcd::read_pairs_locally;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::run;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn events_and_leases_live_in_clusters_of_their_own() -> Outcome {
    let mut clusters = Vec::new();
    for _ in 0..3 {
        clusters.push(Cluster::started(1).await?);
    }
    let urls = Vec::from_iter(clusters.iter().flat_map(Cluster::client_urls));
    let flag = format!(
        "--etcd-servers-overrides=/events#{},coordination.k8s.io/leases#{}",
        urls[1], urls[2]
    );
    let directory = clusters[0].directory().join("api");
    let server = ApiServer::start_with_flags(&directory, &urls[..1], &[flag]).await?;

    let kinds = [
        ("v1", "ConfigMap"),
        ("v1", "Event"),
        ("coordination.k8s.io/v1", "Lease"),
    ];
    for (home, (version, kind)) in kinds.into_iter().enumerate() {
        let object = json!({ "apiVersion": version, "kind": kind, "metadata": { "name": "mine" } });
        std::fs::write(directory.join("object.json"), object.to_string())?;
        let mut create =
            server.kubectl(&["create", "--validate=false", "--filename=object.json"])?;
        create.current_dir(&directory);
        run(&mut create.into()).await?;
        let key = format!("/registry/{}s/default/mine", kind.to_lowercase());
        for (index, url) in urls.iter().enumerate() {
            let found = read_pairs_locally(url, &key).await?;
            assert_eq!(
                found.len(),
                usize::from(index == home),
                "{key} in cluster {index}"
            );
        }
    }

    clusters[1].nodes[0].kill()?;
    run(&mut server
        .kubectl(&["delete", "configmap/mine", "lease/mine"])?
        .into())
    .await?;
    Ok(())
}
