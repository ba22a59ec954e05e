//! Receivers that refuse requests because of the load, and so should get fewer.

use tokio::time::Instant;

use super::case::{seeds, simulate};
use super::population::{Profile, pick};
use super::server::Fate;

/// Which requests a receiver refuses.
#[derive(Debug, Clone, Copy)]
enum Policy {
    /// All that find every worker busy.
    Busy,
    /// This share of those.
    SomeWhenBusy(f64),
    /// A share that grows by this much with each multiple of the workers.
    Rising(f64),
    /// Those beyond a quota per second.
    Quota,
}

/// The mean share of the capacity that is used, and the mean share of the requests that are refused.
fn measure(policy: Policy, status: u16) -> (f64, f64) {
    let run = |seed| async move {
        let mut random = fastrand::Rng::with_seed(seed);
        let capacity = pick(&[2, 4, 8, 16, 32], &mut random);
        let mut profile = Profile::draw(&mut random).unchanging();
        profile.mean = profile.mean.max(capacity as f64 / 40.0);
        // The receiver has more workers than it wants to use, so the latency shows no queue.
        profile.workers = capacity * 4;

        let began = Instant::now();
        let quota = capacity as f64 / profile.mean;
        let (mut tokens, mut refilled) = (quota, began);
        let server = profile.server(seed);
        server.set_gateway(move |load, chance| {
            let is_refused = match policy {
                Policy::Busy => load >= capacity,
                Policy::SomeWhenBusy(share) => load >= capacity && chance < share,
                Policy::Rising(step) => chance < step * (load as f64 / capacity as f64 - 1.0),
                Policy::Quota => {
                    tokens = quota.max(1.0).min(tokens + quota * refilled.elapsed().as_secs_f64());
                    refilled = Instant::now();
                    let has_token = tokens >= 1.0;
                    tokens -= f64::from(u8::from(has_token));
                    !has_token
                }
            };
            if is_refused { Fate::Refused(status) } else { Fate::Served }
        });
        profile.serve(&server, 1, seed).await
    };

    let services: Vec<_> = seeds(8).map(|seed| simulate(run(seed))).collect();
    let count = services.len() as f64;
    let used = services.iter().map(|service| service.busy * 4.0).sum::<f64>() / count;
    let refused = services.iter().map(|service| service.refused).sum::<f64>() / count;
    println!("{policy:?} with {status}: {used:.2} of the capacity is used, and {refused:.3} are refused");
    (used, refused)
}

#[test]
fn refusals_that_follow_the_load_lower_it() {
    let policies = [
        Policy::Busy,
        Policy::Quota,
        Policy::SomeWhenBusy(0.3),
        Policy::SomeWhenBusy(0.05),
        Policy::Rising(0.2),
        Policy::Rising(0.03),
    ];
    let mut all = Vec::new();
    for status in [429, 502] {
        for policy in policies {
            all.push((policy, status, measure(policy, status)));
        }
    }
    for (policy, status, (used, refused)) in all {
        assert!((0.65..2.5).contains(&used) && refused < 0.08, "{policy:?}, {status}: {used}, {refused}");
    }
}
