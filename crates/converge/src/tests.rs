mod agreement;
mod simulator;
