//! The cases that inject one fault of [`crate::faults`] into a new cluster.

use std::time::Duration;

use anyhow::{Context, Result};

use super::trial::Trial;
use crate::fault_case::{FaultCase, MeasurementKind};
use crate::fault_results::{
    ADAPTATION_TIME, ContenderResult, FAULT_DURATION_MAX, MeasuredQuantity, PutRateTimeline,
    THROUGHPUT_MEASURED_TIME,
};
use crate::faults::settings::FaultSettings;
use crate::faults::trial::Trial as FaultTrial;
use crate::readings::Unit;

type Row = (MeasuredQuantity, &'static str, Unit);

const P50_DURING: Row = (
    MeasuredQuantity::FaultyLatency,
    "p50 during the fault",
    Unit::Millis,
);
const P50_BEFORE: Row = (
    MeasuredQuantity::HealthyLatency,
    "p50 before the fault",
    Unit::Millis,
);

impl Trial<'_> {
    pub(super) async fn fault(&mut self, case: FaultCase) -> Result<Option<PutRateTimeline>> {
        let (kind, contender) = (case.measurement_kind(), self.column.contender());
        let settle_time = match kind {
            MeasurementKind::Throughput | MeasurementKind::QuietClients => Duration::from_secs(5),
            _ if self.system.is_raftery() => contender.settle_time(),
            MeasurementKind::Recovery | MeasurementKind::Stability => Duration::from_secs(3),
        };
        let settings = FaultSettings {
            times: 1,
            rounds: 1,
            stability_time: Duration::from_secs(self.sizes.seconds * 4),
            quiet_time: Duration::from_secs(self.sizes.seconds * 3),
            adaptation_time: self.pause(ADAPTATION_TIME),
            throughput_time: self.pause(THROUGHPUT_MEASURED_TIME),
            settle_time: Some(self.pause(settle_time)),
            per_second: 200,
            callers: 32,
            value_bytes: 256,
            // None of these faults depends on the disk's own speed.
            sync: Duration::ZERO,
        };
        let (slowfs, go_load) = (self.programs.slowfs(None)?, self.programs.go_load(None)?);
        let mut outcome = ContenderResult::new(contender);
        let trial = FaultTrial::start(
            &self.programs,
            &slowfs,
            self.progress,
            settings,
            case,
            contender,
        )
        .await?;
        trial.run(Some(&go_load), &mut outcome).await?;
        for &(quantity, name, unit) in figures(kind) {
            let value = outcome.values(quantity).first();
            let value = value.with_context(|| format!("`{name}` was not measured"))?;
            let factor = match unit {
                Unit::Millis => 1e3,
                Unit::Utilization => 100.0,
                _ => 1.0,
            };
            // A time is missing if no put succeeded.
            self.note(
                name,
                value.unwrap_or(FAULT_DURATION_MAX.as_secs_f64()) * factor,
                unit,
            );
        }
        Ok(Some(outcome.timeline).filter(|it| !it.rates.is_empty()))
    }
}

/// The first figure selects the round that the plot shows.
fn figures(kind: MeasurementKind) -> &'static [Row] {
    use MeasuredQuantity as Quantity;
    match kind {
        MeasurementKind::Recovery => &[
            (Quantity::NextPut, "Failover time", Unit::Millis),
            (Quantity::Lost, "Lost puts", Unit::Count),
            (Quantity::Stale, "Stale reads", Unit::Count),
        ],
        MeasurementKind::Throughput => &[
            (
                Quantity::Faulty,
                "Puts per second during the fault",
                Unit::Rate,
            ),
            (
                Quantity::Healthy,
                "Puts per second before the fault",
                Unit::Rate,
            ),
            P50_DURING,
            P50_BEFORE,
        ],
        MeasurementKind::Stability => &[
            (Quantity::Pause, "Longest pause of writes", Unit::Millis),
            (Quantity::LeaderChanges, "Leader changes", Unit::Count),
            P50_DURING,
            P50_BEFORE,
        ],
        MeasurementKind::QuietClients => &[
            (Quantity::QuietPutP99, "Quiet puts: p99", Unit::Millis),
            (Quantity::QuietGetP99, "Quiet gets: p99", Unit::Millis),
            (Quantity::FailedCalls, "Failed quiet requests", Unit::Count),
            (Quantity::LostLeases, "Lost leases", Unit::Count),
            (Quantity::LeaderChanges, "Leader changes", Unit::Count),
            (
                Quantity::GreedyShare,
                "Greedy writer's share of the bandwidth",
                Unit::Utilization,
            ),
        ],
    }
}
