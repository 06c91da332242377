use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::Response;
use http_body_util::Empty;
use prost::Message;
use tokio::net::UnixListener;

use super::message::take_message;
use super::*;

const LIMIT: usize = i32::MAX as usize;

#[test]
fn messages_are_taken_from_pieces_of_any_size() {
    let texts = ["first".to_owned(), String::new(), "x".repeat(300)];
    let bytes = texts.each_ref().map(frame).concat();
    for size in [1, 4, 7, bytes.len()] {
        let mut buffer = BytesMut::new();
        let mut taken = Vec::<String>::new();
        for piece in bytes.chunks(size) {
            buffer.extend_from_slice(piece);
            while let Some(message) = take_message(&mut buffer, LIMIT).unwrap() {
                taken.push(decode(message).unwrap());
            }
        }
        assert_eq!((&taken[..], buffer.len()), (&texts[..], 0));
    }
    assert!(take_message(&mut BytesMut::from(&[1_u8, 0, 0, 0, 0][..]), LIMIT).is_err());
    assert!(take_message(&mut BytesMut::from(&[0_u8, 0x80, 0, 0, 0][..]), LIMIT).is_err());
}

#[tokio::test]
async fn a_client_gets_the_response_or_the_failure_of_the_handler() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("socket");
    let listener = UnixListener::bind(&socket).unwrap();
    let handler: Arc<Handler> = Arc::new(|method, request| match method {
        "/echo" => Ok(Some(frame(&String::decode(request).unwrap()))),
        "/fail" => Err("100 % full\né".into()),
        _ => Ok(None),
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_connection(stream, handler.clone()));
        }
    });

    for (method, text, expected) in [
        ("/echo", "text", "text"),
        ("/echo", "", ""),
        ("/fail", "", "rpc error: code = FailedPrecondition desc = 100 % full\né"),
        ("/other", "", "rpc error: code = Unimplemented desc = "),
    ] {
        let call = unary::<String>(socket.to_str().unwrap(), method, frame(&text.to_owned()), Duration::from_secs(60));
        assert_eq!(call.await.unwrap_or_else(|error| error.to_string()), expected);
    }
}

#[test]
fn malformed_details_of_a_status_are_ignored() {
    let response = Response::builder().header("grpc-status", "5").header("grpc-status-details-bin", "%");
    let failure = ResponseMessages::new(response.body(Empty::<Bytes>::new()).unwrap(), LIMIT).err();
    assert_eq!(failure.unwrap().code(), tonic::Code::NotFound);
}
