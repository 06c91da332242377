//! Reads and writes together.

use std::time::Instant;

use bytes::Bytes;

use crate::drive::{Call, Source};
use crate::error::Error;
use crate::source::{Get, Put};

/// 30 % puts and 70 % linearizable gets on the same keys.
#[derive(Clone)]
pub struct Mixed {
    put: Put,
    get: Get,
    reading: bool,
}

impl Mixed {
    /// Uses a folder with `keys` values of `length` bytes.
    pub fn new(folder: &'static str, keys: u64, length: usize) -> Mixed {
        let get = Get { folder, keys, length, serializable: false };
        Mixed { put: Put { folder, keys, length }, get, reading: false }
    }

    /// Whether request `number` is a read.
    pub fn reads(number: u64) -> bool {
        number % 10 >= 3
    }
}

impl Source for Mixed {
    fn next(&mut self, number: u64, due: Instant) -> Call {
        self.reading = Mixed::reads(number);
        if self.reading { self.get.next(number, due) } else { self.put.next(number, due) }
    }

    fn answered(&mut self, message: Bytes) -> Result<(), Error> {
        if self.reading { self.get.answered(message) } else { self.put.answered(message) }
    }
}
