//! Scripted runs for cases that seeds seldom draw.

mod balancing;
mod idle;
mod repair;
mod replica;
mod wan;
