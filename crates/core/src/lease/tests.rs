//! Tests of individual lease rules on a perfect network. The simulator covers combined faults.

mod copies;
mod departure;
mod eligibility;
mod ending;
mod fencing;
mod fixture;
mod flushing;
mod holding;
mod limit;
mod pin;
mod prestart;
mod readoption;
mod recovery;
mod requests;
mod starting;
mod succession;
mod suspension;
mod uplink;
mod virtual_cluster;
