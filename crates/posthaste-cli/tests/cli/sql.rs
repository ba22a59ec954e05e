//! Runs SQL on any database.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts, OptsBuilder};
use tokio_postgres::{NoTls, SimpleQueryMessage};

/// Runs a script as the user of a fixture's URL, in its schema. If it is a SELECT, returns the first value, which must be text.
pub(crate) fn sql_at(url: &str, sql: &str) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let value = match url.split_once(':').unwrap() {
        ("sqlite", path) => on_sqlite(path, sql),
        ("mysql", _) => runtime.block_on(on_mysql(url, sql)),
        _ => runtime.block_on(on_postgres(url, sql)),
    };
    value.unwrap_or_default()
}

fn is_query(sql: &str) -> bool {
    sql.starts_with("SELECT") && !sql.contains(';')
}

fn on_sqlite(path: &str, sql: &str) -> Option<String> {
    let connection = rusqlite::Connection::open(path).unwrap();
    if is_query(sql) {
        return connection.query_row(sql, [], |row| row.get(0)).unwrap();
    }
    connection.execute_batch(sql).unwrap();
    None
}

async fn on_mysql(url: &str, sql: &str) -> Option<String> {
    let mut conn =
        Conn::new(OptsBuilder::from_opts(Opts::from_url(url).unwrap()).prefer_socket(false)).await.unwrap();
    let mut value = None;
    if is_query(sql) {
        value = conn.query_first(sql).await.unwrap().flatten();
    } else {
        conn.query_drop(sql).await.unwrap();
    }
    conn.disconnect().await.unwrap();
    value
}

async fn on_postgres(url: &str, sql: &str) -> Option<String> {
    let (client, connection) =
        tokio_postgres::connect(&url.replace("schema=", "options=-csearch_path%3D"), NoTls).await.unwrap();
    tokio::spawn(connection);
    client.simple_query(sql).await.unwrap().iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    })
}
