//! One ping, HTTP, TCP or program check of a service.

pub mod check;
mod ping;
