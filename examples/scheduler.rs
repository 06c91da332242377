//! Plans capacity with the scheduler alone: `cargo run --example scheduler`.

use kelson::scheduler::{Node, Pod, Scheduler};

fn main() {
    let mut scheduler = Scheduler::default();
    scheduler.set_node(Node::new("small").milli_cpu(2000).memory_mib(4096));
    scheduler.set_node(Node::new("large").milli_cpu(4000).memory_mib(8192));

    for name in ["web-1", "web-2", "web-3", "web-4"] {
        match scheduler.schedule(Pod::new(name).milli_cpu(1500).memory_mib(1024)) {
            Ok(node) => println!("{name} runs on {node}"),
            Err(reason) => println!("{name} is pending: {reason}"),
        }
    }
}
