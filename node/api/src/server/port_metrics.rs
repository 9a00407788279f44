//! The metrics of one port.

use raftery_replica::metrics::{Counter, Gauge, Metrics};

#[derive(Clone, Debug)]
pub(crate) struct PortMetrics {
    pub(crate) connections: Gauge,
    pub(crate) connections_max: Gauge,
    pub(crate) opening_connections: Gauge,
    pub(crate) refused_connections: Counter,
    pub(crate) displaced_connections: Counter,
    pub(crate) refused_handshakes: Counter,
}

impl PortMetrics {
    pub(crate) fn new(port: &'static str, metrics: &Metrics) -> Self {
        let labels = &[("port", port)];
        Self {
            connections: metrics.labelled("raftery_connections", "Number of open connections by port", labels),
            connections_max: metrics.labelled("raftery_connections_max", "Limit on open connections by port", labels),
            opening_connections: metrics.labelled(
                "raftery_connections_opening",
                "Number of connections that haven't completed their handshake or sent their first bytes, by port",
                labels,
            ),
            refused_connections: metrics.labelled(
                "raftery_connections_refused",
                "Number of connections that were refused because too many others were open, by port",
                labels,
            ),
            displaced_connections: metrics.labelled(
                "raftery_connections_displaced",
                "Number of idle HTTP/1 connections that were closed because the connection limit was nearly reached, \
                 by port",
                labels,
            ),
            refused_handshakes: metrics.labelled(
                "raftery_tls_handshakes_refused",
                "Number of refused TLS handshakes by port",
                labels,
            ),
        }
    }
}
