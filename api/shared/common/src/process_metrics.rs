//! The metrics `process_*` of Prometheus' Go library, from Linux' `/proc`. Those that cannot be read are left out.

use crate::prometheus::{TextWriter, number};

/// Linux reports process times in units of 10 ms, independent of the kernel's timer.
const TICKS: f64 = 100.0;

/// Writes all of them.
pub fn write(page: &mut TextWriter) {
    let stat = read("stat");
    if let (Some(user), Some(system)) = (stat_field(&stat, 14), stat_field(&stat, 15)) {
        let spent = (user + system) as f64 / TICKS;
        page.counter("process_cpu_seconds_total", "CPU time spent, in seconds.", spent);
    }
    if let Some(bytes) = stat_field(&stat, 23) {
        page.gauge("process_virtual_memory_bytes", "Size of the address space in bytes.", bytes);
    }
    if let Some(bytes) = resident_bytes(&read("status")) {
        page.gauge("process_resident_memory_bytes", "Memory in use in bytes.", bytes);
    }
    write_start_time(page);
    if let Some(files) = open_files() {
        page.gauge("process_open_fds", "Open file descriptors.", files);
    }
    if let Some(max) = file_limit() {
        page.gauge("process_max_fds", "Most file descriptors that may be open.", max);
    }
    if let Some(max) = limit("Max address space") {
        let max = number(max as f64);
        page.gauge("process_virtual_memory_max_bytes", "Largest address space that is allowed, in bytes.", max);
    }
    if let Some((received, sent)) = network(&read("net/netstat")) {
        let help = "Bytes that came over the network to this network namespace.";
        page.counter("process_network_receive_bytes_total", help, number(received));
        let help = "Bytes that went over the network from this network namespace.";
        page.counter("process_network_transmit_bytes_total", help, number(sent));
    }
}

/// Writes only `process_start_time_seconds`.
pub fn write_start_time(page: &mut TextWriter) {
    let system = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let boot = system.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse::<f64>().ok());
    if let (Some(boot), Some(start)) = (boot, stat_field(&read("stat"), 22)) {
        let at = boot + start as f64 / TICKS;
        page.gauge("process_start_time_seconds", "Start of the process in seconds since 1970.", at);
    }
}

/// Number of open file descriptors.
pub fn open_files() -> Option<usize> {
    std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count)
}

/// Maximum number of open file descriptors.
pub fn file_limit() -> Option<u64> {
    limit("Max open files")
}

fn read(name: &str) -> String {
    std::fs::read_to_string(format!("/proc/self/{name}")).unwrap_or_default()
}

/// The field with a number from 3 on, as proc(5) counts them. The name before them may contain any character.
fn stat_field(stat: &str, number: usize) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_ascii_whitespace().nth(number - 3)?.parse().ok()
}

/// Resident memory from `status`, which has it in KiB. `stat` counts pages, which have 4, 16 or 64 KiB on arm64.
fn resident_bytes(status: &str) -> Option<u64> {
    let kibibytes = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_ascii_whitespace().next())?;
    Some(kibibytes.parse::<u64>().ok()? * 1024)
}

/// Returns a soft limit. An unlimited value becomes the maximum.
fn limit(name: &str) -> Option<u64> {
    let limits = read("limits");
    let value = limits.lines().find_map(|line| line.strip_prefix(name)?.split_ascii_whitespace().next())?;
    if value == "unlimited" { Some(u64::MAX) } else { value.parse().ok() }
}

/// Bytes received and sent. The table has pairs of lines: names, then numbers.
fn network(table: &str) -> Option<(f64, f64)> {
    let mut lines = table.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let names = lines.next()?;
    let numbers = lines.next()?;
    let find = |wanted: &str| {
        let mut pairs = names.split_ascii_whitespace().zip(numbers.split_ascii_whitespace());
        pairs.find(|(name, _)| *name == wanted).and_then(|(_, number)| number.parse::<f64>().ok())
    };
    Some((find("InOctets")?, find("OutOctets")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_converted_from_kibibytes() {
        let status = "Name:\tkelson\nVmHWM:\t    4096 kB\nVmRSS:\t    2048 kB\nRssAnon:\t    1024 kB\n";
        assert_eq!(resident_bytes(status), Some(2 << 20));
        assert_eq!(resident_bytes(""), None);
    }
}
