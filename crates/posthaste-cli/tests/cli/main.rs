//! Tests of the real binary. Each test has its own database.
#![allow(clippy::unwrap_used, reason = "test code")]

mod admin;
mod adopt;
mod advice;
mod backup;
mod bad_input;
mod bench;
mod broker;
mod cleanup;
mod cloud;
#[path = "../../../posthaste-postgres/tests/postgres/support/cluster.rs"]
#[allow(dead_code, unreachable_pub, reason = "shared with other test binaries")]
mod cluster;
mod compatibility;
mod completions;
mod config;
mod connecting;
mod counts;
mod crash;
mod crowd;
mod database_faults;
mod demo;
mod destinations;
mod encodings;
mod enqueue;
mod everywhere;
mod fan_out;
mod grants;
mod help;
mod history;
mod http;
mod init;
mod invisible;
mod lag;
mod life;
mod limits;
mod logs;
mod many_relays;
mod migrate;
mod migration_plan;
mod misconfiguration;
mod months;
mod mysql;
mod mysql_server;
#[path = "../../../posthaste-rabbitmq/tests/rabbitmq/support/node.rs"]
#[allow(dead_code, unreachable_pub, reason = "shared with other test binaries")]
mod node;
mod operations;
mod ops;
mod outage_reports;
mod outboxes;
mod output;
mod postgres;
mod rabbitmq;
mod relay;
mod rotation;
mod scripted;
mod search_indexes;
mod secrets;
mod sent_ids;
mod server;
mod service;
mod shared_table;
mod sinks;
mod sql;
mod startup_checks;
mod streams;
mod strict;
mod support;
mod tail;
mod through_branches;
mod traces;
mod ui;
mod webhooks;
