//! The help text of each repair command.

macro_rules! help {
    ($description:literal, $($example:literal),+) => {
        concat!(
            $description,
            "\n\nSelect messages by id, by filter or with --all. They are changed in transactions of at most 1,000, \
             and Ctrl-C stops after the current one. The exit code is 1 if an ID is unknown or in the wrong state; the \
             other messages are still changed.\n\nExamples:",
            $("\n  posthaste ", $example),+
        )
    };
}

pub(crate) const CANCEL: &str = help!(
    "A cancelled message becomes a dead letter that does not block its key. `posthaste redrive` restores it, with \
     its due time. A message that is already in flight may still be delivered.",
    "cancel 01890a5d-ac96-774b-bcce-b302099a8057",
    "cancel --aggregate order/7 --dry-run",
    "redrive --state cancelled"
);

pub(crate) const RETRY: &str = help!(
    "Ends a delay or a backoff. The message keeps its attempt count and never overtakes an earlier message of its \
     key. Relays also try failing destinations and targets again at once, even if no message is selected. For dead messages, use `posthaste redrive`.\n\n\
     A filter or --all selects failed messages. To send a scheduled message early, give its id or --state scheduled.",
    "retry --all --dry-run",
    "retry --state failed --event-type order.paid --yes",
    "retry 01890a5d-ac96-774b-bcce-b302099a8057"
);

pub(crate) const REPLAY: &str = help!(
    "Retained messages are published again in their original order per key. Consumers receive them after newer \
     messages that were already published. They keep their ids and idempotency keys, so an inbox that \
     remembers them drops them as duplicates.",
    "replay --aggregate order/7",
    "replay --since yesterday --until today --event-type 'order.*' --rate 500"
);

pub(crate) const REDRIVE: &str = help!(
    "A redriven message starts again with an attempt count of zero. It keeps its original position among the pending \
     messages of its key. To restore a cancelled message, give its id or --state cancelled.",
    "redrive 01890a5d-ac96-774b-bcce-b302099a8057",
    "redrive --event-type 'order.*' --error timeout --dry-run",
    "redrive --all --rate 100"
);

pub(crate) const DISCARD: &str = help!(
    "A discarded message is deleted permanently. If it blocked its key, the later messages of that key are published.",
    "discard 01890a5d-ac96-774b-bcce-b302099a8057",
    "discard --event-type 'test.*' --dry-run",
    "discard --all-dead"
);
