//! The workloads, which are the same for every library.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use clap::ValueEnum;
use posthaste_bench::{Assignment, Content, Error, Gauge, Generator, Load, Run, Writer, produce, watch};
use serde::Serialize;
use tokio::time::timeout;

use crate::Options;
use crate::database::Database;
use crate::message::{KEYS, Message};
use crate::peers::{About, Name, Peer, Rows};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Workload {
    /// Producers only, one message per transaction
    Enqueue,
    /// Consumers only, on a backlog whose rows are kept
    Drain,
    /// Consumers only, on a backlog whose rows are deleted
    DrainDelete,
    /// Commit-to-handler latency at a fixed rate
    Mixed,
}

impl Workload {
    /// The reason why a library cannot run this workload, if there is one.
    pub(crate) fn unsupported(self, about: &About) -> Option<&'static str> {
        if self == Self::Enqueue { None } else { about.done(self.rows(about)).err() }
    }

    /// Whether all messages are enqueued before the measurement.
    pub(crate) fn is_backlog(self) -> bool {
        matches!(self, Self::Drain | Self::DrainDelete)
    }

    pub(crate) fn rows(self, about: &About) -> Rows {
        match self {
            Self::Drain => Rows::Kept,
            Self::Enqueue | Self::Mixed if about.kept.is_ok() => Rows::Kept,
            Self::DrainDelete | Self::Enqueue | Self::Mixed => Rows::Deleted,
        }
    }

    fn load(self, options: &Options) -> Load {
        let mut load = Load::default();
        load.messages = if self.is_backlog() { options.backlog } else { options.messages };
        load.rate = (self == Self::Mixed).then_some(options.rate);
        (load.keys, load.payload) = (KEYS, Content::Fixed);
        load
    }

    /// Runs one library once. Every workload ends by consuming and checking all messages.
    pub(crate) async fn run(self, name: Name, database: &mut Database, options: &Options) -> Result<Run> {
        let (about, load) = (name.about(), self.load(options));
        let (messages, generator) = (load.messages.get(), Generator::new(load)?);
        let ledger = Arc::new(generator.ledger(about.ordered).with_times());
        let peer = name.open(&database.url, options.producers).await?;
        let enqueue = || {
            let writers = (0..options.producers).map(|_| Box::new(Producer(peer.clone())) as _).collect();
            produce(writers, Assignment::ByKey, &generator, &ledger)
        };
        let mut enqueued = None;
        if self == Self::Enqueue {
            let gauge = Gauge::start();
            let latency = enqueue().await?;
            enqueued.insert(gauge.stop(messages)).latency = latency;
        } else if self.is_backlog() {
            for batch in generator.batches() {
                Producer(peer.clone()).write(&batch).await?;
            }
            database.vacuum().await?;
        }

        let gauge = Gauge::start();
        let stop = peer.consume(ledger.clone(), self).await?;
        let consume = async {
            if self == Self::Mixed {
                enqueue().await?;
            }
            let handled = async {
                ledger.wait_for(messages).await;
                Ok(())
            };
            watch(messages, "handled", || ledger.delivered(), handled).await?;
            if let Ok(done) = about.done(self.rows(about)) {
                database.wait_until(done).await?;
            }
            anyhow::Ok(gauge.stop(messages))
        };
        let consumed = timeout(Duration::from_secs(options.time_limit), consume).await;
        let handled = ledger.delivered();
        stop.await?;
        let consumed = consumed
            .with_context(|| format!("{handled} of {messages} handled in {} s", options.time_limit))??;
        ledger.check(messages)?;

        let mut run = enqueued.unwrap_or(consumed);
        // All libraries share this process, so its memory cannot be attributed to one.
        run.peak_rss_bytes = None;
        if self == Self::Mixed {
            // The first fifth is excluded, because connections are still being opened.
            run.latency = ledger.latency(messages / 5);
        }
        Ok(run)
    }
}

struct Producer(Arc<dyn Peer>);

#[async_trait]
impl Writer for Producer {
    async fn write(&mut self, messages: &[posthaste::Message]) -> Result<(), Error> {
        let parsed = messages
            .iter()
            .filter_map(posthaste::Message::payload_bytes)
            .map(|payload| Message::parse(payload));
        let mut messages: Vec<_> = parsed.collect::<Result<_, _>>().map_err(Error::failed)?;
        let written = if messages.len() == 1 {
            self.0.enqueue(messages.remove(0))
        } else {
            self.0.enqueue_all(messages)
        };
        written.await.map_err(|error| Error::failed(format!("{error:#}")))
    }
}
