//! Tests that run on every database.

use crate::support::Fixture;
use crate::{admin, bad_input, counts, crash, enqueue, outage_reports, relay, secrets, shared_table, ui};

macro_rules! also_through_branches {
    () => {
        crate::through_branches::repeat_through_branches!(
            every_message_field_round_trips,
            absent_fields_are_null_and_a_tombstone_has_no_payload,
            payloads_are_read_from_files_and_stdin_byte_for_byte,
            ndjson_keeps_bytes_and_order,
            a_delayed_message_waits,
        );
    };
}

macro_rules! on_every_database {
    ($($file:ident::$test:ident,)*) => {
        mod sqlite {
            $(#[test] fn $test() { super::$file::$test(&super::Fixture::new()); })*
            also_through_branches!();
        }
        mod mysql {
            use crate::mysql_server::Kind;
            $(#[test] fn $test() { super::$file::$test(&super::Fixture::on_mysql(Kind::MySql)); })*
            also_through_branches!();
        }
        mod mariadb {
            use crate::mysql_server::Kind;
            $(#[test] fn $test() { super::$file::$test(&super::Fixture::on_mysql(Kind::MariaDb)); })*
            also_through_branches!();
        }
        mod postgres {
            $(#[test] fn $test() { super::Fixture::on_postgres().iter().for_each(super::$file::$test); })*
            also_through_branches!();
        }
    };
}

on_every_database! {
    admin::redrive_in_steps_takes_each_message_once,
    admin::redrive_can_be_stopped_and_run_again,
    admin::status_counts_each_state,
    counts::only_lower_bounds_are_marked_as_capped,
    admin::list_filters_by_state_and_event_type_oldest_first,
    admin::list_json_has_every_field,
    admin::show_prints_the_payload_and_the_blocker,
    admin::redrive_by_id_reports_messages_that_are_not_dead,
    admin::redrive_by_event_type_and_all,
    admin::a_redrive_preview_names_keys_that_have_gone_on,
    admin::discard_deletes_dead_messages_only,
    enqueue::every_message_field_round_trips,
    ui::the_dashboard_shows_messages_and_logs_a_change,
    ui::replicas_of_the_dashboard_apply_a_cancellation_once,
    enqueue::absent_fields_are_null_and_a_tombstone_has_no_payload,
    enqueue::an_empty_payload_is_not_a_tombstone,
    enqueue::payloads_are_read_from_files_and_stdin_byte_for_byte,
    enqueue::headers_are_read_from_a_file,
    enqueue::a_duplicate_explicit_id_is_refused,
    enqueue::a_duplicate_idempotency_key_is_refused,
    enqueue::duplicates_can_be_skipped,
    enqueue::a_delayed_message_waits,
    enqueue::ndjson_keeps_bytes_and_order,
    enqueue::ndjson_accepts_a_file_and_empty_input,
    enqueue::many_lines_are_enqueued_in_bounded_time,
    outage_reports::an_outage_is_shown_with_its_cause_until_it_ends,
    outage_reports::lag_grows_across_retries_and_ignores_a_delay,
    relay::drain_publishes_everything_in_order_and_ends,
    relay::once_runs_one_round_and_null_discards,
    relay::for_exits_after_its_duration,
    relay::retain_controls_deletion,
    relay::a_closed_pipe_stops_the_relay_without_losses_or_attempts,
    relay::a_stalled_reader_causes_no_attempts_or_duplicates,
    relay::logs_go_to_stderr_as_text_or_json,
    bad_input::an_invalid_line_is_reported_and_nothing_is_enqueued,
    bad_input::a_duplicate_in_ndjson_is_named_and_nothing_is_enqueued,
    crash::kill_9_and_restart_loses_nothing,
    secrets::no_content_of_a_message_is_logged_at_any_level,
    shared_table::relays_that_serve_different_destinations_share_the_lanes,
    shared_table::a_paused_destination_receives_nothing_until_it_is_resumed,
    shared_table::the_only_destination_can_be_paused,
}
