use parking_lot::Mutex;
use rcgen::{KeyPair, PublicKeyData as _};
use serde_json::{Value, json};

use super::*;
use crate::testing::grpc_server;

/// What the fake signer sends: the ids of its keys, of which `retired` is excluded from discovery, and its header.
struct Script {
    ids: Vec<&'static str>,
    header: Value,
}

#[tokio::test]
async fn a_signer_is_asked_for_unknown_keys_and_its_headers_are_checked() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("s");
    let der = KeyPair::generate().unwrap().subject_public_key_info();
    let script = Arc::new(Mutex::new(Script { ids: vec!["a"], header: Value::Null }));
    let shared = script.clone();
    let _server = grpc_server(&socket, move |method, _| {
        let script = shared.lock();
        let key = |id: &&str| SentKey { id: (*id).into(), der: der.clone(), is_excluded: *id == "retired" };
        let keys = script.ids.iter().map(key).collect();
        let read_at = Some(Timestamp::default());
        match method.rsplit('/').next() {
            Some("Metadata") => grpc::frame(&Metadata { max_life: 3600 }),
            Some("FetchKeys") => grpc::frame(&KeyList { keys, read_at, refresh_seconds: i64::MAX }),
            _ => grpc::frame(&Signature {
                header: encode_part(script.header.to_string().as_bytes()),
                signature: "s".into(),
            }),
        }
    });
    let signer = ExternalSigner::connect(socket.to_str().unwrap(), Arc::default()).await.unwrap();
    assert_eq!(signer.max_life, Duration::from_secs(3600));
    script.lock().ids = vec!["b", "retired"];
    assert_eq!(signer.keys_for("a").await.keys[0].id, "a");
    assert_eq!(signer.keys_for("b").await.keys[0].id, "b");
    script.lock().ids.clear();
    assert_eq!(signer.keys_for("c").await.keys.len(), 2, "an empty list replaces nothing");
    for (header, expected) in [
        (json!({"alg": "ES256", "kid": "b", "typ": "JWT"}), ".e30.s"),
        (json!({"alg": "ES256", "kid": "retired", "typ": "JWT"}), "excluded from OIDC discovery docs"),
        (json!({"alg": "none", "kid": "b", "typ": "JWT"}), "bad signing algorithm \"none\""),
        (json!({"alg": "ES256", "typ": "JWT"}), "key id missing"),
        (json!({"alg": "ES256", "kid": "b"}), "bad type"),
        (json!({"alg": "ES256", "kid": "b", "typ": "JWT", "jku": "x"}), "unknown field"),
    ] {
        script.lock().header = header;
        let (Ok(text) | Err(text)) = signer.sign(b"{}").await;
        assert!(text.contains(expected), "{text}");
    }
}
