//! Clusters in which several servers accept writes.

use std::process::{Child, Command, Stdio};

use posthaste_test_macros::needs;
use posthaste_test_support::{Cluster, server_script};

use crate::support::{Fixture, doctor, postgres_sql, until_some};

fn assert_warns(fixture: &Fixture, url: &str, sign: &str) {
    assert!(
        doctor(fixture, &format!("--database-url {url}")).expect("single_writer", "warning").contains(sign)
    );
    let relay = fixture.run(&["relay", "--to=stdout", "--drain", "--database-url", url]);
    assert!(relay.code == 0 && relay.stderr.matches(sign).count() == 1, "{relay:?}");
}

pub(crate) struct Server(pub(super) Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[needs(own_mariadb)]
#[test]
fn a_mariadb_galera_node_is_a_warning() {
    let fixture = Fixture::bare();
    let [port, group_port] = [(); 2].map(|()| posthaste_testkit::reserve_port());
    let mut command = Command::new(server_script("mariadb"));
    command.args(["run", &port.to_string()]).arg(fixture.path("node"));
    command.args(["--innodb-buffer-pool-size=32M", "--innodb-log-file-size=16M", "--binlog-format=ROW"]);
    command.args([
        "--innodb-autoinc-lock-mode=2",
        "--wsrep-on",
        "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
    ]);
    command.args(["--wsrep-cluster-address=gcomm://", "--wsrep-node-address=127.0.0.1"]);
    command.arg(format!(
        "--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:{group_port};gcache.size=8M"
    ));
    let mut server = Server(command.stdout(Stdio::null()).spawn().unwrap());
    let url = format!("mysql://root@127.0.0.1:{port}/mysql");
    until_some("a Galera node", || {
        assert_eq!(server.0.try_wait().unwrap(), None, "the server has stopped");
        std::net::TcpStream::connect(("127.0.0.1", port)).ok()?;
        (fixture.run(&["migrate", "--database-url", &url]).code == 0).then_some(())
    });
    assert_warns(&fixture, &url, "Galera");
}

#[needs(own_postgres)]
#[test]
fn a_postgres_subscription_to_the_outbox_is_a_warning() {
    let (cluster, fixture) = (Cluster::start(&["wal_level=logical"]), Fixture::bare());
    let url = cluster.url("postgres");
    let peer = format!("postgres://postgres@{}/peer", cluster.address());
    postgres_sql(&url, "CREATE DATABASE peer");
    for url in [&url, &peer] {
        fixture.ok(&["migrate", "--database-url", url]);
    }
    doctor(&fixture, &format!("--database-url {url}")).expect("single_writer", "ok");
    postgres_sql(&peer, "CREATE PUBLICATION p FOR TABLE outbox");
    postgres_sql(&peer, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')");
    let options = "create_slot = false, copy_data = false";
    postgres_sql(&url, &format!("CREATE SUBSCRIPTION s CONNECTION '{peer}' PUBLICATION p WITH ({options})"));
    assert_warns(&fixture, &url, "subscription");

    postgres_sql(&url, "CREATE ROLE relay LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO relay");
    assert_warns(&fixture, &cluster.url("relay"), "the subscription s writes");
}
