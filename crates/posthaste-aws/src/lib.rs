//! Amazon SQS and SNS for Posthaste: batching publishers for standard and FIFO queues and topics.
