use std::hint::black_box;
use std::io::Read;
use std::sync::Arc;

use futures_util::FutureExt;
use prost::Message;

use super::format::Profile;
use super::sampler::Registers;
use super::*;

/// Spends its time where a signal handler must not wait: in the allocator, the unwinder and the start of threads.
#[inline(never)]
fn keep_busy(stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        for size in 1..200 {
            black_box(vec![1_u8; size * 100]);
            let _ = std::panic::catch_unwind(|| std::panic::resume_unwind(Box::new(())));
        }
        std::thread::spawn(|| ()).join().unwrap();
    }
}

/// The periods in all stacks that have a function with this name.
fn periods_in(compressed: &[u8], name: &str) -> u64 {
    let mut encoded = Vec::new();
    flate2::read::GzDecoder::new(compressed).read_to_end(&mut encoded).unwrap();
    let profile = Profile::decode(&encoded[..]).unwrap();

    let has_name = |id: &u64| profile.strings[profile.functions[*id as usize - 1].name as usize] == name;
    let samples = profile.samples.iter().filter(|sample| sample.location_ids.iter().any(has_name));
    samples.map(|sample| sample.values[0]).sum()
}

#[tokio::test]
async fn profiles_name_a_busy_function_run_one_at_a_time_and_end_with_their_client() {
    let stop = Arc::new(AtomicBool::new(false));
    let flag = stop.clone();
    let worker = std::thread::spawn(move || keep_busy(&flag));
    let deadline = Instant::now() + Duration::from_secs(60);

    let mut abandoned = Box::pin(record(Duration::from_secs(300)));
    assert!(abandoned.as_mut().now_or_never().is_none());
    assert!(matches!(record(PERIOD).await, Err(ProfileError::InUse)));
    drop(abandoned);

    let mut periods = 0;
    while periods < 10 {
        assert!(Instant::now() < deadline, "the busy function has {periods} samples");
        match record(20 * PERIOD).await {
            Ok(profile) => periods += periods_in(&profile, "kelson_diagnostics::profile::tests::keep_busy"),
            Err(ProfileError::InUse) => std::thread::yield_now(),
            Err(error) => panic!("{error}"),
        }
    }

    // Only some kernels have this list.
    assert_eq!(std::fs::read_to_string("/proc/self/timers").unwrap_or_default(), "");
    stop.store(true, Ordering::Relaxed);
    worker.join().unwrap();
}

#[test]
fn stacks_of_random_code_addresses_unwind_to_a_bounded_list() {
    let files = CodeFiles::open().unwrap();
    let mut code = CodeMap::new(&files);
    let known = keep_busy as fn(&AtomicBool) as usize as u64;
    let mut state = 1_u64;
    let mut near_code = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        known + (state >> 46)
    };

    for _ in 0..500 {
        let stack: Vec<u8> = (0..512).flat_map(|_| near_code().to_ne_bytes()).collect();
        let registers = Registers {
            instruction: known,
            stack: known,
            frame: near_code(),
            #[cfg(target_arch = "aarch64")]
            link: near_code(),
        };
        let functions = code.unwind(registers, &stack);
        assert!(code.name(functions[0]).ends_with("::keep_busy") && functions.len() <= 128);
    }
}
