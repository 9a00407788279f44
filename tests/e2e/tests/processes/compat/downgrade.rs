//! Downgrade. Raftery has no valid target, and otherwise answers as etcd does.

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::SideBySide;
use raftery_proto::etcdserverpb::DowngradeRequest;
use raftery_proto::etcdserverpb::downgrade_request::DowngradeAction::{Cancel, Enable, Validate};

fn downgrade(action: impl Into<i32>, version: &str) -> DowngradeRequest {
    DowngradeRequest {
        action: action.into(),
        version: version.to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_downgrade_is_refused_as_a_wrong_one() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    let versions = "3.0|3.7|3.8.1|3.5.0-rc.1|3.5.0+a|3.5-rc.1|03.5|3|3.|3.5.0.1|v3.5| 3.5|3.x|";
    for version in versions.split('|') {
        for action in [Validate, Enable] {
            both.same(downgrade(action, version)).await;
        }
    }
    both.same(downgrade(Cancel, "")).await;
    both.same(downgrade(7, "3.6")).await;

    let answers = both
        .run(async |system| system.call(downgrade(Validate, "3.6")).await)
        .await;
    assert_eq!(answers.etcd?.version, "3.7");
    assert_eq!(
        answers.raftery.expect_err("no target is valid").message(),
        "etcdserver: invalid downgrade target version"
    );
    Ok(())
}
