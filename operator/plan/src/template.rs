//! Decides which pod template works, and which one the StatefulSet holds.
//!
//! Kubernetes recreates pods at any time, for example in a drain. So the StatefulSet holds the last
//! template that worked. A new template is only there while one pod, the canary, is created from
//! it, and again once that pod has proven it.
//!
//! A canary only shows that a member starts and follows the leader. Defects that appear later, or only in a leader, can
//! reach all pods.

use std::time::Duration;

use crate::health::{CRASH_LOOP_RESTARTS, START_TIMEOUT};
use crate::observed::{Container, Exit, Pod, WaitingFor};
use crate::view::{ClusterView, PlacedMember};

/// A voter that is well after this time proves its template.
const PROVEN_AFTER: Duration = Duration::from_secs(10);
/// The same for a container that has been restarted: it may end again after a while.
const PROVEN_AFTER_RESTART: Duration = Duration::from_secs(120);

impl<'a> ClusterView<'a> {
    /// Returns the template that recreated pods should get: that of the spec, unless it failed
    /// or must wait for its turn.
    pub(crate) fn target_template(&self) -> &str {
        match self.notes.failed_rollout {
            Some(_) => self.safe_template(),
            None if self.lacks_slot() => self.safe_template(),
            None => &self.spec.template,
        }
    }

    /// Returns the last template that worked, or that of the spec if there is none.
    pub(crate) fn safe_template(&self) -> &str {
        self.notes
            .proven_template
            .as_deref()
            .unwrap_or(&self.spec.template)
    }

    /// Returns whether the template of the spec has neither worked nor failed yet.
    pub(crate) fn is_on_trial(&self) -> bool {
        self.target_template() != self.safe_template()
    }

    /// Returns the template for the StatefulSet. `renews_pod` tells that a pod is about to go.
    pub(crate) fn statefulset_template(&self, renews_pod: bool) -> &str {
        let awaits_canary = || {
            let is_going = |ordinal| {
                self.pod(ordinal).is_none_or(|pod| pod.terminating)
                    && !self.is_machine_away(ordinal)
            };
            self.awaits_pod_in_pool()
                || ((self.holds_spec_template() || self.has_refused_pod())
                    && self.may_add_canary()
                    && (0..self.pods_requested()).any(is_going))
        };
        if renews_pod || awaits_canary() {
            self.target_template()
        } else {
            self.safe_template()
        }
    }

    /// Returns whether Kubernetes refuses a pod that a rollout would wait for. The new template may
    /// be the cure, so that pod becomes its canary.
    fn has_refused_pod(&self) -> bool {
        let (set, members) = (self.observed.statefulset.as_ref(), &self.notes.members);
        let is_short = members.len() < self.spec.replicas.min(3) as usize;
        let is_missing = |ordinal: u32| {
            (is_short || members.iter().any(|it| it.ordinal == ordinal))
                && self.pod(ordinal).is_none()
                && self.claim(ordinal).is_some_and(|it| !it.terminating)
        };
        set.is_some_and(|set| {
            set.is_settled && set.create_error.is_some() && set.template == self.safe_template()
        }) && self.admission.refusal.is_none()
            && self.room_for_pods(&[], 1).is_ok()
            && (0..self.pods_requested()).any(is_missing)
    }

    /// Returns whether another pod may try the template. Without a quorum no canary can become
    /// well, so it is enough that one responds.
    pub(crate) fn may_add_canary(&self) -> bool {
        self.canaries().next().is_none() || self.has_running_canary()
    }

    pub(crate) fn has_running_canary(&self) -> bool {
        self.canaries()
            .filter(|(ordinal, _)| {
                self.member_at(*ordinal)
                    .is_none_or(|it| !self.awaits_audition(it))
            })
            .any(|(ordinal, pod)| self.responds(ordinal) && self.has_settled(pod))
    }

    /// Returns the pods that show whether the template of the spec works.
    pub(crate) fn canaries(&self) -> impl Iterator<Item = (u32, &'a Pod)> {
        self.pods().filter(|(ordinal, pod)| {
            // With any template, an additional pod may find no room, and a pod needs its claim.
            let mut members = self.notes.members.iter();
            let says_nothing = matches!(pod.container, Container::Waiting(WaitingFor::Machine, _))
                && (members.all(|note| note.ordinal != *ordinal)
                    || self.claim(*ordinal).is_none_or(|claim| claim.terminating));
            pod.template == self.spec.template
                && !pod.terminating
                && !self.is_machine_away(*ordinal)
                && !says_nothing
        })
    }

    /// Returns whether this voter shows that the template of the spec works.
    pub(crate) fn proves_template(&self, voter: PlacedMember<'a>) -> bool {
        let pod = self.pod(voter.ordinal);
        pod.is_some_and(|pod| pod.template == self.spec.template && self.has_settled(pod))
            && self.is_well(voter)
            && !self.awaits_audition(voter)
    }

    /// Returns the template to fall back to. A template loses this place when no voter runs with
    /// it any more, while voters still run with an older one.
    pub(crate) fn find_proven_template(&self) -> Option<String> {
        let wanted = &self.spec.template;
        if !self.notes.founded {
            return None;
        }
        // A template that works for one voter may still fail for the next.
        let has_failed = self
            .notes
            .failed_rollout
            .as_ref()
            .is_some_and(|failed| failed.template == *wanted);
        let fails = has_failed
            || self
                .failed_canary()
                .is_some_and(|ordinal| self.member_at(ordinal).is_some());
        let has_alternative = self
            .pods()
            .any(|(_, pod)| pod.ready && pod.template != *wanted);
        if !((fails && has_alternative) || self.is_majority_outside_pool())
            && self.voters().any(|voter| self.proves_template(voter))
        {
            return Some(wanted.clone());
        }
        let running = || {
            // A learner that never reaches the leader is no evidence for its template.
            let votes = |at: u32| self.leader.is_none() || self.voters().any(|it| it.ordinal == at);
            self.identities()
                .filter_map(move |(ordinal, _)| self.pod(ordinal).filter(|_| votes(ordinal)))
        };
        let is_running = |template: &&String| running().any(|pod| pod.template == **template);
        let (noted, previous) = (
            self.notes.proven_template.as_ref(),
            self.notes.previous_template.as_ref(),
        );
        let is_writable =
            |template: &&String| *template == wanted || self.observed.templates.contains(*template);
        let ready = running()
            .filter(|pod| pod.ready && pod.template != *wanted && is_writable(&&pod.template));
        let candidates = [
            noted
                .filter(|noted| !fails || *noted != wanted)
                .filter(is_running),
            ready
                .max_by_key(|pod| self.uptime(pod))
                .map(|pod| &pod.template),
            previous
                .filter(|previous| *previous != wanted)
                .filter(is_running),
            noted,
            self.observed.statefulset.as_ref().map(|set| &set.template),
        ];
        let proven = candidates.into_iter().flatten().find(is_writable)?;
        let is_useless = !has_failed && self.may_roll() && self.works_for_no_pod(proven);
        Some(if is_useless { wanted } else { proven }.clone())
    }

    /// Returns whether pods fail with this template and none works, for example because the data has
    /// outgrown their memory. There is then nothing to fall back to.
    fn works_for_no_pod(&self, template: &str) -> bool {
        let pods = || self.pods().filter(|(_, pod)| pod.template == template);
        let set = self.observed.statefulset.as_ref();
        let is_refused = set.is_some_and(|set| {
            set.template == template && set.is_settled && set.create_error.is_some()
        });
        let keeps_ending = |ordinal, pod: &Pod| {
            self.recent_restarts(ordinal) >= CRASH_LOOP_RESTARTS
                && !self.has_settled(pod)
                && pod.last_exit.as_ref().is_some_and(Exit::is_out_of_memory)
        };
        let none_runs = pods().all(|(ordinal, pod)| {
            keeps_ending(ordinal, pod) || (!pod.ready && !self.responds(ordinal))
        });
        let fails = is_refused || pods().any(|(ordinal, pod)| self.has_failed(ordinal, pod));
        none_runs && fails
    }

    /// Returns whether a majority of the members has run for a while without electing a leader.
    pub(crate) fn cannot_elect(&self) -> bool {
        let patience = self.spec.patience();
        let running = self
            .identities()
            .filter_map(|(ordinal, _)| self.pod(ordinal));
        let newest = self.identities().max_by_key(|(_, own)| own.config_index);
        let members = newest.into_iter().flat_map(|(_, own)| &own.members);
        let voters = members.filter(|member| !member.is_learner);
        self.leader.is_none()
            && self.time_without_progress() >= patience
            && self.pods().all(|(_, pod)| !pod.ready)
            && running.filter(|pod| self.uptime(pod) >= patience).count() > voters.count() / 2
    }

    /// Returns the ordinal at which the StatefulSet should create a canary but has not.
    pub(crate) fn missing_canary(&self) -> Option<u32> {
        let is_missing =
            |ordinal: &u32| self.pod(*ordinal).is_none() && !self.is_claim_terminating(*ordinal);
        let mut ordinals = self.notes.members.iter().map(|note| note.ordinal);
        ordinals
            .find(is_missing)
            .filter(|_| self.is_on_trial() && self.holds_spec_template())
    }

    /// Returns the ordinal of a canary that has had its chance and does not work.
    pub(crate) fn failed_canary(&self) -> Option<u32> {
        if let Some((ordinal, _)) = self.differing_canary() {
            return Some(ordinal);
        }
        let missing = self.notes.pod_missing.as_ref();
        if missing.is_some_and(|missing| self.time_since(missing.since) >= self.spec.patience()) {
            return self.missing_canary();
        }
        // During an outage, a pod that still fails says little about a template that runs elsewhere.
        let is_outage = self.leader.is_none() && self.has_running_canary();
        self.canaries()
            .filter(|(ordinal, _)| !is_outage || self.responds(*ordinal))
            .find(|(ordinal, pod)| self.has_failed(*ordinal, pod))
            .map(|(ordinal, _)| ordinal)
    }

    fn has_failed(&self, ordinal: u32, pod: &Pod) -> bool {
        // Kubernetes does not record when a node was uncordoned.
        let uncordoned = self
            .notes
            .cordoned
            .as_ref()
            .filter(|cordoned| !cordoned.value);
        let time = uncordoned.map_or(Duration::MAX, |uncordoned| {
            self.time_since(uncordoned.since)
        });
        let (time, patience) = (time.min(self.time_to_start(ordinal)), self.spec.patience());
        match pod.container {
            Container::Creating => time >= START_TIMEOUT,

            Container::Waiting(..) => time >= patience,
            Container::Exited | Container::Starting => {
                // Its startup probe has given up.
                let hung = pod
                    .last_exit
                    .as_ref()
                    .is_some_and(|exit| exit.ran >= START_TIMEOUT);
                let never_worked =
                    self.recent_restarts(ordinal) == pod.restarts && time < START_TIMEOUT * 2;
                self.repeated_exit(ordinal).is_some() || (hung && never_worked)
            }
            Container::Started(_) if pod.ready || time < patience => false,
            Container::Started(_) if self.uptime(pod) < patience && pod.restarts == 0 => false,
            Container::Started(_) => match (self.member_at(ordinal), self.leader) {
                (Some(placed), _) => {
                    self.time_unreachable(placed) >= patience
                        && !self.has_lost_its_data(placed)
                        && !self.awaits_readmission(placed)
                        && !self.is_quarantined(placed)
                }
                (None, Some(_)) => !self.responds(ordinal),
                // The lack of a quorum is not the fault of the template while others are down.
                (None, None) => {
                    let is_fine = |ordinal: u32| {
                        self.node(ordinal)
                            .is_some_and(|node| node.identity.is_some())
                            && self.pod(ordinal).is_some_and(|other| {
                                other.template == pod.template
                                    || other.template == self.safe_template()
                            })
                    };
                    let members = &self.notes.members;
                    let had_leader =
                        self.time_without_progress() < self.time_since(pod.created) + patience;
                    let is_needed = had_leader && (1..=2).contains(&members.len());
                    !self.responds(ordinal)
                        || (is_needed && members.iter().all(|note| is_fine(note.ordinal)))
                }
            },
        }
    }

    pub(crate) fn has_settled(&self, pod: &Pod) -> bool {
        self.uptime(pod) >= self.settling_time(pod)
    }

    pub(crate) fn settling_time(&self, pod: &Pod) -> Duration {
        let has_crashed = pod
            .last_exit
            .as_ref()
            .is_some_and(|exit| !exit.is_shutdown());
        if has_crashed {
            PROVEN_AFTER_RESTART
        } else if self.is_on_trial() && self.leader.is_some() {
            // A minute by default, because some failures take a while to show.
            PROVEN_AFTER.max(self.spec.patience() / 5)
        } else {
            PROVEN_AFTER
        }
    }

    pub(crate) fn holds_spec_template(&self) -> bool {
        self.observed
            .statefulset
            .as_ref()
            .is_some_and(|set| set.template == self.spec.template)
    }
}
