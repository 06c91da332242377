//! Serves etcd's API from inside this process: `cargo run --example store`.

fn main() -> anyhow::Result<()> {
    let store = kelson::EmbeddedStore::start()?;
    println!("Try: etcdctl --endpoints {} put greeting hello", store.endpoint());
    println!("Press Enter to stop the store.");
    std::io::stdin().read_line(&mut String::new())?;
    Ok(store.stop()?)
}
