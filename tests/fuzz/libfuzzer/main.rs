//! Runs the target `AURORA_FUZZ_TARGET` under libFuzzer, in the directory that `run.py` has prepared for it.
//!
//! One program serves all targets, so that it is linked once.
#![no_main]

use aurora_fuzz::{TARGETS, Target};
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::{env, fs};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("AURORA_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|it| it.name == name);
    target.expect("AURORA_FUZZ_TARGET must name a target")
});

/// Holds the current input, which libFuzzer cannot save after a stack overflow.
static CURRENT: LazyLock<fs::File> = LazyLock::new(|| fs::File::create("current").unwrap());

fn write_seeds() {
    for (index, seed) in (TARGET.seeds)().iter().enumerate() {
        fs::write(format!("corpus/seed-{index}"), seed).unwrap();
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    CURRENT.write_all_at(input, 0).unwrap();
    CURRENT.set_len(input.len() as u64).unwrap();
    TARGET.run(input);
});
