//! Draining a full outbox, against what velmie/outbox does with its own table.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use posthaste::{BoxError, Retain, publish_fn};
use tokio::sync::Notify;

use crate::measure::{Took, fill, fill_velmies, medians, ours, relay, rounds, rows, timed, velmies};
use crate::support::{Database, Fixture, Server};
use crate::velmie::{SIZES, Workers};

async fn drain(fixture: &Fixture, retain: Retain) -> Took {
    fill(fixture).await;
    let nothing = publish_fn(|_| async { Ok::<_, BoxError>(()) });
    let relay = relay(fixture).publisher(nothing).retain(retain).build().unwrap();
    timed(&fixture.database, async {
        let published = relay.drain().await.unwrap().published;
        assert_eq!(published, rows() as u64);
        rows()
    })
    .await
}

async fn drain_velmies(database: &Database, size: (usize, usize)) -> Took {
    fill_velmies(database).await;
    let (left, done) = (AtomicUsize::new(rows()), Arc::new(Notify::new()));
    timed(database, async {
        let told = done.clone();
        let settled = move |rows| {
            if left.fetch_sub(rows, Ordering::SeqCst) == rows {
                told.notify_one();
            }
        };
        let workers = Workers::start(database, size, |_| {}, settled).await;
        done.notified().await;
        workers.stop().await;
        rows()
    })
    .await
}

pub(crate) async fn against_velmie(server: Server) {
    let (fixture, database) = (ours(server).await, velmies(server).await);
    let mut theirs = SIZES.map(|_| Vec::new());
    let (mut kept, mut deleted) = (Vec::new(), Vec::new());
    for _ in 0..rounds() {
        kept.push(drain(&fixture, Retain::default()).await);
        for (size, runs) in SIZES.into_iter().zip(&mut theirs) {
            runs.push(drain_velmies(&database, size).await);
        }
        deleted.push(drain(&fixture, Retain::DeleteOnSettle).await);
    }
    let mut best = 0.0_f64;
    for ((workers, batch), runs) in SIZES.into_iter().zip(&theirs) {
        let took = medians(runs);
        println!("{server:?} drain, velmie stand-in, {workers} workers × {batch} rows: {took}");
        best = best.max(took.rate());
    }
    for (what, runs) in [("kept", kept), ("deleted", deleted)] {
        let took = medians(&runs);
        println!("{server:?} drain, rows {what}: {took}, {:.2} of the stand-in's best", took.rate() / best);
    }
}

/// Ours without a comparison, to look at what the server does meanwhile.
pub(crate) async fn alone(server: Server) {
    let fixture = ours(server).await;
    for retain in [Retain::default(), Retain::DeleteOnSettle] {
        let mut runs = Vec::new();
        for _ in 0..rounds() {
            runs.push(drain(&fixture, retain).await);
        }
        println!("{server:?} drain, {retain:?}: {}", medians(&runs));
    }
}
