//! Tests of the complete simulator.

mod cluster;
mod gateway;
mod guesses;
mod kwok;
mod poll;
mod repairs;
mod skips;
mod stories;
mod versions;
