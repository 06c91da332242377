//! Output of a connection. Small frames are collected in a buffer, large values are not copied, and one system call
//! writes them all.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;

use crate::cpu_scheduling;

/// Minimum size of data that is not copied, in bytes.
pub(super) const ZERO_COPY_MIN: usize = 16 << 10;
/// Buffer size that an idle connection keeps, in bytes. There may be many idle connections.
const MAX_IDLE_BUFFER: usize = 16 << 10;
/// Maximum number of slices per system call.
const MAX_SLICES: usize = 32;
/// Writing this many bytes takes nearly 100 us, after which the thread yields its core.
const YIELD_AFTER: usize = 64 << 10;
/// Maximum number of bytes per turn. Then other connections of the thread run.
const MAX_BYTES_PER_TURN: usize = 1 << 20;

/// Schedules the current task again, after all tasks that are ready and those whose sockets have events. The runtime
/// rarely checks for socket events while a task is ready.
pub(super) fn yield_to_runtime(task: &mut Context<'_>) {
    // `yield_now` stores the waker.
    let _ = pin!(tokio::task::yield_now()).poll(task);
}

/// Frames that were not sent yet.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// Data in front of `tail`.
    ready: VecDeque<Bytes>,
    /// Size of `ready`, in bytes.
    ready_bytes: usize,
    /// Small frames, which are sent after `ready`.
    tail: Vec<u8>,
    /// Number of bytes of `tail` that were sent.
    sent: usize,
    /// Number of bytes that were sent.
    total: u64,
    /// Value of `total` when the current turn began.
    turn: u64,
}

impl Output {
    /// Buffer for small frames.
    pub(super) fn frames(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Appends data of a frame.
    pub(super) fn piece(&mut self, bytes: Bytes) {
        if bytes.len() < ZERO_COPY_MIN {
            return self.tail.extend_from_slice(&bytes);
        }
        let mut front = Bytes::from(std::mem::take(&mut self.tail));
        front.advance(std::mem::take(&mut self.sent));
        self.ready_bytes += front.len() + bytes.len();
        self.ready.extend([front, bytes].into_iter().filter(|piece| !piece.is_empty()));
    }

    /// Number of unsent bytes.
    pub(super) fn waiting(&self) -> usize {
        self.ready_bytes + self.tail.len() - self.sent
    }

    /// Number of bytes that were sent.
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Starts a turn of the connection.
    pub(super) fn begin_turn(&mut self) {
        self.turn = self.total;
    }

    /// Sends the output, at most [`MAX_BYTES_PER_TURN`]; the task is woken for the rest.
    pub(super) fn send<S: AsyncWrite + Unpin>(
        &mut self,
        socket: &mut S,
        task: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.waiting() > 0 {
            if self.total - self.turn >= MAX_BYTES_PER_TURN as u64 {
                yield_to_runtime(task);
                return Poll::Pending;
            }
            let tail = &self.tail[self.sent..];
            let written = if self.ready.is_empty() {
                ready!(Pin::new(&mut *socket).poll_write(task, tail))?
            } else {
                let mut pieces = [IoSlice::new(&[]); MAX_SLICES];
                let all = self.ready.iter().map(|piece| &piece[..]).chain([tail]);
                let count = pieces.iter_mut().zip(all).map(|(place, piece)| *place = IoSlice::new(piece)).count();
                ready!(Pin::new(&mut *socket).poll_write_vectored(task, &pieces[..count]))?
            };
            match written {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => {
                    self.advance(written);
                    if written >= YIELD_AFTER {
                        cpu_scheduling::yield_core();
                    }
                }
            }
        }
        self.sent = 0;
        self.tail.clear();
        self.tail.shrink_to(MAX_IDLE_BUFFER);
        // TLS buffers encrypted data.
        Pin::new(socket).poll_flush(task)
    }

    fn advance(&mut self, mut written: usize) {
        self.total += written as u64;
        while let Some(first) = self.ready.front_mut() {
            let part = first.len().min(written);
            first.advance(part);
            self.ready_bytes -= part;
            written -= part;
            if !first.is_empty() {
                return;
            }
            self.ready.pop_front();
        }
        self.sent += written;
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Accepts `calls` writes of at most `takes` bytes each.
    struct Slow {
        takes: usize,
        calls: usize,
        taken: Vec<u8>,
    }

    impl AsyncWrite for Slow {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
            if self.calls == 0 {
                return Poll::Pending;
            }
            self.calls -= 1;
            let part = self.takes.min(data.len());
            self.taken.extend_from_slice(&data[..part]);
            Poll::Ready(Ok(part))
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            task: &mut Context<'_>,
            pieces: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let all: Vec<u8> = pieces.iter().flat_map(|piece| piece.to_vec()).collect();
            self.poll_write(task, &all)
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn everything_is_sent_in_order_however_little_is_taken() {
        let task = &mut Context::from_waker(Waker::noop());
        for takes in [1000, ZERO_COPY_MIN, ZERO_COPY_MIN + 7, 1 << 20] {
            let mut socket = Slow { takes, calls: 3, taken: Vec::new() };
            let mut output = Output::default();
            let mut expected = Vec::new();
            for (byte, size) in [(1, 10), (2, ZERO_COPY_MIN * 3), (3, 5), (4, 7), (5, ZERO_COPY_MIN), (6, 100)] {
                output.piece(vec![byte; size].into());
                expected.extend(vec![byte; size]);
            }
            assert_eq!(output.waiting(), expected.len());
            let mut late = false;
            while output.send(&mut socket, task).is_pending() {
                // More output arrives while the socket is busy.
                output.frames().push(9);
                expected.push(9);
                socket.calls = if late { usize::MAX } else { 2 };
                late = true;
            }
            assert_eq!(socket.taken, expected);
            assert_eq!((output.waiting(), output.tail.capacity() <= MAX_IDLE_BUFFER), (0, true));
        }
    }

    #[test]
    fn a_fast_client_does_not_block_other_connections() {
        let task = &mut Context::from_waker(Waker::noop());
        let mut socket = Slow { takes: 256 << 10, calls: usize::MAX, taken: Vec::new() };
        let mut output = Output::default();
        for _ in 0..10 {
            output.piece(vec![7; MAX_BYTES_PER_TURN / 4].into());
        }
        for turn in 1..=2 {
            assert!(output.send(&mut socket, task).is_pending());
            assert!(output.send(&mut socket, task).is_pending(), "the turn is over until the next one begins");
            assert_eq!(socket.taken.len(), turn * MAX_BYTES_PER_TURN);
            output.begin_turn();
        }
        assert!(output.send(&mut socket, task).is_ready());
        assert_eq!(socket.taken.len(), 10 * MAX_BYTES_PER_TURN / 4);
    }

    #[tokio::test]
    async fn a_large_output_does_not_delay_socket_events() {
        let (mut here, mut there) = tokio::net::UnixStream::pair().unwrap();
        let mut output = Output::default();
        // One system call writes all slices of a turn.
        let piece = Bytes::from(vec![7; MAX_BYTES_PER_TURN / MAX_SLICES]);
        // Fewer than the number of tasks after which a runtime checks its sockets.
        (0..50 * MAX_SLICES).for_each(|_| output.piece(piece.clone()));
        let long = tokio::spawn(std::future::poll_fn(move |task| {
            output.begin_turn();
            output.send(&mut tokio::io::sink(), task)
        }));
        let other = tokio::spawn(async move { here.read_u8().await.unwrap() });
        tokio::task::yield_now().await;
        there.write_all(&[1]).await.unwrap();
        assert_eq!(other.await.unwrap(), 1);
        assert!(!long.is_finished(), "it was heard only when everything was sent");
        long.await.unwrap().unwrap();
    }

    #[test]
    fn small_frames_go_together_and_large_pieces_are_not_copied() {
        let task = &mut Context::from_waker(Waker::noop());
        let mut socket = Slow { takes: usize::MAX, calls: 1, taken: Vec::new() };
        let mut output = Output::default();
        for byte in 0..100 {
            output.frames().extend([byte; 300]);
        }
        assert!(output.send(&mut socket, task).is_ready());
        assert_eq!(socket.taken.len(), 30_000);
        let large = Bytes::from(vec![7; ZERO_COPY_MIN]);
        let lies = large.as_ptr();
        output.piece(large);
        assert_eq!(output.ready[0].as_ptr(), lies);
    }
}
