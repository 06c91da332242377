//! Tests of the complete simulator.

mod calls;
mod cluster;
mod gateway;
mod guesses;
mod kwok;
mod poll;
mod repairs;
mod skips;
mod stories;
mod versions;
