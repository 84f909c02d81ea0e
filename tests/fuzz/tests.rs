//! Runs a target on its seeds, and on mutations of them. `AURORA_SEED` selects other mutations.

use crate::TARGETS;
use crate::input::REPEAT;
use aurora_base::rng::Rng;
use aurora_base::sync::Mutex;
use std::panic::catch_unwind;

const MUTATIONS: usize = 1_000;

/// Keeps the allocations of one test out of the measurements of another.
pub(crate) static EXCLUSIVE: Mutex<()> = Mutex::new(());

pub(crate) fn check_mutations(name: &str) {
    let _exclusive = EXCLUSIVE.lock();
    let target = TARGETS.iter().find(|it| it.name == name).unwrap();
    let mut rng = Rng::from_seed(std::env::var("AURORA_SEED").map_or(1, |it| it.parse().unwrap()));
    let seeds = (target.seeds)();
    let mutations = (0..MUTATIONS).map(|_| mutation(&seeds, &mut rng));
    for input in seeds.iter().cloned().chain(mutations) {
        let result = catch_unwind(|| target.run(&input));
        assert!(result.is_ok(), "input: b\"{}\"", input.escape_ascii());
    }
}

fn mutation(seeds: &[Vec<u8>], rng: &mut Rng) -> Vec<u8> {
    const SPECIAL: &[u8] = b"\0\x01\x7f\x80\xff\r\n \"%,-09:;[\\{";
    let mut bytes = seeds[rng.index(seeds.len())].clone();
    for _ in 0..=rng.below(2) {
        let other = &seeds[rng.index(seeds.len())];
        let inserted = match rng.below(8) {
            0 => Vec::new(),
            1 => [REPEAT, &[rng.below(8) as u8, rng.below(128) as u8]].concat(),
            2 | 3 => other[rng.index(other.len())..]
                .iter()
                .copied()
                .take(rng.index(40))
                .collect(),
            4 => vec![rng.next_u64() as u8],
            _ => vec![SPECIAL[rng.index(SPECIAL.len())]],
        };
        let start = rng.index(bytes.len() + 1);
        let removed = [0, 0, 1, 1, 1, 2, bytes.len()][rng.index(7)];
        bytes.splice(start..bytes.len().min(start + removed), inserted);
    }
    bytes
}
