//! Tests of individual lease rules on a perfect network. The simulator covers combined faults.

mod copies;
mod desk;
mod ending;
mod expecting;
mod fencing;
mod holding;
mod starting;
mod uplink;
mod wishes;
