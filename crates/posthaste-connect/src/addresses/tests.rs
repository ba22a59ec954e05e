use std::cell::RefCell;
use std::future::pending;

use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const SILENT: [u16; 2] = [1, 2];
const CLOSED: u16 = 3;
const REFUSES_LOGIN: u16 = 4;
const HEALTHY: u16 = 5;
const SLOW: [u16; 2] = [6, 7];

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
                port if SLOW.contains(&port) => {
                    sleep(SECOND * 3).await;
                    Ok(())
                }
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
    for limit in [Limit::PerAddress(SECOND), Limit::Total(SECOND * 5)] {
        for ports in [[SILENT[0], REFUSES_LOGIN, CLOSED], [REFUSES_LOGIN, CLOSED, SILENT[0]]] {
            let (tried, result) = connect(&AddressOrder::default(), &ports, limit).await;
            assert_eq!(tried, ports);
            assert!(matches!(result, Err(ConnectError::Handshake(()))), "{limit:?}, {ports:?}: {result:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_timeouts_count_against_one_address() {
    let order = AddressOrder::default();
    let [first, second] = [1, 2].map(|host| SocketAddr::from(([127, 0, 0, host], 0)));
    let time_out = async |after| {
        timeout(after, order.request(pending::<Result<(), ()>>(), |()| None, |()| false)).await.unwrap_err();
        order.state().preferred = Some(second);
    };

    order.state().preferred = Some(first);
    tokio::join!(time_out(SECOND), time_out(SECOND * 2));
    assert_eq!(order.state().failed_at.keys().collect::<Vec<_>>(), [&first]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_may_exceed_its_share_of_a_total_limit() {
    for ports in [&SLOW[..], &[SLOW[0], CLOSED], &[SILENT[0], SLOW[0], SILENT[1]]] {
        let (_, result) = connect(&AddressOrder::default(), ports, Limit::Total(SECOND * 5)).await;
        assert!(result.is_ok(), "{ports:?}: {result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_searches_reach_a_slow_node_beside_a_failing_one() {
    for ports in [[SLOW[0], REFUSES_LOGIN], [SILENT[0], SLOW[0]]] {
        let order = AddressOrder::default();
        let limit = Limit::Total(SECOND * 5);
        connect(&order, &ports, limit).await.1.unwrap_err();
        let (_, result) = connect(&order, &ports, limit).await;
        assert!(result.is_ok(), "{ports:?}: {result:?}");
    }
}

/// An HTTP request that `peer` answers after `latency`, unless that exceeds five seconds.
async fn request(order: &AddressOrder, peer: SocketAddr, latency: Duration) {
    let response = async {
        sleep(latency).await;
        Ok(SocketAddr::new(peer.ip(), 443))
    };
    let _ = timeout(SECOND * 5, order.request(response, |peer| Some(*peer), |()| false)).await;
}

#[tokio::test(start_paused = true)]
async fn a_response_restores_only_its_own_address() {
    let order = AddressOrder::default();
    let [first, second] = [1, 2].map(|host| SocketAddr::from(([127, 0, 0, host], 0)));
    order.state().preferred = Some(first);

    for _ in 0..2 {
        request(&order, first, SECOND * 9).await;
        request(&order, second, SECOND).await;
        assert!(order.is_avoided(first));

        request(&order, first, SECOND).await;
        assert!(!order.is_avoided(first));
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_does_not_count_if_its_node_answers_a_later_one() {
    let [first, second] = [1, 2].map(|host| SocketAddr::from(([127, 0, 0, host], 0)));
    for (answering, is_avoided) in [(first, false), (second, true)] {
        let order = AddressOrder::default();
        order.state().preferred = Some(first);
        let later = async {
            sleep(SECOND).await;
            request(&order, answering, SECOND).await;
        };

        tokio::join!(request(&order, first, SECOND * 9), later);
        assert_eq!(order.is_avoided(first), is_avoided);
    }
}
