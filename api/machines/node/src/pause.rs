//! The first process of each pod: it holds the pod's namespaces, reaps orphaned processes, and otherwise sleeps.
//!
//! It is a few machine instructions in an ELF file, so that a node needs no registry to start its first pod.

/// Address at which the file is loaded.
const BASE: u64 = 0x40_0000;
/// Size of the ELF header and one program header.
const HEADERS: u64 = 64 + 56;

/// Arguments of the system calls: `sigaction(SIGCHLD, {SIG_IGN}, NULL, 8)` makes the kernel reap children.
const SIGCHLD: u32 = 17;
const SIGNAL_SET_SIZE: u32 = 8;
/// `struct sigaction` of the kernel with the handler `SIG_IGN`. It follows the code.
const IGNORE: [u8; 32] = {
    let mut action = [0; 32];
    action[0] = 1;
    action
};

/// The program for a processor, named as in [`std::env::consts::ARCH`]. `None` if it is not supported.
pub fn program(arch: &str) -> Option<Vec<u8>> {
    match arch {
        "x86_64" => Some(elf(62, &x86_64())),
        "aarch64" => Some(elf(183, &aarch64())),
        _ => None,
    }
}

fn x86_64() -> Vec<u8> {
    let mut code = Vec::new();
    code.extend([0xb8, 13, 0, 0, 0]); // mov eax, SYS_rt_sigaction
    code.extend([0xbf, SIGCHLD as u8, 0, 0, 0]); // mov edi, SIGCHLD
    code.extend([0x48, 0x8d, 0x35, 19, 0, 0, 0]); // lea rsi, [rip + 19]: the action after the code
    code.extend([0x31, 0xd2]); // xor edx, edx
    code.extend([0x41, 0xba, SIGNAL_SET_SIZE as u8, 0, 0, 0]); // mov r10d, 8
    code.extend([0x0f, 0x05]); // syscall
    code.extend([0xb8, 34, 0, 0, 0]); // mov eax, SYS_pause
    code.extend([0x0f, 0x05]); // syscall
    code.extend([0xeb, 0xf7]); // jmp to the last mov
    code.extend(IGNORE);
    code
}

fn aarch64() -> Vec<u8> {
    let set = |register: u32, value: u32| 0xd280_0000 | (value << 5) | register; // movz x<register>, value
    let call = 0xd400_0001; // svc 0
    // adr x1, 12 instructions ahead: the action after the code
    let action_address = 0x1000_0001 | (12 << 5);
    let code = [
        set(8, 134), // rt_sigaction
        set(0, SIGCHLD),
        action_address,
        set(2, 0),
        set(3, SIGNAL_SET_SIZE),
        call,
        set(8, 73), // ppoll(NULL, 0, NULL, NULL)
        set(0, 0),
        set(1, 0),
        set(2, 0),
        set(3, 0),
        call,
        0x17ff_fffa, // b to the first instruction of ppoll
        0xd503_201f, // nop
    ];
    code.iter().flat_map(|instruction: &u32| instruction.to_le_bytes()).chain(IGNORE).collect()
}

/// An executable with one readable and executable segment. `machine`: the processor's number in the ELF specification.
fn elf(machine: u16, code: &[u8]) -> Vec<u8> {
    let size = HEADERS + code.len() as u64;
    let mut file = Vec::new();
    file.extend(*b"\x7fELF\x02\x01\x01");
    file.extend([0; 9]);
    file.extend([2, machine].map(u16::to_le_bytes).concat());
    file.extend(1u32.to_le_bytes());
    // Entry point, offset of the program headers, no sections.
    file.extend([BASE + HEADERS, 64, 0].map(u64::to_le_bytes).concat());
    file.extend(0u32.to_le_bytes());
    // Sizes and numbers of headers.
    file.extend([64, 56, 1, 0, 0, 0].map(u16::to_le_bytes).concat());
    // One loadable segment, readable and executable.
    file.extend([1, 5].map(u32::to_le_bytes).concat());
    file.extend([0, BASE, BASE, size, size, 0x1000].map(u64::to_le_bytes).concat());
    file.extend(code);
    file
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::time::{Duration, Instant};

    use super::*;

    /// Reads the state of a process from `/proc`: `S` for one that sleeps.
    fn state(pid: u32) -> Option<String> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.split(' ').next().map(String::from)
    }

    #[test]
    fn it_sleeps_and_ignores_the_end_of_children() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("pause");
        std::fs::write(&file, program(std::env::consts::ARCH).unwrap()).unwrap();
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o755)).unwrap();
        let begun = Instant::now();
        let mut child = loop {
            match std::process::Command::new(&file).spawn() {
                Ok(child) => break child,
                // A process that another test just starts still holds the file open for writing.
                Err(error) if error.kind() == std::io::ErrorKind::ExecutableFileBusy => std::thread::yield_now(),
                Err(error) => panic!("{error}"),
            }
        };
        let ignores_children = || {
            let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
            let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).map(str::trim);
            ignored.and_then(|set| u64::from_str_radix(set, 16).ok()).is_some_and(|set| (set >> 16) & 1 == 1)
        };
        while !ignores_children() || state(child.id()).as_deref() != Some("S") {
            assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", state(child.id()));
            std::thread::yield_now();
        }
        assert!(child.try_wait().unwrap().is_none());
        child.kill().unwrap();
        child.wait().unwrap();
    }

    #[test]
    fn headers_and_code_have_their_sizes() {
        for arch in ["x86_64", "aarch64"] {
            let file = program(arch).unwrap();
            assert_eq!(file[HEADERS as usize - 24..][..8], (file.len() as u64).to_le_bytes(), "{arch}");
            assert_eq!(file[file.len() - IGNORE.len()..], IGNORE, "{arch}");
        }
        assert!(program("sparc").is_none());
    }
}
