# Alerting rules for Prometheus. Adjust the thresholds to your needs, and prefix each runbook_url with the
# address of your copy of this repository. An outbox is identified by its job and, if its relay has several, by `outbox`.
groups:
  - name: posthaste
    rules:
      - alert: PosthasteNoRelay
        # A job is remembered for seven days after its last relay. Silence the alert when you retire an outbox.
        expr: >-
          max by (job, outbox) (posthaste_relays) < 1
          or (max by (job) (last_over_time(posthaste_build_info[7d])) unless max by (job) (posthaste_build_info))
          or absent_over_time(posthaste_build_info[7d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No relay is running
          description: Check `posthaste status` and the relay's log.
          runbook_url: docs/runbook.md#no-relay-is-ready
      - alert: PosthasteNotReady
        expr: posthaste_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A relay is not ready
          description: Its /readyz response gives the reason.
          runbook_url: docs/runbook.md#no-relay-is-ready
      - alert: PosthasteLag
        # Lag that destinations share fires once, for `(fan-out)` or `(shared)`. The last line is for older relays.
        expr: >-
          max by (job, outbox, destination) (posthaste_destination_lag_seconds unless posthaste_destination_lag_shared == 1) > 60
          or on (job, outbox) max by (job, outbox) (posthaste_lag_seconds or posthaste_oldest_ready_age_seconds) > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: A message{{ with $labels.destination }} for {{ . }}{{ end }} has been overdue for more than a minute"
          description: A destination is down or slow, a message keeps failing, or the relays cannot keep up.
          runbook_url: docs/runbook.md#lag-is-growing
      - alert: PosthasteLagUnknown
        expr: max by (job, outbox) (posthaste_lag_capped unless posthaste_lag_seconds > 60) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: The lag is only a lower bound"
          description: Too many messages wait to examine them all. The runbook shows how to read the true lag.
          runbook_url: docs/runbook.md#the-lag-is-unknown
      - alert: PosthasteBlockedMessages
        expr: max by (job, outbox) (posthaste_messages{state="blocked"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The outbox has had blocked messages for 30 minutes
          description: Run `posthaste explain`. Relax this alert if you delay keyed messages on purpose.
          runbook_url: docs/runbook.md#a-key-is-stuck
      - alert: PosthasteDeadMessages
        # The last line is for older relays.
        expr: >-
          max by (job, outbox, destination) (posthaste_destination_dead_messages) > 0
          or on (job, outbox) max by (job, outbox) (posthaste_messages{state="dead"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: There are dead letters{{ with $labels.destination }} for {{ . }}{{ end }}"
          description: Inspect them with `posthaste list --state dead`, then redrive or discard them.
          runbook_url: docs/runbook.md#dead-letters-or-failing-publishes
      - alert: PosthasteDestinationUnavailable
        # A relay on standby beside one that delivers has its own alert.
        expr: >-
          max by (job, outbox, destination) (
          posthaste_destination_state{state="unavailable"} == 1 or posthaste_destination_state{state="throttled"} == 1
          or posthaste_destination_outage_seconds > 0)
          unless (max by (job, outbox, destination) (posthaste_destination_standby) == 1
          and min by (job, outbox, destination) (posthaste_destination_outage_seconds) == 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: The destination {{ $labels.destination }} is unavailable or throttling"
          description: Run `posthaste status{{ with $labels.outbox }} --outbox '{{ . }}'{{ end }}` for the cause. Publishing resumes when it recovers.
          runbook_url: docs/runbook.md#a-destination-is-unavailable
      - alert: PosthasteTargetsFailing
        expr: max by (job, outbox, destination) (posthaste_destination_failing_targets) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: Some paths, topics or queues of {{ $labels.destination }} fail"
          description: Run `posthaste status{{ with $labels.outbox }} --outbox '{{ . }}'{{ end }}` to list them. Other messages are delivered.
          runbook_url: docs/runbook.md#a-destination-is-unavailable
      - alert: PosthasteRelayCannotDeliver
        expr: posthaste_destination_standby == 1 and on (job, outbox, destination) posthaste_destination_outage_seconds == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: One relay cannot reach {{ $labels.destination }}, and has left its lanes to the others"
          description: Compare its URL, credentials and network with theirs.
          runbook_url: docs/runbook.md#a-destination-is-unavailable
      - alert: PosthasteSettlesRefused
        expr: max by (job, outbox) (posthaste_refused_settles) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The database refuses to update some messages
          description: Their keys wait. Run `posthaste status{{ with $labels.outbox }} --outbox '{{ . }}'{{ end }}` for their ids and the error.
          runbook_url: docs/runbook.md#a-key-is-stuck
      - alert: PosthasteDestinationPaused
        expr: max by (job, outbox, destination) (posthaste_destination_paused) == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: The destination {{ $labels.destination }} has been paused for an hour"
          description: Messages wait until `posthaste resume '{{ $labels.destination }}'{{ with $labels.outbox }} --outbox '{{ . }}'{{ end }}`.
          runbook_url: docs/runbook.md#a-destination-is-unavailable
      - alert: PosthasteFailures
        # A destination that has never confirmed a message may have no published series.
        expr: >-
          9 * sum by (job, outbox, destination) (rate(posthaste_failed_total[10m]))
          > (sum by (job, outbox, destination) (rate(posthaste_published_total[10m]))
          or 0 * sum by (job, outbox, destination) (rate(posthaste_failed_total[10m])))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: More than 10% of publishes to {{ $labels.destination }} fail"
          description: See the errors in `posthaste list --state waiting`.
          runbook_url: docs/runbook.md#dead-letters-or-failing-publishes
      - alert: PosthasteUnrouted
        expr: max by (job, outbox) (posthaste_unrouted) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Some messages match no route
          description: They stay pending and block their keys until a relay has a route for them.
          runbook_url: docs/runbook.md#messages-have-no-route
      - alert: PosthasteStranded
        expr: max by (job, outbox, destination) (posthaste_stranded_messages) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.outbox $labels.job }}: No relay serves the branch of {{ $labels.destination }}"
          description: Its messages stay pending until a relay defines that destination, or they are cancelled.
          runbook_url: docs/runbook.md#messages-are-stranded-in-a-branch
      - alert: PosthasteDuplicates
        expr: sum by (job, outbox) (increase(posthaste_duplicate_risk_total[15m])) > 0
        labels: {severity: info}
        annotations:
          summary: Messages may have been published twice
          description: A relay lost its lease or was forced to stop while publishing.
          runbook_url: docs/runbook.md#duplicates-or-lost-leases
      - alert: PosthasteLeaseLosses
        expr: sum by (job, outbox) (increase(posthaste_lease_losses_total[30m])) > 2
        labels: {severity: warning}
        annotations:
          summary: Relays are repeatedly losing their leases
          description: The database is slow, or a relay lacks CPU time.
          runbook_url: docs/runbook.md#duplicates-or-lost-leases
      - alert: PosthasteDatabaseFailures
        expr: sum by (job, outbox, operation) (rate(posthaste_store_failures_total[5m])) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Database calls are failing ({{ $labels.operation }})"
          description: Check the relay's log and run `posthaste doctor`.
          runbook_url: docs/runbook.md#database-errors-or-failover
      - alert: PosthasteTaskRestarts
        expr: increase(posthaste_task_restarts_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A relay task panicked and was restarted
          description: This is a bug. Report it with the panic from the log.
          runbook_url: docs/runbook.md#no-relay-is-ready
      - alert: PosthasteFiguresStale
        expr: posthaste_figures_age_seconds > 120
        for: 5m
        labels: {severity: info}
        annotations:
          summary: Table statistics are out of date
          description: The queries that collect them are failing or slow.
          runbook_url: docs/runbook.md#database-errors-or-failover
