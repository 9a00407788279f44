//! Measures what quiet clients see on saturated links. All load comes from Go's client.

use anyhow::{Context, Result};
use serde::Deserialize;

use super::{FaultTrial, Figure, MEMBER_COUNT};
use crate::go_load;
use crate::readings::Unit;

/// Requests per second of all quiet clients together.
const RATE: u32 = 30;
/// Time in which the greedy client fills the queues, before the requests of quiet clients count.
const WARM_UP_SECONDS: u32 = 3;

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

impl FaultTrial {
    pub(super) async fn measure_quiet_clients(&mut self) -> Result<Vec<Figure>> {
        let greed = self.case.greed().context("the case has no greedy client")?;
        let leader = self.run_undisturbed().await?;
        // The greedy client uses the first endpoint.
        let mut endpoints = self.cluster.endpoints();
        endpoints.rotate_left(leader);
        let arguments = [
            "-workload=quiet".to_owned(),
            format!("-endpoints={}", endpoints.join(",")),
            format!("-connections={}", MEMBER_COUNT + 1),
            format!("-rate={RATE}"),
            format!("-warm-up={WARM_UP_SECONDS}s"),
            format!("-measured={}s", self.sizes.seconds * 3),
            format!("-greedy-puts={}", greed.puts),
            format!("-value-bytes={}", greed.value_bytes),
        ];

        let changes = self.count_leader_changes().await?;
        self.inject_fault(leader)?;
        let Printed { seconds, quiet } = go_load::execute(&self.go_load, &arguments).await?;
        let changes = self.count_leader_changes().await? - changes;
        self.end_fault()?;

        // The leader sends each value to all followers.
        let allowed_per_second = greed.bytes_per_second as f64 / (MEMBER_COUNT - 1) as f64;
        let share = quiet.greedy_bytes / seconds / allowed_per_second;
        Ok(vec![
            ("Quiet puts: p99", quiet.put_p99_seconds * 1e3, Unit::Millis),
            ("Quiet gets: p99", quiet.get_p99_seconds * 1e3, Unit::Millis),
            ("Failed quiet requests", quiet.failed_calls, Unit::Count),
            ("Lost leases", quiet.lost_leases, Unit::Count),
            ("Leader changes", changes, Unit::Count),
            (
                "Greedy writer's share of the bandwidth",
                share * 100.0,
                Unit::Utilization,
            ),
        ])
    }
}
