//! `posthaste adopt` on every database.

mod backlog;
pub(crate) mod client;
mod forwarding;
mod go_outbox;
mod keys;
mod lifecycle;
mod missed;
pub(crate) mod renames;
mod rules;
mod types;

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

            crate::through_branches::repeat_through_branches!(
                debezium_producers_notice_nothing,
                unusual_rows_are_published_unchanged,
                integer_ids_of_two_tables_stay_distinct,
                other_outbox_layouts_keep_order_and_payloads,
                debezium_trace_context_becomes_headers,
                an_open_transaction_postpones_the_switch,
            );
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
    keys::a_missing_key_is_reported_with_a_statement_that_derives_one,
    lifecycle::unsuitable_tables_are_refused,
    lifecycle::a_rule_that_refuses_the_mark_fails_no_insert,
    lifecycle::a_repeated_adoption_keeps_rows_and_imports_nothing_twice,
    lifecycle::rows_are_deleted_with_their_receipts,
    lifecycle::doctor_reports_a_broken_trigger_and_undo_removes_it,
    lifecycle::the_printed_script_adopts,
    missed::doctor_finds_a_missed_row_and_adopt_publishes_it,
    missed::skipped_and_expired_rows_are_not_missed,
    missed::missed_rows_among_skipped_random_ids_are_counted,
    renames::renamed_triggers_are_recognized_and_replaced,
    renames::a_swapped_table_publishes_each_row_once,
    renames::a_leftover_table_is_undone_alone_or_with_the_adopted_one,
    renames::duplicate_triggers_are_reported_and_removed,
    renames::a_renamed_table_keeps_its_adoption_and_its_keys,
    renames::triggers_without_a_record_stop_the_uninstall_and_are_repaired,
    renames::a_trigger_of_the_user_is_neither_dropped_nor_broken,
    rules::a_trigger_that_ignores_updates_causes_no_duplicates,
    rules::a_trigger_that_refuses_deletes_stops_no_retention,
    types::unsupported_columns_are_refused_by_name,
    types::an_unknown_order_of_the_backlog_is_reported,
    types::debezium_trace_context_becomes_headers,
    types::keys_that_debezium_encodes_differently_are_reported,
}
