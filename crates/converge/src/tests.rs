mod agreement;
mod overrides;
mod simulator;
