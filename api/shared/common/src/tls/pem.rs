//! Reads PEM files as tools write them: with text around the blocks, several kinds of blocks, and any line ending.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// One PEM block.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Block {
    /// For example `CERTIFICATE`.
    pub label: String,
    /// Whether the headers mark the block as encrypted.
    pub is_encrypted: bool,
    pub has_headers: bool,
    pub der: Vec<u8>,
}

/// All blocks of a file. Damaged blocks are skipped, as in Go.
pub fn blocks(content: &[u8]) -> Vec<Block> {
    let text = String::from_utf8_lossy(content);
    let mut blocks = Vec::new();
    let mut open: Option<(Block, String)> = None;
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if let Some(label) = marker(line, "-----BEGIN ") {
            open = Some((Block { label: label.into(), ..Block::default() }, String::new()));
        } else if let Some(label) = marker(line, "-----END ") {
            let Some((block, body)) = open.take().filter(|(block, _)| block.label == label) else { continue };
            blocks.extend(STANDARD.decode(body).map(|der| Block { der, ..block }));
        } else if let Some((block, body)) = &mut open {
            match line.split_once(':') {
                Some((name, value)) => {
                    block.has_headers = true;
                    block.is_encrypted |= name == "Proc-Type" && value.contains("ENCRYPTED");
                }
                None => body.extend(line.split_whitespace()),
            }
        }
    }
    blocks
}

fn marker<'a>(line: &'a str, start: &str) -> Option<&'a str> {
    line.strip_prefix(start)?.strip_suffix("-----")
}

/// Describes a file without the wanted block, with the remedy.
pub(super) fn found(content: &[u8], wanted: &str) -> String {
    let labels: Vec<_> = blocks(content).into_iter().map(|block| block.label).collect();
    match content {
        // A DER sequence with a length of several bytes.
        [0x30, 0x80..=0x84, ..] if labels.is_empty() => {
            format!("it is DER where PEM is needed: convert it with `openssl {wanted} -inform DER`")
        }
        _ if labels.is_empty() => "there is no PEM block in it".into(),
        _ => format!("it has only {}: are the files of certificate and key exchanged?", labels.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found_among_other_text() {
        let text = "\u{feff}Certificate:\r\n    Data: x\r\n-----BEGIN CERTIFICATE-----\r\nAA EC\r\nAw==  \r\n-----END CERTIFICATE-----\r\n\
                    -----BEGIN X-----\nnot base64!\n-----END X-----\n\
                    -----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nAAEC\n-----END RSA PRIVATE KEY-----";
        let block = |label: &str, is_encrypted, der: &[u8]| Block {
            label: label.into(),
            is_encrypted,
            has_headers: is_encrypted,
            der: der.into(),
        };
        assert_eq!(
            blocks(text.as_bytes()),
            [block("CERTIFICATE", false, &[0, 1, 2, 3]), block("RSA PRIVATE KEY", true, &[0, 1, 2])]
        );
        assert!(found(text.as_bytes(), "x509").starts_with("it has only CERTIFICATE, RSA PRIVATE KEY"));
        assert!(found(&[0x30, 0x82, 1, 2], "x509").contains("openssl x509 -inform DER"));
    }
}
