//! One run of one library.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use posthaste_bench::{Assignment, Content, Error, Gauge, Generator, Load, Run, Writer, produce, watch};
use tokio::time::timeout;

use crate::database::Database;
use crate::message::{KEYS, Message};
use crate::options::Options;
use crate::peer::Peer;
use crate::peers::Name;
use crate::workload::Workload;

fn load(workload: Workload, options: &Options) -> Load {
    let mut load = Load::default();
    load.messages = if workload.is_backlog() { options.backlog } else { options.messages };
    load.rate = (workload == Workload::Mixed).then_some(options.rate);
    (load.keys, load.payload) = (KEYS, Content::Fixed);
    load
}

/// Runs one library once. Every workload ends by consuming and checking all messages.
pub(crate) async fn run(
    workload: Workload,
    name: Name,
    database: &mut Database,
    options: &Options,
) -> Result<Run> {
    let (about, load) = (name.about(), load(workload, options));
    let (messages, generator) = (load.messages.get(), Generator::new(load)?);
    let ledger = Arc::new(generator.ledger(about.ordered).with_times());
    let peer = name.open(&database.url, options.producers).await?;
    let enqueue = || {
        let writers = (0..options.producers).map(|_| Box::new(Producer(peer.clone())) as _).collect();
        produce(writers, Assignment::ByKey, &generator, &ledger)
    };
    let mut enqueued = None;
    if workload == Workload::Enqueue {
        let gauge = Gauge::start();
        let latency = enqueue().await?;
        enqueued.insert(gauge.stop(messages)).latency = latency;
    } else if workload.is_backlog() {
        for batch in generator.batches() {
            Producer(peer.clone()).write(&batch).await?;
        }
        database.vacuum().await?;
    }

    let gauge = Gauge::start();
    let stop = peer.consume(ledger.clone(), workload).await?;
    let consume = async {
        if workload == Workload::Mixed {
            enqueue().await?;
        }
        let handled = async {
            ledger.wait_for(messages).await;
            Ok(())
        };
        watch(messages, "handled", || ledger.delivered(), handled).await?;
        if let Ok(done) = about.done(workload.rows(about)) {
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
    if workload == Workload::Mixed {
        // The first fifth is excluded, because connections are still being opened.
        run.latency = ledger.latency(messages / 5);
    }
    Ok(run)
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
