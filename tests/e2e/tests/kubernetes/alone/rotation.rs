//! New certificates and CAs under load. No put may time out, so other tests must not slow it down.

use std::time::Duration;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::Credentials;
use serde_json::json;

use crate::READY_LIMIT;
use crate::certificates::Certificates;
use crate::clusters::{self, plugin, pod_runs, wait_for_event};
use crate::watched::Watched;

/// After this time, members have closed the connections that relied on a dropped CA.
const CLOSING_TIME: Duration = Duration::from_secs(7);

#[tokio::test(flavor = "multi_thread")]
async fn rotating_certificates_and_cas_fails_no_request() -> Outcome {
    let sandbox = crate::sandbox("e2e-rotation")
        .await?
        .deleted_in_background();
    let spec = json!({ "tls": { "caOverlap": "5s" } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    clusters::etcdctl(&demo).await?;
    let (first, pods) = (Certificates::of(&demo).await?, pod_runs(&demo).await?);
    let old_client = demo.secrets().client().await?;
    let watched = Watched::at_rate(&demo, 200).await?;

    demo.patch(&json!({ "tls": { "certificateLifetime": "1h" } }))
        .await?;
    first.wait_for_renewal(&demo).await?;
    demo.get_as(&old_client, 0, "/metrics").await?;

    plugin(&demo, &["rotate-ca", "demo"]).await?;
    first.wait_for_new_authorities(&demo).await?;
    tokio::time::sleep(CLOSING_TIME).await;
    assert_eq!(watched.finish(3).await?.failed_puts, 0);
    assert_eq!(pod_runs(&demo).await?, pods);

    // The old client trusts the new CA, so only the member can refuse.
    let ca = demo.secrets().client().await?.ca;
    let old_client = Credentials { ca, ..old_client };
    for ordinal in 0..3 {
        assert!(demo.get_as(&old_client, ordinal, "/metrics").await.is_err());
        demo.get(ordinal, "/metrics").await?;
    }
    demo.wait_until("the rotation is over", READY_LIMIT, |status| {
        status.handled.rotate_ca.is_some() && status.reports("CertificatesReady", "Valid", &[])
    })
    .await?;
    for step in ["TrustNewCA", "SwitchCA", "DropOldCA"] {
        wait_for_event(&demo, step, "CAs").await?;
    }
    Ok(())
}
