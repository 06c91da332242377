//! Unacknowledged bytes in the send queue of a socket.

use std::os::fd::{AsRawFd, RawFd};

/// Send queue of a socket. It alone shows that a client reads slowly: the queue may hold megabytes, and the socket
/// becomes writable only after a large part of them was acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SendQueue(Option<RawFd>);

impl SendQueue {
    /// The socket must stay open while the queue is used.
    pub(crate) fn of(socket: &impl AsRawFd) -> Self {
        Self(Some(socket.as_raw_fd()))
    }

    /// Number of unacknowledged bytes; 0 if the system does not report it.
    pub(crate) fn bytes(self) -> u64 {
        let Some(socket) = self.0 else { return 0 };
        let mut bytes: libc::c_int = 0;
        // SAFETY: this ioctl(2) writes one integer for any open descriptor, and fails for a closed one.
        let asked = unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &raw mut bytes) };
        if asked == 0 { u64::try_from(bytes).unwrap_or(0) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn the_queue_holds_unread_data() {
        let (mut near, mut far) = std::os::unix::net::UnixStream::pair().unwrap();
        let queue = SendQueue::of(&near);
        assert_eq!(queue.bytes(), 0);
        near.write_all(&[7; 1000]).unwrap();
        assert!(queue.bytes() >= 1000);
        far.read_exact(&mut [0; 1000]).unwrap();
        assert_eq!((queue.bytes(), SendQueue::default().bytes()), (0, 0));
    }
}
