//! `posthaste adopt` on every database.

mod backlog;
pub(crate) mod client;
mod forwarding;
mod go_outbox;
mod lifecycle;

use self::client::{Db, Engine};

macro_rules! on_every_database {
    ($($file:ident::$test:ident,)*) => {
        on_every_database!(@one sqlite Sqlite $($file::$test)*);
        on_every_database!(@one postgres Postgres $($file::$test)*);
        on_every_database!(@one mysql MySql $($file::$test)*);
        on_every_database!(@one mariadb MariaDb $($file::$test)*);
    };
    (@one $module:ident $engine:ident $($file:ident::$test:ident)*) => {
        mod $module {
            $(#[test] fn $test() { super::$file::$test(&super::Db::new(super::Engine::$engine)); })*
        }
    };
}

on_every_database! {
    forwarding::debezium_producers_notice_nothing,
    forwarding::unusual_rows_are_published_unchanged,
    forwarding::integer_ids_of_two_tables_stay_distinct,
    forwarding::other_outbox_layouts_keep_order_and_payloads,
    backlog::delays_and_dead_letters_are_imported_once,
    backlog::an_open_transaction_postpones_the_switch,
    backlog::a_killed_import_under_load_loses_and_reorders_nothing,
    lifecycle::unsuitable_tables_are_refused,
    lifecycle::a_rule_that_refuses_the_mark_fails_no_insert,
    lifecycle::a_repeated_adoption_keeps_rows_and_imports_nothing_twice,
    lifecycle::rows_are_deleted_with_their_receipts,
    lifecycle::doctor_reports_a_broken_trigger_and_undo_removes_it,
    lifecycle::the_printed_script_adopts,
}
