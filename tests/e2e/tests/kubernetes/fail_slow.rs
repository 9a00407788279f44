//! Members that respond but are much slower than the others.

use std::time::Duration;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::pods;
use raftery_e2e::report::Progress;
use serde_json::json;

use crate::READY_LIMIT;
use crate::clusters::{self, identities, wait_for_event, wait_for_replacement};
use crate::watched::Watched;

/// The operator trusts the scores of a leader after two minutes. Each election starts them anew.
const NOTICED_LIMIT: Duration = Duration::from_secs(480);

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_member_is_replaced_without_losing_a_voter() -> Outcome {
    let sandbox = crate::sandbox("e2e-slow").await?;
    let progress = Progress::default();
    let spec = json!({ "healing": { "failSlow": "Replace" } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let watched = Watched::at_rate(&demo, 100).await?;
    let before = identities(&demo).await?;
    let ordinal = (demo.leader(READY_LIMIT).await? + 1) % 3;
    let old = demo.member_id(ordinal).await?;
    demo.annotate(&format!("raftery.dev/veto-fail-slow=demo-{ordinal}"))
        .await?;

    let _slowed = pods::slow_down(&demo, ordinal).await?;
    demo.wait_until("the plan mentions the veto", NOTICED_LIMIT, |status| {
        status.plan_contains(&format!("demo-{ordinal} is slow")) && status.plan_contains("veto")
    })
    .await?;
    progress.print(wait_for_event(&demo, "MemberSlow", &old).await?);
    assert_eq!(identities(&demo).await?, before);

    demo.annotate("raftery.dev/veto-fail-slow-").await?;
    wait_for_replacement(&demo, ordinal, &old).await?;
    progress.print(wait_for_event(&demo, "StartReplacement", "it is slow").await?);
    assert_eq!(watched.finish(3 + 2).await?.history.voters_min(), 3);
    Ok(())
}
