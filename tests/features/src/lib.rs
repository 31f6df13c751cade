#![doc = include_str!("../README.md")]

// Cargo warns of a dependency that the code does not name.
use {
    jsonschema as _, nix as _, proptest as _, rcgen as _, stateright as _, tokio as _, trycmd as _,
};
