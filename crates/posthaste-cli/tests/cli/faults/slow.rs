//! Repeated restarts under load, which only `./test full` runs.

mod broker;
mod crowd;
