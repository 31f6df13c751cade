//! Tests of the language: examples with their diagnostics, pages of error codes, expected output,
//! and random input.
#![allow(
    unreachable_pub,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used
)]

mod any_input;
mod brackets;
mod codes;
mod components;
mod examples;
mod files;
mod fixes;
mod frame;
mod modules;
mod prose;
mod scripts;
mod secrecy;
mod secrets;
mod standard_rules;
mod stored_answers;
