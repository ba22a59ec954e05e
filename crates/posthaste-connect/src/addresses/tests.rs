use std::cell::RefCell;
use std::future::pending;

use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const SILENT: [u16; 2] = [1, 2];
const CLOSED: u16 = 3;
const REFUSES_LOGIN: u16 = 4;
const HEALTHY: u16 = 5;

/// Connects to imaginary servers, which differ by port. Returns the ports that were tried, and the result.
async fn connect(
    order: &AddressOrder,
    ports: &[u16],
    limit: Limit,
) -> (Vec<u16>, Result<(), ConnectError<()>>) {
    let hosts: Vec<_> = ports.iter().map(|port| ("127.0.0.1", *port)).collect();
    let tried = RefCell::new(Vec::new());
    let open = |_, address: SocketAddr| {
        tried.borrow_mut().push(address.port());
        async move {
            match address.port() {
                CLOSED => Err(ConnectError::Unreachable(io::ErrorKind::ConnectionRefused.into())),
                REFUSES_LOGIN => Err(ConnectError::Handshake(())),
                HEALTHY => Ok(()),
                _ => pending().await,
            }
        }
    };
    let result = timeout(SECOND * 5, order.connect(&hosts, limit, open)).await;
    (tried.take(), result.unwrap_or(Err(ConnectError::TimedOut)))
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_search_is_continued_and_silence_is_forgotten_later() {
    let order = AddressOrder::default();
    let ports = [SILENT[0], SILENT[1], HEALTHY];
    let limit = Limit::PerAddress(SECOND * 3);
    assert_eq!(connect(&order, &ports, limit).await.0, SILENT);
    assert_eq!(connect(&order, &ports, limit).await.0, [HEALTHY]);

    sleep(AVOIDED_FOR).await;
    assert_eq!(connect(&order, &ports, limit).await.0, SILENT);
}

#[tokio::test(start_paused = true)]
async fn a_total_limit_leaves_time_for_each_address() {
    let ports = [SILENT[0], SILENT[1], HEALTHY];
    let (_, result) = connect(&AddressOrder::default(), &ports, Limit::Total(SECOND * 5)).await;
    result.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_refused_login_is_reported_among_other_failures() {
    let ports = [SILENT[0], REFUSES_LOGIN, CLOSED];
    let (tried, result) = connect(&AddressOrder::default(), &ports, Limit::PerAddress(SECOND)).await;
    assert_eq!(tried, ports);
    assert!(matches!(result, Err(ConnectError::Handshake(()))), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn concurrent_timeouts_count_against_one_address() {
    let order = AddressOrder::default();
    let [first, second] = [1, 2].map(|host| SocketAddr::from(([127, 0, 0, host], 0)));
    let time_out = async |after| {
        timeout(after, order.request(pending::<Result<(), ()>>(), |()| false)).await.unwrap_err();
        order.state().preferred = Some(second);
    };

    order.state().preferred = Some(first);
    tokio::join!(time_out(SECOND), time_out(SECOND * 2));
    assert_eq!(order.state().silent_at.keys().collect::<Vec<_>>(), [&first]);
}

#[tokio::test(start_paused = true)]
async fn the_limit_changes_only_after_a_search_runs_out_of_time() {
    let limits = AlternatingLimit::default();
    let time = SECOND * 8;
    for (expects_total, seconds, result) in
        [(true, 0, Err(())), (true, 9, Ok(())), (false, 7, Ok(())), (false, 4, Err(())), (true, 0, Ok(()))]
    {
        let search = limits.search(time, async |limit| {
            assert_eq!(matches!(limit, Limit::Total(_)), expects_total, "the search of {seconds} s");
            sleep(SECOND * seconds).await;
            result
        });
        assert_eq!(timeout(time, search).await.ok(), (SECOND * seconds < time).then_some(result));
    }
}
