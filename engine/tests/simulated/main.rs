//! The simulated machines, disks and network that the simulator is built on.

mod sim_machines;
mod sim_world;
