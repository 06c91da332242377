//! Reads the name that a client asks for: that in its TLS handshake, or that of a `CONNECT` before it. Pods and
//! kubelets call their API server by an address, so their node sends the latter.

use std::io::{Error, ErrorKind, Result};

use rustls::server::Acceptor;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// Most bytes before the name is known.
const MAX_BYTES: u64 = 32 << 10;

pub struct Hello {
    /// The first label of the name, in lower case.
    pub label: String,
    /// What has been read of the client's TLS.
    pub sent: Vec<u8>,
}

pub async fn read(client: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<Hello> {
    let mut reader = BufReader::new((&mut *client).take(MAX_BYTES));
    let is_connect = reader.fill_buf().await?.starts_with(b"C");
    let mut sent = Vec::new();
    let name =
        if is_connect { connect_target(&mut reader).await? } else { server_name(&mut reader, &mut sent).await? };
    sent.extend(reader.buffer());

    if is_connect {
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    }
    Ok(Hello { label: name.split('.').next().unwrap_or_default().to_ascii_lowercase(), sent })
}

async fn connect_target(reader: &mut BufReader<impl AsyncRead + Unpin>) -> Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    let target = head.strip_prefix("CONNECT ").and_then(|rest| rest.split(' ').next());
    target.map(String::from).ok_or(ErrorKind::InvalidData.into())
}

async fn server_name(reader: &mut (impl AsyncRead + Unpin), sent: &mut Vec<u8>) -> Result<String> {
    let mut acceptor = Acceptor::default();
    let mut parsed = 0;
    loop {
        if parsed == sent.len() && reader.read_buf(sent).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        parsed += acceptor.read_tls(&mut &sent[parsed..])?;
        if let Some(accepted) = acceptor.accept().map_err(|(error, _)| Error::other(error))? {
            return accepted.client_hello().server_name().map(String::from).ok_or(ErrorKind::InvalidData.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kelson_common::tls::{Verifier, client_config};
    use kelson_kube::pki::Authority;

    use super::*;

    fn client_hello(name: &'static str) -> Vec<u8> {
        let verifier = Verifier::new("CA", Authority::ephemeral().unwrap().certificate().as_bytes()).unwrap();
        let config = Arc::new(client_config(verifier, None).unwrap());
        let mut bytes = Vec::new();
        rustls::ClientConnection::new(config, name.try_into().unwrap()).unwrap().write_tls(&mut bytes).unwrap();
        bytes
    }

    /// The label, and all bytes that the server would get, if the input arrives in two parts.
    async fn routed(input: &[u8], cut: usize) -> Option<(String, Vec<u8>)> {
        let mut client = tokio::io::join(input[..cut].chain(&input[cut..]), tokio::io::sink());
        let Hello { label, mut sent } = read(&mut client).await.ok()?;
        client.read_to_end(&mut sent).await.unwrap();
        Some((label, sent))
    }

    #[tokio::test]
    async fn the_name_is_found_and_no_byte_is_lost_wherever_the_input_is_cut() {
        let named = client_hello("1234-1.example.test");
        let unnamed = client_hello("127.0.0.1");
        let tunnelled = [b"CONNECT 1234-1.Example.test:443 HTTP/1.1\r\nHost: x\r\n\r\n", &unnamed[..]].concat();
        for (input, passed_on) in [(&named, &named), (&tunnelled, &unnamed)] {
            for cut in 0..input.len() {
                assert_eq!(routed(input, cut).await, Some(("1234-1".into(), passed_on.clone())));
                let mut damaged = input.clone();
                damaged[cut] ^= 0xff;
                assert!(routed(&damaged, cut).await.is_none_or(|(_, sent)| damaged.ends_with(&sent)));
            }
        }

        let endless = [b"CONNECT 1.a:1 HTTP/1.1\r\n", &[b'x'; 40_000][..], b"\r\n\r\n"].concat();
        for refused in [&unnamed[..], &named[..50], b"GET / HTTP/1.1\r\n\r\n", b"", &endless] {
            assert_eq!(routed(refused, 0).await, None);
        }
    }
}
