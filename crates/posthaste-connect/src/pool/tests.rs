use std::sync::atomic::AtomicU32;

use super::affinity::REOPEN_INTERVAL;
use super::*;

const LIMIT: Duration = Duration::from_secs(5);

/// A connection is the number of its attempt, and the server that it reached.
#[derive(Default)]
struct Counter {
    attempts: AtomicU32,
    server: AtomicU64,
    is_down: AtomicBool,
    refuses_logins: AtomicBool,
}

impl Connector for Counter {
    type Connection = (u32, u64);
    type Error = &'static str;

    const CACHES_TABLES: bool = true;

    fn timed_out() -> &'static str {
        "timed out"
    }

    fn server_id(connection: &(u32, u64)) -> Option<u64> {
        Some(connection.1)
    }

    fn connect_allowance(&self) -> Duration {
        Duration::ZERO
    }

    fn is_reusable(&self, _connection: &(u32, u64)) -> bool {
        !self.is_down.load(Ordering::Relaxed)
    }

    async fn connect(&self, _is_shared: bool) -> Result<(u32, u64), &'static str> {
        let connection =
            (self.attempts.fetch_add(1, Ordering::Relaxed) + 1, self.server.load(Ordering::Relaxed));
        let is_refused = self.is_down.load(Ordering::Relaxed) || self.refuses_logins.load(Ordering::Relaxed);
        if is_refused { Err("refused") } else { Ok(connection) }
    }
}

/// The checkouts that the outboxes get at the same time.
async fn take_all(outboxes: &[Pool<Counter>], purpose: Purpose) -> Vec<Checkout<Counter>> {
    let mut checkouts = Vec::new();
    for outbox in outboxes {
        checkouts.extend(outbox.checkout(purpose, LIMIT).await);
    }
    checkouts
}

fn outboxes(pool: &Pool<Counter>, count: usize) -> Vec<Pool<Counter>> {
    (0..count).map(|_| pool.share()).collect()
}

#[tokio::test(start_paused = true)]
async fn only_a_released_connection_is_reused() {
    let (pool, seen) = (Pool::private(Counter::default(), 4), AtomicU64::new(0));
    let read = async || pool.checkout(Purpose::Read, LIMIT).await.unwrap();
    let first = read().await;
    assert!(first.is_new_to(&seen));
    first.release(true);
    let reused = read().await;
    assert_eq!((reused.connection.0, reused.is_new_to(&seen)), (1, false));
    drop(reused);
    let replaced = read().await;
    assert_eq!((replaced.connection.0, replaced.is_new_to(&seen)), (2, true));
}

#[tokio::test(start_paused = true)]
async fn purposes_wait_for_each_other_only_in_a_small_pool() {
    for (size, expected) in [(4, Ok(2)), (1, Err("timed out"))] {
        let pool = Pool::private(Counter::default(), size);
        let _read = pool.checkout(Purpose::Read, LIMIT).await.unwrap();
        assert_eq!(pool.checkout(Purpose::Lease, LIMIT).await.map(|it| it.connection.0), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn reconnecting_backs_off_after_the_second_failure() {
    let pool = Pool::private(Counter::default(), 1);
    pool.checkout(Purpose::Read, LIMIT).await.unwrap().release(true);
    pool.connector().is_down.store(true, Ordering::Relaxed);
    for bound in [0, 0, 50, 100, 200, 400, 800, 1_000, 1_000] {
        let started = Instant::now();
        assert_eq!(pool.checkout(Purpose::Read, LIMIT).await.err(), Some("refused"));
        assert!((bound / 2..=bound + 1).contains(&started.elapsed().as_millis()), "{bound}");
    }
}

#[tokio::test(start_paused = true)]
async fn shared_connections_are_opened_on_demand_and_one_per_purpose() {
    let pool = Pool::shared(Counter::default(), 15);
    for outbox in outboxes(&pool, 40) {
        let read = outbox.checkout(Purpose::Read, LIMIT).await.unwrap();
        assert_eq!(outbox.checkout(Purpose::Read, LIMIT).await.err(), Some("timed out"));
        assert_eq!(read.connection.0, 1);
        read.release(true);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_outbox_uses_one_connection_for_every_purpose() {
    let pool = Pool::shared(Counter::default(), 15);
    let outboxes = outboxes(&pool, 15);
    take_all(&outboxes, Purpose::Lease).await.into_iter().for_each(|call| call.release(true));
    for (outbox, connection) in outboxes.iter().zip(1..) {
        for purpose in [Purpose::Lease, Purpose::Read, Purpose::Settle, Purpose::Other] {
            let call = outbox.checkout(purpose, LIMIT).await.unwrap();
            assert_eq!(call.connection.0, connection, "{purpose:?}");
            call.release(true);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn leases_have_a_reserve_and_dedicated_connections_count() {
    let pool = Pool::shared(Counter::default(), 15);
    let outboxes = outboxes(&pool, 40);
    let _dedicated = pool.reserve(LIMIT).await.unwrap();
    let reads = take_all(&outboxes, Purpose::Read).await;
    assert_eq!((reads.len(), take_all(&outboxes, Purpose::Lease).await.len()), (11, 3));
    assert_eq!(pool.reserve(LIMIT).await.err(), Some("timed out"));
}

#[tokio::test(start_paused = true)]
async fn stalled_outboxes_hold_a_minority_until_they_succeed() {
    let pool = Pool::shared(Counter::default(), 15);
    let stalled = outboxes(&pool, 10);
    for purpose in [Purpose::Read, Purpose::Lease] {
        let calls = take_all(&stalled, purpose).await;
        tokio::time::advance(STALL_TIME).await;
        for call in calls {
            call.release(false);
        }
    }
    let held = (take_all(&stalled, Purpose::Read).await, take_all(&stalled, Purpose::Lease).await);
    assert_eq!((held.0.len(), held.1.len()), (3, 2));
    assert_eq!(take_all(&outboxes(&pool, 10), Purpose::Read).await.len(), 9);
    drop(held);
    for outbox in &stalled {
        outbox.checkout(Purpose::Read, LIMIT).await.unwrap().release(true);
    }
    assert_eq!(take_all(&stalled, Purpose::Read).await.len(), 10);
}

#[tokio::test(start_paused = true)]
async fn every_outbox_learns_of_another_server_once() {
    let pool = Pool::shared(Counter::default(), 4);
    let (outboxes, seen) = (outboxes(&pool, 2), [AtomicU64::new(0), AtomicU64::new(0)]);
    // Dropping the checkouts closes their connections.
    let read = async || {
        let reads = take_all(&outboxes, Purpose::Read).await;
        [0, 1].map(|number| reads[number].is_new_to(&seen[number]))
    };
    assert_eq!([read().await, read().await], [[true; 2], [false; 2]]);
    pool.connector().server.store(1, Ordering::Relaxed);
    assert_eq!([read().await, read().await], [[true; 2], [false; 2]]);
}

#[tokio::test(start_paused = true)]
async fn concurrent_settles_stay_within_the_size_and_leave_leases_and_reads_their_connections() {
    let private = [(3, 1), (4, 2), (6, 4), (50, 8)]
        .map(|(size, settles)| (Pool::private(Counter::default(), size), settles));
    let shared =
        [(7, 1), (16, 4)].map(|(size, settles)| (Pool::shared(Counter::default(), size).share(), settles));
    for (pool, settles) in private.into_iter().chain(shared) {
        for _ in 0..3 {
            pool.checkout(Purpose::Outcomes, LIMIT).await.unwrap().release(true);
        }
        assert_eq!(
            pool.connector().attempts.load(Ordering::Relaxed),
            1,
            "one at a time needs one connection"
        );
        let mut held = Vec::new();
        while let Ok(checkout) = pool.checkout(Purpose::Outcomes, LIMIT).await {
            held.push(checkout);
        }
        assert_eq!((held.len(), pool.max_settles()), (settles, settles));
        for purpose in [Purpose::Lease, Purpose::Read] {
            held.push(pool.checkout(purpose, LIMIT).await.unwrap());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_private_pool_keeps_its_size_and_connections_when_it_becomes_shared() {
    let pool = Pool::private(Counter::default(), 4);
    let running = pool.checkout(Purpose::Read, LIMIT).await.unwrap();
    pool.start_sharing();
    let branches = outboxes(&pool, 8);
    let reads = take_all(&branches, Purpose::Read).await;
    assert_eq!(reads.len(), 3);

    let (lease, ()) = tokio::join!(pool.checkout(Purpose::Lease, LIMIT), async { running.release(true) });
    lease.unwrap().release(true);
    assert!(pool.checkout(Purpose::Read, LIMIT).await.is_err(), "the last connection is for leases");
    assert_eq!(pool.connector().attempts.load(Ordering::Relaxed), 4);
    assert!(pool.reserve(LIMIT).await.is_ok(), "a migration does not wait for a slot");
}

/// 200 outboxes on five open connections. Those whose numbers differ by five have the same home.
async fn many_outboxes() -> Vec<Pool<Counter>> {
    let outboxes = outboxes(&Pool::shared(Counter::default(), 5), 200);
    take_all(&outboxes[..5], Purpose::Lease).await.into_iter().for_each(|call| call.release(true));
    outboxes
}

/// Makes a call of some duration, and returns the number of its connection.
async fn call(outbox: &Pool<Counter>, duration: Duration) -> Result<u32, &'static str> {
    let checkout = outbox.checkout(Purpose::Read, LIMIT).await?;
    let connection = checkout.connection.0;
    tokio::time::sleep(duration).await;
    checkout.release(true);
    Ok(connection)
}

#[tokio::test(start_paused = true)]
async fn one_of_many_outboxes_waits_for_its_connection_only_behind_a_short_call() {
    let outboxes = many_outboxes().await;
    let short = PATIENCE / 5;
    let calls = tokio::join!(call(&outboxes[2], short), call(&outboxes[7], short));
    assert_eq!(calls, (Ok(3), Ok(3)));

    let _stuck = outboxes[2].checkout(Purpose::Read, LIMIT).await.unwrap();
    let began = Instant::now();
    outboxes[2].checkout(Purpose::Lease, LIMIT).await.unwrap().release(true);
    assert_eq!(began.elapsed(), Duration::ZERO, "an outbox does not wait for itself");
    for outbox in &outboxes[3..] {
        outbox.checkout(Purpose::Read, LIMIT).await.unwrap().release(true);
    }
    assert_eq!(began.elapsed(), PATIENCE, "only the first neighbour waits");
}

/// Lets each connection serve every outbox.
async fn crowd(outboxes: &[Pool<Counter>]) {
    for free in 0..5 {
        let mut held = take_all(&outboxes[..5], Purpose::Lease).await;
        held.remove(free).release(true);
        for outbox in outboxes {
            call(outbox, Duration::ZERO).await.unwrap();
        }
        held.into_iter().for_each(|call| call.release(true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_has_served_many_outboxes_is_replaced_once() {
    let outboxes = many_outboxes().await;
    crowd(&outboxes).await;
    for first_connection in [1, 6, 6] {
        for (outbox, number) in outboxes.iter().zip(0..) {
            assert_eq!(call(outbox, Duration::ZERO).await, Ok(first_connection + number % 5));
        }
        tokio::time::advance(REOPEN_INTERVAL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn working_connections_are_kept_while_logins_fail() {
    let outboxes = many_outboxes().await;
    crowd(&outboxes).await;
    outboxes[0].connector().refuses_logins.store(true, Ordering::Relaxed);
    for _ in 0..10 {
        tokio::time::advance(REOPEN_INTERVAL).await;
        assert_eq!(call(&outboxes[0], Duration::ZERO).await, Err("refused"));
        for outbox in &outboxes {
            call(outbox, Duration::ZERO).await.unwrap();
        }
    }
}
