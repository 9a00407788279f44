//! Measures what quiet clients see on narrow or long links. All load comes from Go's client.

use std::path::Path;

use anyhow::Result;
use serde::Deserialize;

use super::{MEMBER_COUNT, Trial};
use crate::fault_results::{ContenderResult, MeasuredQuantity, QUIET_RATE, QUIET_WARM_UP};
use crate::go_load;

/// The output of the Go program's workload `quiet`.
#[derive(Deserialize)]
struct Printed {
    seconds: f64,
    quiet: QuietOutcome,
}

#[derive(Deserialize)]
struct QuietOutcome {
    put_p99_seconds: f64,
    get_p99_seconds: f64,
    failed_calls: f64,
    lost_leases: f64,
    greedy_bytes: f64,
}

impl Trial<'_> {
    pub(super) async fn measure_quiet_clients(
        &mut self,
        program: &Path,
        outcome: &mut ContenderResult,
    ) -> Result<String> {
        let (leader, _) = self.run_undisturbed().await?;
        // The greedy client uses the first endpoint.
        let mut endpoints = self.cluster.endpoints();
        endpoints.rotate_left(leader);
        let mut arguments = vec![
            "-workload=quiet".to_owned(),
            format!("-endpoints={}", endpoints.join(",")),
            format!("-connections={}", MEMBER_COUNT + 1),
            format!("-rate={QUIET_RATE}"),
            format!("-warm-up={}ms", QUIET_WARM_UP.as_millis()),
            format!("-measured={}ms", self.settings.quiet_time.as_millis()),
        ];
        let greed = self.case.greed();
        if let Some(greed) = greed {
            arguments.push(format!("-greedy-puts={}", greed.puts));
            arguments.push(format!("-value-bytes={}", greed.value_bytes));
        }

        let changes = self.count_leader_changes().await?;
        self.inject_fault(leader)?;
        let Printed { seconds, quiet } = go_load::execute(program, &arguments).await?;
        let changes = self.count_leader_changes().await? - changes;
        self.end_fault()?;

        let mut figures = vec![
            (MeasuredQuantity::QuietPutP99, quiet.put_p99_seconds),
            (MeasuredQuantity::QuietGetP99, quiet.get_p99_seconds),
            (MeasuredQuantity::FailedCalls, quiet.failed_calls),
            (MeasuredQuantity::LostLeases, quiet.lost_leases),
            (MeasuredQuantity::LeaderChanges, changes),
        ];
        if let Some(greed) = greed {
            // The leader sends each value to all followers.
            let allowed_per_second = greed.bytes_per_second as f64 / (MEMBER_COUNT - 1) as f64;
            let share = quiet.greedy_bytes / seconds / allowed_per_second;
            figures.push((MeasuredQuantity::GreedyShare, share));
        }
        let mut summary = Vec::new();
        for (quantity, value) in figures {
            outcome.add(quantity, Some(value));
            let cell = quantity.cell(&[Some(value)]);
            summary.push(format!("{}: {cell}", quantity.title()));
        }
        Ok(summary.join("; "))
    }
}
