//! Line discipline of a simulated terminal: echo, editing, and control characters.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::interrupts::Interrupts;

/// Maximum length of a line in bytes. Further input is ignored.
const MAX_LINE: usize = 4096;

/// A terminal between a client's keyboard and the programs of a container.
pub(crate) struct Terminal {
    /// Lines for the programs.
    lines: mpsc::Sender<Bytes>,
    /// What the client sees.
    screen: mpsc::Sender<Bytes>,
    interrupts: Arc<Interrupts>,
    line: Vec<u8>,
}

impl Terminal {
    pub fn new(lines: mpsc::Sender<Bytes>, screen: mpsc::Sender<Bytes>, interrupts: Arc<Interrupts>) -> Terminal {
        Terminal { lines, screen, interrupts, line: Vec::new() }
    }

    /// Takes what the client typed.
    pub async fn typed(&mut self, input: &[u8]) {
        let mut echo = Vec::new();
        for byte in input {
            match *byte {
                b'\r' | b'\n' => {
                    echo.extend_from_slice(b"\r\n");
                    self.line.push(b'\n');
                    self.show(&mut echo).await;
                    self.submit().await;
                }
                // Backspace.
                0x08 | 0x7f if self.line.pop().is_none() => {}
                0x08 | 0x7f => echo.extend_from_slice(b"\x08 \x08"),
                // Control-C.
                0x03 => {
                    echo.extend_from_slice(b"^C\r\n");
                    self.line.clear();
                    self.show(&mut echo).await;
                    self.interrupts.press();
                }
                // Control-D. An empty line ends the input of the program that reads it.
                0x04 => self.submit().await,
                byte if self.line.len() < MAX_LINE => {
                    self.line.push(byte);
                    echo.push(byte);
                }
                _ => {}
            }
        }
        self.show(&mut echo).await;
    }

    async fn submit(&mut self) {
        let _ = self.lines.send(std::mem::take(&mut self.line).into()).await;
    }

    async fn show(&self, echo: &mut Vec<u8>) {
        if !echo.is_empty() {
            let _ = self.screen.send(std::mem::take(echo).into()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_are_edited_and_shown() {
        let (lines, mut received) = mpsc::channel(8);
        let (screen, mut shown) = mpsc::channel(32);
        let mut terminal = Terminal::new(lines, screen, Arc::default());
        terminal.typed(b"ex\x7fcho\r").await;
        terminal.typed(b"x\x03").await;
        terminal.typed(b"\x04").await;
        drop(terminal);
        assert_eq!(received.recv().await, Some(Bytes::from("echo\n")));
        assert_eq!(received.recv().await, Some(Bytes::new()));
        assert_eq!(received.recv().await, None);
        let mut all = Vec::new();
        while let Some(part) = shown.recv().await {
            all.extend(part);
        }
        assert_eq!(all, b"ex\x08 \x08cho\r\nx^C\r\n");
    }
}
