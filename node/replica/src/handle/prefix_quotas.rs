//! Quotas by prefix, for the operator and the metrics.

use std::sync::Arc;

use raftery_state::auth::Login;
use raftery_state::command::{Command, Outcome};
use raftery_state::{
    ClusterVersion, QUICK_VISITS_MAX, QuotaChange, QuotaRule, QuotaRuleError, QuotaRules,
    QuotaScan, QuotaUsage,
};

use super::Handle;
use crate::error::RequestError;

impl Handle {
    /// Returns all rules with up to `limit` of their fullest prefixes. It never waits behind the reads of clients.
    ///
    /// # Errors
    /// If the node has no identity, or is stopping.
    pub async fn prefix_quotas(&self, limit: usize) -> Result<Vec<QuotaUsage>, RequestError> {
        let running = self.running()?;
        let mut scan = {
            let state = running.read_state().await;
            let mut scan = QuotaScan::new(&state.cluster.quota_rules, limit);
            if let Some(found) = scan.step(&state, QUICK_VISITS_MAX, |_| true) {
                return Ok(found);
            }
            scan
        };
        let state = Arc::clone(&running.state);
        let rest = tokio::task::spawn_blocking(move || {
            loop {
                if let Some(found) = scan.step(&state.read(), QUICK_VISITS_MAX, |_| true) {
                    return found;
                }
                std::thread::yield_now();
            }
        });
        rest.await.map_err(|_| RequestError::Stopped)
    }

    /// Returns the number of writes that this member has refused because of a rule.
    #[must_use]
    pub fn prefix_quota_refusals(&self, rule: &str) -> u64 {
        self.running().map_or(0, |it| it.prefix_gate.refusals(rule))
    }

    /// Returns whether this member has a retention, but no `--auto-compaction-at-quota`.
    #[must_use]
    pub fn is_compaction_undecided(&self) -> bool {
        (self.running()).is_ok_and(|it| it.quota_settings.is_compaction_undecided())
    }

    /// Replaces all rules, unless they are the current ones. The cluster need not be open.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead, or [`RequestError::QuotaRule`].
    pub async fn replace_prefix_quotas(&self, rules: Vec<QuotaRule>) -> Result<(), RequestError> {
        let rules = QuotaRules::new(rules)?;
        if rules == self.running()?.read_state().await.cluster.quota_rules {
            return Ok(());
        }
        let change = QuotaChange::Replace(rules.to_vec());
        self.change_prefix_quotas(&Login::Member, change).await
    }

    /// The comparison with the other rules happens when the change is applied, since this member may be behind.
    pub(crate) async fn change_prefix_quotas(
        &self,
        login: &Login,
        change: QuotaChange,
    ) -> Result<(), RequestError> {
        change.validate()?;
        if !self.reaches_version(ClusterVersion::PREFIX_QUOTAS).await {
            return Err(QuotaRuleError::NotEnabled.into());
        }
        // The operator decides this for `Replace`, since it knows the settings of all members.
        if matches!(change, QuotaChange::Set(_))
            && self.is_compaction_undecided()
            && !self.running()?.shared.has_prefix_quotas()
        {
            return Err(QuotaRuleError::CompactionUndecided.into());
        }
        let (proposer, command) = (&self.running()?.proposer, Command::ChangeQuotas(change));
        match proposer.replicate_as(login, &command).await? {
            (_, Outcome::Quotas(changed)) => Ok(changed?),
            _ => Err(RequestError::LeaderChanged),
        }
    }
}
