//! Declaring the users of `spec.auth`.

use raftery_plan::users::{self, Digest, Inputs, Plan};
use raftery_plan::{AuthReport, ClusterView, Obstacle};
use raftery_walks::Model;

use crate::{assert_stalled, assert_steady, steps};

fn declared(digest: &str) -> AuthReport {
    AuthReport {
        is_enabled: true,
        digest: digest.to_owned(),
        declared: vec!["app".to_owned(), "demo-client".to_owned()],
    }
}

#[test]
fn the_users_are_declared_whenever_the_digest_differs() {
    type Change = fn(&mut Model, &mut Inputs);
    let same: Change = |_, _| {};
    let unread: Change = |_, inputs| inputs.has_unread_password = true;
    let rolling: Change = |_, inputs| inputs.awaits_mutual_tls = true;
    let paused: Change = |_, inputs| inputs.is_read_only = true;
    let absent: Change = |model, _| model.spec.users = None;
    let removed: Change = |model, inputs| {
        model.spec.users = None;
        inputs.noted = vec!["app".to_owned()];
    };
    let disabled = AuthReport {
        is_enabled: false,
        ..declared("")
    };
    let cases: [(_, Change, _); 17] = [
        (None, same, Plan::AwaitVersion),
        (Some(AuthReport::default()), same, Plan::Declare),
        (Some(declared("s1-p1")), same, Plan::Declared),
        (Some(declared("s1-p0")), same, Plan::Declare),
        (Some(declared("")), same, Plan::Declare),
        (
            Some(declared("")),
            |model, _| model.raft.leader = None,
            Plan::NoLeader,
        ),
        (Some(declared("s1-p0")), unread, Plan::Declared),
        (Some(declared("s0-p0")), unread, Plan::Declare),
        (Some(AuthReport::default()), rolling, Plan::AwaitMutualTls),
        (Some(disabled), rolling, Plan::Declare),
        (Some(declared("s0-p1")), paused, Plan::ReadOnly),
        (Some(declared("s1-p1")), paused, Plan::Declared),
        (None, removed, Plan::Unmanaged),
        (Some(AuthReport::default()), removed, Plan::Unmanaged),
        (Some(declared("")), removed, Plan::Withdraw),
        (Some(declared("s1-p1")), absent, Plan::Withdraw),
        // These users come from a snapshot of another cluster.
        (Some(declared("")), absent, Plan::Unmanaged),
    ];
    let founded = Model::founded(3);
    for (case, (auth, change, expected)) in cases.into_iter().enumerate() {
        let mut model = founded.clone();
        (model.raft.auth, model.spec.users) = (auth, Some(vec!["app".to_owned()]));
        let mut inputs = Inputs {
            digest: Digest {
                spec: "s1".to_owned(),
                secrets: "p1".to_owned(),
            },
            ..Inputs::default()
        };
        change(&mut model, &mut inputs);
        let observed = model.observe();
        let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
        assert_eq!(users::plan(&view, &inputs), expected, "case {case}");
    }
}

#[test]
fn a_new_cluster_gets_its_users_before_any_client() {
    for last in ["Open", "AwaitImport"] {
        let mut model = Model::new(3);
        (model.spec.users, model.spec.awaits_import) = (Some(Vec::new()), last != "Open");
        assert!(steps(&mut model, 200).ends_with("MarkFounded"));
        assert_stalled(&model, Obstacle::NoProgress, "spec.auth", "describe");
        model.raft.auth = Some(AuthReport::default());
        assert_eq!(steps(&mut model, 10), "");
        model.raft.auth = Some(declared("s1-p1"));
        assert_eq!(steps(&mut model, 30), last);
        assert_steady(&model);
    }
}

#[test]
fn users_that_are_not_declared_hold_up_no_healing() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.users = Some(Vec::new()));
    model.empty_disk(1);
    assert!(steps(&mut model, 60).ends_with("Promote"));
    assert_steady(&model);
}
