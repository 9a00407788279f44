//! `status.restore.progress`: the long step that a restore in place is in, and the time that it has left.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use raftery_plan::restore::{Note, Phase, Progress};

use super::inputs::StatusInputs;
use crate::api::RestoreProgress;

/// Each change of the status wakes all watchers of the RaftCluster.
const UPDATE_SECONDS_MIN: i64 = 5;

/// `previous` must be of the same phase.
pub(super) fn progress(
    inputs: &StatusInputs<'_>,
    note: &Note,
    previous: Option<&RestoreProgress>,
    now: Timestamp,
) -> Option<RestoreProgress> {
    next(observe(inputs, note), previous, now)
}

fn observe(inputs: &StatusInputs<'_>, note: &Note) -> Option<Progress> {
    if note.phase == Phase::Restoring {
        let own = inputs.view.leader?.identity;
        let import = own.import.filter(|_| own.is_importing())?;
        return Some(Progress {
            step: "Import".to_owned(),
            done: import.done_bytes,
            total: import.total_bytes,
        });
    }
    let report = inputs.snapshot.observed.restore.report.as_ref()?;
    let is_awaited = matches!(note.phase, Phase::Proving | Phase::Storing)
        && report.id == note.order.as_ref()?.id;
    report.progress.clone().filter(|_| is_awaited)
}

fn next(
    seen: Option<Progress>,
    previous: Option<&RestoreProgress>,
    now: Timestamp,
) -> Option<RestoreProgress> {
    // Kubernetes stores whole seconds.
    let time = Timestamp::from_second(now.as_second()).ok().map(Time);
    let age = |at: Option<&Time>| at.map_or(i64::MAX, |at| now.as_second() - at.0.as_second());
    if previous.is_some_and(|it| (0..UPDATE_SECONDS_MIN).contains(&age(it.updated_at.as_ref()))) {
        return previous.cloned();
    }
    let Progress { step, done, total } = seen?;
    let exact = (total > 0).then(|| 100.0 * done.min(total) as f64 / total as f64);
    let percent = exact.map(|it| it as i32);
    let same_step = previous.filter(|it| it.step == step);
    if same_step.is_some_and(|it| it.percent == percent) {
        return previous.cloned();
    }
    // A step that goes back has begun again.
    let continued = same_step.filter(|it| it.percent.is_some() && it.percent < percent);
    let seconds_left = continued.and_then(|it| {
        let gained = exact? - f64::from(it.start_percent?);
        let elapsed = age(it.started_at.as_ref()).max(0) as f64;
        Some((elapsed * (100.0 - exact?) / gained).ceil() as i64)
    });
    Some(RestoreProgress {
        step,
        percent,
        seconds_left,
        start_percent: continued.map_or(percent, |it| it.start_percent),
        started_at: continued.map_or(time.clone(), |it| it.started_at.clone()),
        updated_at: time,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_changes_rarely_and_counts_only_the_observed_rate() {
        let mut shown = None;
        for (second, step, done, total, expected) in [
            (0, "a", 0, 0, (0, None, None)),
            (60, "a", 0, 0, (0, None, None)),
            (70, "a", 500, 1000, (70, Some(50), None)),
            (74, "b", 540, 1000, (70, Some(50), None)),
            (80, "a", 600, 1000, (80, Some(60), Some(40))),
            (90, "a", 609, 1000, (80, Some(60), Some(40))),
            (130, "a", 800, 1000, (130, Some(80), Some(40))),
            (140, "a", 100, 1000, (140, Some(10), None)),
            (150, "b", 200, 1000, (150, Some(20), None)),
            (160, "b", 1200, 1000, (160, Some(100), Some(0))),
        ] {
            let (step, now) = (step.to_owned(), Timestamp::from_second(second).unwrap());
            shown = next(Some(Progress { step, done, total }), shown.as_ref(), now);
            let it = shown.clone().unwrap();
            let updated = it.updated_at.unwrap().0.as_second();
            assert_eq!((updated, it.percent, it.seconds_left), expected);
        }
    }
}
