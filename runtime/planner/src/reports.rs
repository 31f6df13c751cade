//! Reports for a person: the forecast of a change, the drift, and the next steps.

pub(crate) mod drift;
pub(crate) mod forecast;
pub(crate) mod outlook;
