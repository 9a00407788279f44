//! Executes the commands in a status exactly as they are printed. A command that is unknown, or that
//! lacks a name or its namespace, breaks a rule.

use raftery_plan::restore::ABANDON_RESTORE_ANNOTATION;
use raftery_plan::{
    ACCEPT_SPREAD_ANNOTATION, ClusterId, Plan, SKIP_ADMISSION_ANNOTATION, SKIP_QUEUE_ANNOTATION,
};

use super::admission::ADAPTED;
use super::{BROKEN_RULE, Model, Power, Scarcity};

/// What a command does. The numbers are ordinals, machines or a size.
#[derive(Clone, Copy)]
pub(crate) enum Command<'a> {
    /// It changes nothing that the model has.
    Read,
    /// The person adapts the pod template to the policies and taints.
    EditCluster,
    /// The person removes the limits on pods and storage.
    EditQuota,
    Scale(u32),
    Resume,
    SkipAdmission,
    SkipQueue,
    AcceptReducedSpread,
    AnnotateRestore(&'a str),
    AbandonRestore(ClusterId),
    WithdrawRecovery,
    DeletePod(u32),
    DeleteClaimAndPod(u32),
    DeleteByForce(u32),
    Replace(u32),
    Restart,
    Recover(Option<u32>),
    RestoreRevision(&'a str),
    RestoreAndDiscard,
    Import,
    Uncordon(usize),
    MarkOutOfService(usize),
}

/// Returns the commands in a text, without their backticks.
pub(crate) fn commands_in(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Returns the command in the advice that contains `part`. Of several, it has the lowest ordinal.
pub fn printed<'a>(plan: &'a Plan, part: &str) -> Option<&'a str> {
    let commands = commands_in(plan.advice.as_deref()?);
    commands.filter(|it| it.contains(part)).min()
}

impl Model {
    /// # Panics
    /// If the command would not work as it is written.
    pub fn execute(&mut self, text: &str) {
        match self.parse(text) {
            Command::Read => {}
            Command::EditCluster => {
                self.set_template(&format!("{ADAPTED}-{}", self.spec.generation));
            }
            Command::EditQuota => {
                let Scarcity {
                    storage_bytes,
                    claims,
                    pods,
                    ..
                } = &mut self.scarcity;
                (*storage_bytes, *claims, *pods) = (None, None, None);
            }
            Command::Scale(replicas) => self.edit(|spec| spec.replicas = replicas),
            Command::Resume => self.edit(|spec| spec.paused = false),
            Command::SkipAdmission => self.skips_admission = true,
            Command::SkipQueue => self.set_window(true),
            Command::AcceptReducedSpread => self.spec.accepts_reduced_spread = true,
            Command::AnnotateRestore(value) => self.annotate_restore(value),
            Command::AbandonRestore(id) => self.restores.abandon = Some(id),
            Command::WithdrawRecovery => self.spec.recover = None,
            Command::DeletePod(ordinal) => self.delete_pod(ordinal),
            Command::DeleteClaimAndPod(ordinal) => {
                self.delete_claim(ordinal);
                self.delete_pod(ordinal);
            }
            Command::DeleteByForce(ordinal) => {
                self.delete_claim(ordinal);
                self.pods.remove(&ordinal);
            }
            Command::Replace(ordinal) => self.spec.replace = self.member_at(ordinal),
            Command::Restart => self.set_template(&format!("{}-again", self.spec.template)),
            Command::Recover(ordinal) => {
                let best = || self.offered_survivors().first().copied();
                if let Some(ordinal) = ordinal.or_else(best) {
                    self.ask_for_recovery(ordinal);
                }
            }
            Command::RestoreRevision(revision) => {
                self.ask_for_restore(&format!("revision={revision}"));
            }
            Command::RestoreAndDiscard => {
                self.ask_for_restore("discard");
            }
            Command::Import => self.import_half(),
            Command::Uncordon(machine) => self.machines[machine].cordoned = false,
            Command::MarkOutOfService(machine) => self.set_power(machine, Power::Deleted),
        }
    }

    pub(crate) fn check_commands(&self, plan: &Plan) {
        let texts = plan.advice.iter().chain([&plan.summary]);
        for command in texts.flat_map(|it| commands_in(it)) {
            self.parse(command);
        }
    }

    pub(crate) fn parse<'a>(&self, text: &'a str) -> Command<'a> {
        let words = Vec::from_iter(text.split(' '));
        let machine = |node: &str| node.strip_prefix('n')?.parse::<usize>().ok();
        let out_of_service = "node.kubernetes.io/out-of-service=:NoExecute";
        let command = match words[..] {
            ["etcdctl", ..]
            | ["kubectl", "get", "nodes" | "storageclasses"]
            | ["kubectl", "raftery", "status", "-A"] => Some(Command::Read),
            ["kubectl", "describe", "node", node] => machine(node).map(|_| Command::Read),
            ["kubectl", "uncordon", node] => machine(node).map(Command::Uncordon),
            ["kubectl", "taint", "node", node, taint] if taint == out_of_service => {
                machine(node).map(Command::MarkOutOfService)
            }
            ["kubectl", ref arguments @ .., "-n", namespace]
                if self.spec.namespace == namespace =>
            {
                self.parse_in_namespace(arguments)
            }
            _ => None,
        };
        command.unwrap_or_else(|| panic!("{BROKEN_RULE}each printed command is complete\n{text}"))
    }

    fn parse_in_namespace<'a>(&self, arguments: &[&'a str]) -> Option<Command<'a>> {
        let spec = &self.spec;
        let resume = r#"'{"spec":{"paused":false}}'"#;
        let ordinal_of = |claim: &str, pod: &str| {
            let ordinal = spec.ordinal_of(pod.strip_prefix("pod/")?)?;
            (spec.claim_name(ordinal) == claim.strip_prefix("pvc/")?).then_some(ordinal)
        };
        Some(match *arguments {
            ["describe" | "get" | "logs", _, ..]
            | ["raftery", "env", "demo"]
            | ["raftery", "snapshot", "save", "demo", _, ..] => Command::Read,
            ["edit", "raftcluster", "demo"] => Command::EditCluster,
            ["edit", "resourcequota", "team"] => Command::EditQuota,
            ["scale", "raftcluster", "demo", size] => {
                Command::Scale(size.strip_prefix("--replicas=")?.parse().ok()?)
            }
            ["patch", "raftcluster", "demo", "--type=merge", "-p", patch] if patch == resume => {
                Command::Resume
            }
            ["annotate", "raftcluster", "demo", "raftery.dev/recover-"] => {
                Command::WithdrawRecovery
            }
            ["annotate", "--overwrite", "raftcluster", "demo", pair] => {
                let is_current = |generation: &str| generation == spec.generation.to_string();
                match pair.split_once('=')? {
                    (SKIP_QUEUE_ANNOTATION, it) if is_current(it) => Command::SkipQueue,
                    (ACCEPT_SPREAD_ANNOTATION, it) if is_current(it) => {
                        Command::AcceptReducedSpread
                    }
                    (SKIP_ADMISSION_ANNOTATION, "true") => Command::SkipAdmission,
                    ("raftery.dev/restore", value) => Command::AnnotateRestore(value),
                    (ABANDON_RESTORE_ANNOTATION, id) => Command::AbandonRestore(id.parse().ok()?),
                    _ => return None,
                }
            }
            ["delete", "pod", pod] => Command::DeletePod(spec.ordinal_of(pod)?),
            ["delete", claim, pod] => Command::DeleteClaimAndPod(ordinal_of(claim, pod)?),
            ["delete", claim, pod, "--force"] => Command::DeleteByForce(ordinal_of(claim, pod)?),
            ["raftery", "replace", pod] => Command::Replace(spec.ordinal_of(pod)?),
            ["raftery", "restart", "demo"] => Command::Restart,
            ["raftery", "recover", "demo"] => Command::Recover(None),
            ["raftery", "recover", "demo", "--member", pod] => {
                Command::Recover(Some(spec.ordinal_of(pod)?))
            }
            ["raftery", "restore", "demo", "--discard"] => Command::RestoreAndDiscard,
            [
                "raftery",
                "restore",
                "demo",
                "--history",
                _,
                "--revision",
                revision,
            ] => Command::RestoreRevision(revision),
            // Only the person knows the file.
            ["raftery", "import", "demo", "FILE"] => Command::Import,
            _ => return None,
        })
    }
}
