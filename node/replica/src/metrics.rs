//! The registry of a node's metrics. Each component registers its own. Where etcd has the same metric, its name,
//! labels and buckets are etcd's, so that its dashboards and alerts work. The other names begin with `raftery_`.

pub mod steps;
pub(crate) mod verdict_metrics;

use std::any::Any;
use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use prometheus_client::encoding::text::encode_registry;
pub use prometheus_client::metrics::counter::Counter;
pub use prometheus_client::metrics::gauge::Gauge;
pub use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
pub use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Metric, Registry};

/// A gauge that isn't a whole number.
pub type FloatGauge = Gauge<f64, AtomicU64>;
/// A counter that isn't a whole number.
pub type FloatCounter = Counter<f64, AtomicU64>;
/// Names and values of labels.
pub type Labels = Vec<(&'static str, String)>;
/// The series of a metric with labels.
pub type Family<M> = prometheus_client::metrics::family::Family<Labels, M>;

/// Metrics by their names. Asking for a name again returns the same metric. The name of a counter gets `_total`.
#[derive(Debug, Default)]
pub struct Metrics(Mutex<Registered>);

#[derive(Debug, Default)]
struct Registered {
    registry: Registry,
    by_name: HashMap<&'static str, Box<dyn Any + Send>>,
}

impl Metrics {
    /// Creates an empty registry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a counter, a gauge, or a [`Family`] of them. It begins at zero.
    pub fn get<M: Metric + Clone + Default>(&self, name: &'static str, help: &str) -> M {
        self.get_or(name, help, M::default)
    }

    /// Returns a metric that `create` makes at the first call.
    ///
    /// # Panics
    /// If the name belongs to another type.
    pub fn get_or<M: Metric + Clone>(
        &self,
        name: &'static str,
        help: &str,
        create: impl FnOnce() -> M,
    ) -> M {
        let Registered { registry, by_name } = &mut *self.0.lock();
        let known = by_name.entry(name).or_insert_with(|| {
            let metric = create();
            registry.register(name, help, metric.clone());
            Box::new(metric)
        });
        M::clone(known.downcast_ref().expect("a metric has one type"))
    }

    /// Returns the series of a counter or gauge that has these labels.
    pub fn labelled<M: Clone + Default>(
        &self,
        name: &'static str,
        help: &str,
        labels: &[(&'static str, &str)],
    ) -> M
    where
        Family<M>: Metric,
    {
        let family: Family<M> = self.get(name, help);
        family.get_or_create_owned(&to_labels(labels))
    }

    /// Returns a histogram with etcd's buckets for disks: 1 ms to 8 s.
    pub fn disk_seconds(&self, name: &'static str, help: &str) -> Histogram {
        self.get_or(name, help, || {
            Histogram::new(exponential_buckets(0.001, 2.0, 14))
        })
    }

    /// Returns the histogram of the fsyncs of the WAL.
    pub fn wal_sync_seconds(&self) -> Histogram {
        self.disk_seconds(
            "etcd_disk_wal_fsync_duration_seconds",
            "Latency of fsync calls on the write-ahead log",
        )
    }

    /// Returns the counter of the requests that found a memory pool full.
    pub fn memory_shortages(&self) -> Counter {
        self.get(
            "raftery_memory_shortages",
            "Number of requests that were rejected or had to wait because a memory pool was full",
        )
    }

    /// Adds a metric that nobody asks for again.
    pub fn register(&self, name: &'static str, help: &str, metric: impl Metric) {
        let mut registered = self.0.lock();
        registered.registry.register(name, help, metric);
    }

    /// Sets a gauge.
    pub fn set(&self, name: &'static str, help: &str, value: impl TryInto<i64>) {
        let gauge: Gauge = self.get(name, help);
        gauge.set(value.try_into().unwrap_or(i64::MAX));
    }

    /// Adds to a counter.
    pub fn add(&self, name: &'static str, help: &str, value: u64) {
        self.get::<Counter>(name, help).inc_by(value);
    }

    /// Returns all metrics in the Prometheus text format.
    #[must_use]
    pub fn encode(&self) -> String {
        let registered = self.0.lock();
        let mut open_metrics = String::new();
        encode_registry(&mut open_metrics, &registered.registry)
            .expect("writing to a string never fails");
        to_prometheus_text(&open_metrics)
    }
}

/// Returns the key of a series in its [`Family`].
#[must_use]
pub fn to_labels(labels: &[(&'static str, &str)]) -> Labels {
    let owned = |&(name, value): &(&'static str, &str)| (name, value.to_owned());
    labels.iter().map(owned).collect()
}

/// Converts the registry's OpenMetrics format to the Prometheus text format, which etcd uses and every
/// scraper can read. The differences: comments contain the full sample name, and info metrics are
/// gauges.
fn to_prometheus_text(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    let mut help = "";
    for line in open_metrics.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = described.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some((name, kind)) = line
            .strip_prefix("# TYPE ")
            .and_then(|typed| typed.split_once(' '))
        {
            let (suffix, kind) = match kind {
                "counter" => ("_total", "counter"),
                "info" => ("_info", "gauge"),
                other => ("", other),
            };
            let _ = writeln!(text, "# HELP {name}{suffix} {help}");
            let _ = writeln!(text, "# TYPE {name}{suffix} {kind}");
        } else {
            let _ = writeln!(text, "{line}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn components_that_ask_for_one_name_share_the_metric() {
        let metrics = Metrics::new();
        for port in ["client", "client", "a\"b\\\n"] {
            let counter: Counter = metrics.labelled("calls", "Calls", &[("port", port)]);
            counter.inc();
        }
        metrics.disk_seconds("syncs", "Syncs").observe(0.003);
        let text = metrics.encode();
        for line in [
            "# TYPE calls_total counter",
            "calls_total{port=\"client\"} 2",
            r#"calls_total{port="a\"b\\\n"} 1"#,
            "syncs_bucket{le=\"0.002\"} 0",
            "syncs_bucket{le=\"0.004\"} 1",
        ] {
            let count = text.lines().filter(|it| *it == line).count();
            assert_eq!(count, 1, "{line} in\n{text}");
        }
    }
}
