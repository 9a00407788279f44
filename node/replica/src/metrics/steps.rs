//! Measures the steps that only one thread can work on at a time. With several threads, the busiest one limits a
//! member's throughput.

use std::future::poll_fn;
use std::pin::Pin;

use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::metrics::{Family, FloatCounter, Metrics, to_labels};

/// Counts the CPU time of tasks. With one thread it counts nothing, since reading that clock is a system call.
#[derive(Clone, Debug, Default)]
pub struct Step(Option<FloatCounter>);

impl Step {
    /// Returns the step with this name, as the metric's label has it.
    #[must_use]
    pub fn new(metrics: &Metrics, name: &str) -> Self {
        let family: Family<FloatCounter> = metrics.get(
            "raftery_step_cpu_seconds",
            "CPU time of the processing steps that are single-threaded; reported only if the node has several threads",
        );
        let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
        let is_measured = flavor.is_ok_and(|flavor| flavor == RuntimeFlavor::MultiThread);
        Self(is_measured.then(|| family.get_or_create_owned(&to_labels(&[("step", name)]))))
    }

    /// Runs a task as a part of this step.
    pub fn run<F: Future>(self, task: F) -> impl Future<Output = F::Output> {
        let mut task = Box::pin(task);
        poll_fn(move |cx| {
            let Some(seconds) = &self.0 else {
                return task.as_mut().poll(cx);
            };
            let before = thread_cpu_seconds();
            let polled = task.as_mut().poll(cx);
            seconds.inc_by(thread_cpu_seconds() - before);
            polled
        })
    }
}

/// Runs the connections of tonic's clients.
impl hyper::rt::Executor<Pin<Box<dyn Future<Output = ()> + Send>>> for Step {
    fn execute(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        tokio::spawn(self.clone().run(task));
    }
}

fn thread_cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn work_counts_and_waiting_does_not() {
        let step = Step::new(&Metrics::new(), "test");
        let task = async {
            let until = thread_cpu_seconds() + 0.01;
            while thread_cpu_seconds() < until {}
            std::thread::sleep(Duration::from_millis(300));
        };
        step.clone().run(task).await;
        let seconds = step.0.unwrap().get();
        assert!((0.01..0.3).contains(&seconds), "{seconds}");
    }
}
