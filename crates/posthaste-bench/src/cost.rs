//! The resources that a producer and a relay use at a fixed message rate.

use serde::{Deserialize, Serialize};

use crate::Latency;

/// The results of `posthaste bench load` at one rate.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RateCost {
    /// The requested messages per second.
    pub rate: u64,
    /// The cost of Posthaste.
    pub posthaste: Cost,
    /// The cost of the stand-in for velmie/outbox, on its own table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub velmie_stand_in: Option<Cost>,
}

/// The resource use of a producer with and without a relay.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Cost {
    /// The use without a relay.
    pub producer: Usage,
    /// The use of the producer and the relay together.
    pub with_relay: Usage,
    /// The difference. Noise can make it negative.
    pub relay: Usage,
    /// The relay's use divided by the producer's.
    pub ratio: Usage,
    /// The latency from commit to publish.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<Latency>,
}

/// Resource use per second. A value is `None` if the system does not report it.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// The achieved message rate. Differences and ratios have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages_per_second: Option<f64>,
    /// The CPU use of the whole server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_cpu_cores: Option<f64>,
    /// The CPU use of this process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub process_cpu_cores: Option<f64>,
    /// The statements of the whole server (MySQL) or database (PostgreSQL with `pg_stat_statements`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub statements_per_second: Option<f64>,
    /// The transactions of the whole database (PostgreSQL).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactions_per_second: Option<f64>,
    /// The WAL or redo log of the whole server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_bytes_per_second: Option<f64>,
    /// The binary log of the whole server (MySQL).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binlog_bytes_per_second: Option<f64>,
}

impl Usage {
    fn combine(&self, other: &Self, operation: impl Fn(f64, f64) -> f64) -> Self {
        let value = |of: fn(&Self) -> Option<f64>| {
            Some(operation(of(self)?, of(other)?)).filter(|value| value.is_finite())
        };
        Self {
            messages_per_second: None,
            server_cpu_cores: value(|it| it.server_cpu_cores),
            process_cpu_cores: value(|it| it.process_cpu_cores),
            statements_per_second: value(|it| it.statements_per_second),
            transactions_per_second: value(|it| it.transactions_per_second),
            log_bytes_per_second: value(|it| it.log_bytes_per_second),
            binlog_bytes_per_second: value(|it| it.binlog_bytes_per_second),
        }
    }
}

impl Cost {
    pub(crate) fn new(producer: Usage, with_relay: Usage, latency: Option<Latency>) -> Self {
        // A producer that cannot keep the rate does less work per second when it competes with the relay.
        let rates = with_relay.messages_per_second.zip(producer.messages_per_second);
        let scale = rates.map_or(1.0, |(with_relay, alone)| with_relay / alone);
        let relay = with_relay.combine(&producer, |both, alone| both - alone * scale);
        let ratio = relay.combine(&producer, |relay, alone| relay / (alone * scale));
        Self { producer, with_relay, relay, ratio, latency }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(messages: f64, statements: f64, log_bytes: f64) -> Usage {
        Usage {
            messages_per_second: Some(messages),
            statements_per_second: Some(statements),
            log_bytes_per_second: Some(log_bytes),
            ..Usage::default()
        }
    }

    #[test]
    fn the_producer_is_subtracted_at_the_rate_that_it_achieved_with_the_relay() {
        for (rate, statements, ratio) in [(100.0, 100.0, 0.25), (50.0, 300.0, 1.5)] {
            let cost = Cost::new(usage(100.0, 400.0, 0.0), usage(rate, 500.0, 7.0), None);
            assert_eq!(cost.relay.statements_per_second, Some(statements));
            assert_eq!(cost.ratio.statements_per_second, Some(ratio));
            assert_eq!((cost.relay.log_bytes_per_second, cost.ratio.log_bytes_per_second), (Some(7.0), None));
            assert_eq!(cost.relay.server_cpu_cores, None);
        }
    }
}
