//! The arguments of `posthaste bench load`.

use std::num::{NonZeroU64, NonZeroUsize};
use std::time::Duration;

use posthaste_bench::{Layout, Load, Scenario};

use super::{Measure, RelayArgs};
use crate::durations;

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Load", after_help = DETAILS)]
pub(super) struct Args {
    /// Messages per second, separated by commas
    #[arg(long, value_name = "N", default_value = "1,10,100,1000", value_delimiter = ',')]
    #[arg(value_parser = positive::<NonZeroU64>, allow_hyphen_values = true)]
    rates: Vec<NonZeroU64>,

    /// Duration of each measurement, after a warm-up of a fifth of it
    #[arg(long = "for", value_name = "TIME", default_value = "10s", value_parser = durations::parse)]
    #[arg(allow_hyphen_values = true)]
    duration: Duration,

    /// Number of runs. Results are medians
    #[arg(long, value_name = "N", default_value = "3", value_parser = positive::<NonZeroUsize>)]
    #[arg(allow_hyphen_values = true)]
    repeats: NonZeroUsize,

    /// Number of connections that enqueue
    #[arg(long, value_name = "N", default_value = "1", value_parser = positive::<NonZeroUsize>)]
    #[arg(allow_hyphen_values = true)]
    producers: NonZeroUsize,

    /// Number of relays, each with its own connections
    #[arg(long, value_name = "N", default_value = "1", value_parser = positive::<NonZeroUsize>)]
    #[arg(allow_hyphen_values = true)]
    relays: NonZeroUsize,

    /// Payload column type (MySQL) [default: json]
    #[arg(long, value_enum, value_name = "LAYOUT")]
    layout: Option<Layout>,

    /// Also measure a stand-in for velmie/outbox with its default settings. The stand-in is a Rust reimplementation of
    /// its statements, not the Go library (MySQL)
    #[arg(long)]
    velmie_stand_in: bool,

    #[command(flatten)]
    relay: RelayArgs,

    /// Print one JSON object, with every run
    #[arg(long, help_heading = "Output")]
    json: bool,

    /// Do not show progress
    #[arg(long, help_heading = "Output")]
    quiet: bool,
}

const DETAILS: &str = "\
At each rate, measures a producer of 512-byte messages alone and with a relay, and reports the difference. The counters \
cover the whole server, so it should be otherwise idle. Server CPU time requires a server on this machine.";

fn positive<T: std::str::FromStr>(text: &str) -> Result<T, &'static str> {
    text.trim().parse().map_err(|_| "must be a whole number of at least 1")
}

impl Args {
    pub(super) fn into_benchmark(self) -> (Scenario, Measure) {
        let Self { rates, duration, repeats, producers, relays, layout, velmie_stand_in, relay, json, quiet } =
            self;
        let mut load = Load::default();
        (load.rates, load.repeats, load.producers, load.relays) = (rates, repeats, producers, relays);
        (load.layout, load.velmie_stand_in) = (layout, velmie_stand_in);
        let measure = Measure {
            load,
            relay,
            json,
            quiet,
            no_floor: false,
            bench_to: "null".to_owned(),
            set: Vec::new(),
            with_parent: false,
        };
        (Scenario::ServerLoad(duration), measure)
    }
}
