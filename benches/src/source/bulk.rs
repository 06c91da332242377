//! Fills a large store with few requests.

use std::time::Instant;

use bytes::Bytes;
use kelson_wire::pb::etcdserverpb::{PutRequest, RequestOp, TxnRequest, TxnResponse, request_op};

use crate::connection::Method;
use crate::data::{key, value};
use crate::drive::{Call, Source};
use crate::error::Error;
use crate::frame::{Keep, frame};
use crate::source::decode;

/// Most puts of a transaction: the default of `--max-txn-ops`.
const MAX_PUTS: usize = 128;
/// Most bytes of the values of a transaction with several puts.
const MAX_BYTES: usize = 512 << 10;

/// Writes the keys `0..keys` of a folder in transactions of consecutive keys. Requests count from 0.
#[derive(Clone, Copy)]
pub(crate) struct BulkFill {
    pub folder: &'static str,
    pub keys: u64,
    /// Length of a value in bytes, at least 1.
    pub length: usize,
}

impl BulkFill {
    fn puts_per_request(&self) -> u64 {
        (MAX_BYTES / self.length).clamp(1, MAX_PUTS) as u64
    }

    /// Number of requests that write all keys.
    pub fn requests(&self) -> u64 {
        self.keys.div_ceil(self.puts_per_request())
    }
}

impl Source for BulkFill {
    fn next(&mut self, number: u64, _due: Instant) -> Call {
        let put = |at| {
            let put = PutRequest { key: key(self.folder, at), value: value(at, self.length), ..PutRequest::default() };
            RequestOp { request: Some(request_op::Request::RequestPut(put)) }
        };
        let first = number * self.puts_per_request();
        let end = self.keys.min(first + self.puts_per_request());
        let request = TxnRequest { success: (first..end).map(put).collect(), ..TxnRequest::default() };
        Call { method: Method::Txn, framed: frame(&request), keep: Keep::Whole }
    }

    fn answered(&mut self, message: Bytes) -> Result<(), Error> {
        match decode::<TxnResponse>(message)?.succeeded {
            true => Ok(()),
            false => Err(Error::Answer("a transaction without conditions did not succeed".into())),
        }
    }
}
