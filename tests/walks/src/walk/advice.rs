//! A hindrance lasts, and a person tries each command of the status on a copy of the model.

use raftery_plan::PlanState;

use super::Walk;
use super::admission::Hindrance;
use crate::model::{Command, commands_in};

/// The person reacts after the status has reported an obstacle in this many steps.
const STEPS_TO_REACT: u32 = 15;
const STEPS_TO_PROGRESS: u32 = 300;

impl Walk<'_> {
    /// Leaves the model as it was. Only one kind of hindrance lasts, because no command cures all.
    pub(super) fn try_printed_commands(&mut self) {
        let original = self.model.clone();
        let kinds = [
            Hindrance::Policies,
            Hindrance::Policies,
            Hindrance::Scarcity,
            Hindrance::Cordons,
        ];
        let lasting = kinds[self.rng.usize(..kinds.len())];
        self.log(format_args!("in a copy, only these last: {lasting:?}"));
        self.lift_hindrances(Some(lasting));
        self.await_rest_or_obstacle();
        let (stalled, plan) = (self.model.clone(), self.model.plan());
        let is_exceeded = (stalled.scarcity.pods).is_some_and(|it| it < stalled.pods.len() as u64);
        stalled.require(
            !plan.summary.contains("would be refused")
                || is_exceeded
                || stalled.observe_admission().refusal.is_some(),
            "a full quota holds up no restart that fits",
        );
        let advice = plan.stalled.and(plan.advice.as_deref()).unwrap_or_default();
        for command in commands_in(advice) {
            if self.meet_condition(command, advice, lasting) {
                self.require_progress(command);
            }
            self.model.clone_from(&stalled);
        }
        self.log(format_args!("the copy ends"));
        self.model = original;
    }

    fn await_rest_or_obstacle(&mut self) {
        let mut reports = 0;
        for _ in 0..super::STEPS_TO_SETTLE {
            let plan = self.model.turn();
            self.record(&plan);
            self.model.pass(1);
            reports += u32::from(plan.stalled.is_some());
            let rests = plan.state == PlanState::Steady && !self.model.is_restoring();
            if rests || reports == STEPS_TO_REACT {
                return;
            }
        }
        (self.model).require(false, "a lasting hindrance is reported");
    }

    /// Does what the advice asks for before this command. Returns false if the command is for
    /// another situation, for example for members that cannot return.
    fn meet_condition(&mut self, command: &str, advice: &str, lasting: Hindrance) -> bool {
        match self.model.parse(command) {
            Command::EditCluster => lasting == Hindrance::Policies,
            Command::SkipAdmission => self.model.could_restart_each_pod(),
            Command::DeleteClaimAndPod(_) => {
                advice.contains(&format!("{command}` while all other members are ready"))
            }
            // An unchanged template can only work once the cause of its failure is gone.
            Command::Restart => {
                self.lift_hindrances(None);
                true
            }
            Command::EditQuota
            | Command::Scale(_)
            | Command::Resume
            | Command::AnnotateRestore(_)
            | Command::AbandonRestore(_)
            | Command::DeleteByForce(_)
            | Command::Replace(_)
            | Command::Uncordon(_) => true,
            Command::Read
            | Command::SkipQueue
            | Command::AcceptReducedSpread
            | Command::WithdrawRecovery
            | Command::DeletePod(_)
            | Command::Recover(_)
            | Command::RestoreRevision(_)
            | Command::RestoreAndDiscard
            | Command::Import
            | Command::MarkOutOfService(_) => false,
        }
    }

    /// The operator must take a step, come to rest, or report an obstacle that needs another command.
    fn require_progress(&mut self, command: &str) {
        let rule = "a printed command makes progress";
        self.log(format_args!("{command}"));
        self.model.execute(command);
        for _ in 0..STEPS_TO_PROGRESS {
            let plan = self.model.turn();
            self.record(&plan);
            self.model.pass(1);
            let advice = plan.stalled.and(plan.advice.as_deref());
            let has_moved_on = advice.is_some_and(|it| !it.contains(command));
            if plan.step.is_some() || plan.state == PlanState::Steady || has_moved_on {
                return self.count(rule);
            }
        }
        self.model.require(false, rule);
    }
}
