//! Any bytes as a Compose file, an environment file, a file that another extends, and the rule of a Traefik router.
#![no_main]

use kelson_managed::compose::{Options, convert};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let options = Options {
        stack: "s",
        environment: &|name| match name {
            "RULE" => Some(String::from_utf8_lossy(data).into_owned()),
            _ => (name.len() == 1).then(|| "x".into()),
        },
        read: &|_| Ok(data.to_vec()),
        list: &|_| Ok(vec!["a".into()]),
        volume_size: "1Gi",
        has_system_nodes: true,
    };
    let _ = convert(data, &options);
    for attribute in ["env_file: f", "extends: {file: f, service: a}", "labels: [traefik.http.routers.a.rule=$RULE]"] {
        let _ = convert(format!("services: {{a: {{image: a, expose: [80], {attribute}}}}}").as_bytes(), &options);
    }
});
