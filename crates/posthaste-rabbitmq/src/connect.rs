//! The steps of opening a connection: the socket, the AMQP handshake and the declarations.

use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

use lapin::tcp::AsyncTcpStream;
use lapin::{Connection, ConnectionProperties};
use posthaste_connect::addresses::{ConnectError, Limit};
use tokio::net::TcpStream;

use crate::failure::{Fault, reply_code};
use crate::settings::Settings;
use crate::stream::{self, Socket};
use crate::topology;

/// A connection to one node.
pub(crate) struct Connected {
    pub(crate) connection: Connection,
    /// Dropping it ends the connection.
    pub(crate) socket: Socket,
    pub(crate) address: SocketAddr,
    pub(crate) has_exchange: bool,
}

/// Connects to the first node that completes all steps in time.
pub(crate) async fn connect(settings: &Settings) -> Result<Connected, Fault> {
    let open = |host, address| async move {
        let stream = TcpStream::connect(address).await.map_err(ConnectError::Unreachable)?;
        let (connection, socket) = log_in(stream, host, settings).await.map_err(ConnectError::Handshake)?;
        let has_exchange = prepare_exchange(&connection, settings).await.map_err(ConnectError::Handshake)?;
        Ok(Connected { connection, socket, address, has_exchange })
    };

    let hosts: Vec<_> = settings.hosts.iter().map(|(name, port)| (name.as_str(), *port)).collect();
    let limit = Limit::PerAddress(settings.connect_timeout);
    settings.address_order.connect(&hosts, limit, open).await.map_err(|error| match error {
        ConnectError::Unreachable(error) => Fault::from_socket(error),
        ConnectError::TimedOut => Fault::TIMEOUT,
        ConnectError::Handshake(fault) => fault,
    })
}

async fn log_in(stream: TcpStream, host: &str, settings: &Settings) -> Result<(Connection, Socket), Fault> {
    let (stream, socket) =
        stream::wrap(stream, host, settings.tls.as_ref()).await.map_err(Fault::from_socket)?;
    let properties = ConnectionProperties::default()
        .with_connection_name(settings.connection_name.as_str().into())
        .with_client_property("product".into(), "Posthaste".into())
        .with_client_property("version".into(), env!("CARGO_PKG_VERSION").into());
    // lapin may ask for a second stream to retry. It gets none, because the supervisor reconnects from scratch.
    let stream = Mutex::new(Some(stream));
    let take_stream = async move |_uri, _runtime| {
        let stream = stream.lock().unwrap_or_else(PoisonError::into_inner).take();
        let not_connected = || lapin::Error::from(std::io::Error::from(std::io::ErrorKind::NotConnected));
        stream.map(AsyncTcpStream::Plain).ok_or_else(not_connected)
    };
    let login = Connection::connector(settings.uri.clone(), stream::runtime(), take_stream, properties);
    Ok((login.await.map_err(Fault::from_login)?, socket))
}

/// Declares the topology, or checks the exchange if there is none. Returns `false` if the exchange is missing. It uses a
/// separate channel, because the broker closes the channel on a refusal.
pub(crate) async fn prepare_exchange(connection: &Connection, settings: &Settings) -> Result<bool, Fault> {
    let lost = Fault::from_connection;
    let exchange = &settings.exchange;
    if exchange.as_str().is_empty() && settings.declare.is_none() {
        return Ok(true);
    }
    let channel = connection.create_channel().await.map_err(lost)?;
    let result = match &settings.declare {
        Some(topology) => topology.declare(&channel, exchange).await,
        None => topology::check_exchange(&channel, exchange).await,
    };
    match result {
        Ok(()) => {
            channel.close(200, "OK".into()).await.map_err(lost)?;
            Ok(true)
        }
        Err(error) => match (reply_code(&error), &settings.declare) {
            (Some(404), None) => Ok(false),
            // A user who may not check the exchange may still be allowed to publish.
            (Some(403), None) => Ok(true),
            (Some(_), Some(_)) => Err(Fault::DECLARATION_REFUSED.with_source(error)),
            _ => Err(lost(error)),
        },
    }
}
