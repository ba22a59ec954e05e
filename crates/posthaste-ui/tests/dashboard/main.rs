//! The router on a memory store and virtual time. The browser tests are in `e2e/`.
#![cfg(test)]

mod access;
mod actions;
mod health;
mod pages;
mod sampling;
mod support;
