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

const POLICIES: [Policy; 6] = [
    Policy::Busy,
    Policy::Quota,
    Policy::SomeWhenBusy(0.3),
    Policy::SomeWhenBusy(0.05),
    Policy::Rising(0.2),
    Policy::Rising(0.03),
];

/// The mean share of the capacity that is used, and the mean share of the requests that are refused.
fn measure(policy: Policy, status: u16) -> (f64, f64) {
    let run = |seed| async move {
        let mut random = fastrand::Rng::with_seed(seed);
        let capacity = pick(&[2, 4, 8, 16, 32], &mut random);
        let mut profile = Profile::draw(&mut random).unchanging();
        profile.mean = profile.mean.max(capacity as f64 / 40.0);
        // The receiver has more workers than it wants to use, so the latency shows no queue.
        profile.workers = capacity * 4;

        let quota = capacity as f64 / profile.mean;
        let mut tokens = quota;
        let mut refilled = Instant::now();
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

/// Asserts that the relay delivers about as much as release 0.1.7, and gets at most a few more refusals.
///
/// A relay that ignored the refusals would use four times the capacity.
#[track_caller]
fn assert_like_release(status: u16, released: [(f64, f64); 6]) {
    for (policy, (released_use, released_refusals)) in POLICIES.into_iter().zip(released) {
        let (used, refused) = measure(policy, status);
        assert!((released_use * 0.9..2.0).contains(&used), "{policy:?}: {used} of the capacity");
        assert!(refused <= released_refusals + 0.02, "{policy:?}: {refused} are refused");
    }
}

#[test]
fn a_429_lowers_the_load_at_any_share() {
    let released = [(0.74, 0.06), (0.83, 0.09), (0.79, 0.04), (1.07, 0.02), (1.10, 0.03), (1.45, 0.02)];
    assert_like_release(429, released);
}

#[test]
fn a_502_lowers_the_load_if_it_follows_the_load() {
    let released = [(0.74, 0.16), (0.88, 0.26), (0.80, 0.04), (1.07, 0.02), (1.09, 0.03), (1.45, 0.02)];
    assert_like_release(502, released);
}
