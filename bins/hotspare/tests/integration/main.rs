//! Tests that run the programs. They share one binary, so that their dependencies are linked only once.

mod admission;
mod arbiter;
mod cli;
mod cockpit;
mod common;
mod disks;
mod fence;
mod gate;
mod generator;
mod lease;
mod probe;
mod programs;
mod released;
mod replicate;
mod vip_claim;
mod wrong_files;
