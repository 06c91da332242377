//! Tests of the complete simulator.

mod cluster;
mod gateway;
mod guesses;
mod poll;
mod skips;
mod stories;
mod versions;
