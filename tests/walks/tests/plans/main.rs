//! Fixed walks: what the operator does in a given situation. The model checks its rules in each.

mod admission;
mod attempts;
mod audition;
mod backup_stop;
mod certificates;
mod cordons;
mod founding;
mod full;
mod growth;
mod healing;
mod importing;
mod incidents;
mod levers;
mod links;
mod moved;
mod moves;
mod old_members;
mod placement;
mod quarantine;
mod quotas;
mod recovery;
mod restore;
mod rollout;
mod scaling;
mod scarcity;
mod slots;
mod slow;
mod split;
mod spread;
mod teams;
mod users;
mod volumes;
mod windows;

use raftery_plan::{MemberId, Observed, Obstacle, Plan, PlanState};
use raftery_walks::Model;

/// The steps with which a blank node becomes a voter.
const JOIN: &str = "AddLearner MarkClaim AssignIdentity Promote";

/// Runs the operator, and returns its steps without repetitions.
fn steps(model: &mut Model, seconds: u32) -> String {
    let mut steps = model.run(seconds);
    steps.dedup();
    steps.join(" ")
}

/// Runs the operator until its next step is of this kind, and returns that plan.
#[track_caller]
fn run_until(model: &mut Model, kind: &str) -> Plan {
    for _ in 0..1000 {
        let plan = model.plan();
        if plan.step.as_ref().is_some_and(|step| step.kind() == kind) {
            return plan;
        }
        model.turn();
    }
    panic!("no {kind}: {}", model.plan());
}

/// Returns the plan for an observation that `change` has altered.
fn plan_with(model: &Model, change: impl FnOnce(&mut Observed)) -> Plan {
    let mut observed = model.observe();
    change(&mut observed);
    model.plan_for(&observed)
}

fn identity(observed: &mut Observed, ordinal: u32) -> &mut raftery_plan::Identity {
    let node = observed.ordinals.get_mut(&ordinal).unwrap().node.as_mut();
    node.unwrap().identity.as_mut().unwrap()
}

/// Returns the member ID and the claim at each ordinal.
fn disks(model: &Model) -> Vec<(Option<MemberId>, String)> {
    let claims = model.claims.iter();
    claims
        .map(|(ordinal, claim)| (model.member_at(*ordinal), claim.object.version.uid.clone()))
        .collect()
}

#[track_caller]
fn assert_steady(model: &Model) {
    let plan = model.plan();
    assert_eq!(
        (plan.state, plan.stalled),
        (PlanState::Steady, None),
        "{plan}"
    );
    let sizes = [model.voters().count(), model.pods.len(), model.claims.len()];
    assert_eq!(sizes, [model.spec.replicas as usize; 3]);
}

#[track_caller]
fn assert_stalled(model: &Model, obstacle: Obstacle, cause: &str, command: &str) {
    let plan = model.plan();
    assert_eq!(plan.stalled, Some(obstacle), "{plan}");
    assert!(plan.summary.contains(cause), "{plan}");
    let advice = plan.advice.unwrap();
    assert!(advice.contains(command), "{advice}");
}
