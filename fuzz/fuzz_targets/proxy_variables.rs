//! Any values of `HTTPS_PROXY` and `NO_PROXY`, and any URL: no panic, and no proxy for the loopback interface.
#![no_main]

use kelson_generic::egress::ProxyVariables;

libfuzzer_sys::fuzz_target!(|input: (&str, &str, &str)| {
    let (proxy, exceptions, url) = input;
    let variables = ProxyVariables::read(&|name| Some(if name == "NO_PROXY" { exceptions } else { proxy }.to_owned()));
    variables.proxy_for_url(url);
    assert!(variables.proxy(true, "127.0.0.1", 443).is_none());
});
