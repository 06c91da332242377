use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// Opens a tunnel through a proxy that sends `replies`. Returns what the proxy has received, or the error.
async fn sent(url: &str, host: &str, replies: &[u8]) -> Result<Vec<u8>, String> {
    let (mut client, mut proxy) = tokio::io::duplex(4096);
    proxy.write_all(replies).await.unwrap();
    proxy.shutdown().await.unwrap();

    url.parse::<Proxy>()?.open_tunnel(&mut client, host, 443).await.map_err(|error| error.to_string())?;
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0, "the whole reply is consumed");
    drop(client);

    let mut received = Vec::new();
    proxy.read_to_end(&mut received).await.unwrap();
    Ok(received)
}

#[test]
fn a_url_gets_its_default_port_and_never_shows_its_password() {
    let shown = |url: &str| url.parse::<Proxy>().map(|proxy| proxy.to_string());
    for (url, wanted) in [
        ("http://ann:secret@p", "http://p:80"),
        ("https://p/", "https://p:443"),
        ("SOCKS5://[::1]", "socks5://[::1]:1080"),
        ("socks5://ann:secret@[::1]:9", "socks5://[::1]:9"),
    ] {
        assert_eq!(shown(url).as_deref(), Ok(wanted));
    }
    for url in ["ftp://ann:secret@p", "p:3128", "http://ann:secret@p:99999", "http://ann:secret @p", "http://:80"] {
        assert!(shown(url).is_err_and(|error| !error.contains("secret")), "{url}");
    }
}

#[tokio::test]
async fn connect_sends_the_decoded_credentials_and_reports_a_refusal() {
    let request = sent("http://ann:a%40b@p", "[::1]", b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    let wanted = "CONNECT [::1]:443 HTTP/1.1\r\nHost: [::1]:443\r\nProxy-Authorization: Basic YW5uOmFAYg==\r\n\r\n";
    assert_eq!(String::from_utf8_lossy(&request), wanted);

    let refused = sent("http://p", "a", b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await;
    assert_eq!(refused.unwrap_err(), "407 Proxy Authentication Required");
    assert!(sent("http://p", "a", b"HTTP/1.1 200 OK\r\n").await.is_err());
}

#[tokio::test]
async fn socks5_logs_in_and_leaves_names_to_the_proxy() {
    let by_name = sent("socks5://u:pw@p", "api", b"\x05\x02\x01\x00\x05\x00\x00\x03\x01x\x00\x09").await;
    assert_eq!(by_name.unwrap(), b"\x05\x02\x00\x02\x01\x01u\x02pw\x05\x01\x00\x03\x03api\x01\xbb");
    let by_address = sent("socks5://p", "10.0.0.1", b"\x05\x00\x05\x00\x00\x01\0\0\0\0\0\0").await;
    assert_eq!(by_address.unwrap(), b"\x05\x01\x00\x05\x01\x00\x01\x0a\x00\x00\x01\x01\xbb");

    for (url, replies, why) in [
        ("socks5://p", &b"\x05\xff"[..], "no acceptable authentication methods"),
        ("socks5://u:pw@p", b"\x05\x02\x01\x01", "authentication failed"),
        ("socks5://p", b"\x05\x00\x05\x05", "connection refused"),
        ("socks5://p", b"HTTP/1.1 400", "not SOCKS5"),
    ] {
        assert!(sent(url, "api", replies).await.is_err_and(|error| error.contains(why)), "{why}");
    }
}
