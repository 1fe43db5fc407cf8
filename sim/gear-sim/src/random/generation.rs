//! Keeps the meaning of the seeds that tests name.
//!
//! An addition to the simulators changes the run of a seed, so the seed may no longer find what it
//! found. Therefore additions come in generations. A seed that a test names stays in the generation
//! that was the latest at that time, and runs without all later additions. Other seeds have all.

use gear_core::host::Rare;

/// The additions to the simulators, oldest first. Each is named after the main one of its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Generation {
    /// The simulators without any addition.
    First,
    /// The engine chooses by the seed. Jobs have wall-clock timers and sinks without transactions.
    Choices,
    /// Processes are lost at chosen steps of a commit. Jobs call services, run at least once or in
    /// processing time, and change at restarts.
    CommitSteps,
    /// Processes are hit at chosen steps of a change. Operators depend on the order of records.
    ChangeSteps,
    /// Windows keep more than a count.
    WindowValues,
    /// Two processes in a row are lost at a chosen pair of steps. State expires, and idle executors
    /// sleep.
    CrashPairs,
    /// Windows with a late output keep more than a count. Masters recover from a full disk by
    /// themselves.
    LateValues,
    /// Sources wait for each other.
    Pacing,
    /// Executors measure their steps, keep windows by delay, and have a watchdog.
    Clocks,
}

/// All seeds below this one are of the first generation.
const FIRST_SEEDS: u64 = 10_000;

/// The later seeds that tests name, by generation. Before you add a generation, list the seeds here
/// that tests have named since the last one.
#[rustfmt::skip]
const NAMED: &[(Generation, &[u64])] = &[
    (Generation::Choices, &[
        10_001, 10_017, 10_023, 10_182, 11_999, 26_198, 26_987, 56_138, 300_830, 3_922_446_275,
        8_756_952_280_277, 12_164_059_210_028, 18_615_339_370_122, 25_675_392_290_375,
        25_711_811_650_122, 33_911_458_081_192, 1_798_045_255_004_553,
    ]),
    (Generation::CommitSteps, &[
        10_000, 10_089, 10_183, 5_456_307_560_004, 5_456_307_560_010, 5_456_307_560_036,
        5_456_307_562_388, 23_064_618_700_458, 28_971_831_550_099, 33_001_403_840_424,
    ]),
    (Generation::ChangeSteps, &[10_002, 10_003, 10_084, 12_744_592_550_153]),
    (Generation::WindowValues, &[
        10_019, 10_057, 10_106, 10_527, 10_838, 11_416, 11_579, 2_385_019_390_041,
    ]),
    (Generation::CrashPairs, &[10_998, 888_000_602, 888_000_871]),
    (Generation::LateValues, &[
        10_024, 10_039, 10_202, 7_100_010_871, 7_100_016_533, 7_100_019_887, 7_100_023_824,
        7_200_001_523, 7_200_041_186, 7_200_046_689, 7_300_015_874, 7_300_036_504, 7_300_037_958,
        7_300_044_925, 7_500_036_404, 7_600_019_799, 7_700_024_639, 7_700_029_751, 7_800_010_389,
        7_800_021_373,
    ]),
    (Generation::Pacing, &[1_005_011, 9_100_000_123, 17_205_488_700_038]),
];

impl Generation {
    /// The generation of a seed.
    pub(crate) fn of(seed: u64) -> Self {
        if seed < FIRST_SEEDS {
            return Self::First;
        }
        let named = NAMED.iter().find(|(_, seeds)| seeds.contains(&seed));
        named.map_or(Self::Clocks, |(generation, _)| *generation)
    }

    /// True if the run of a seed has the additions of this generation.
    pub(crate) fn applies_to(self, seed: u64) -> bool {
        Self::of(seed) >= self
    }

    /// The number of the last place of [`Rare`] at which the engine chooses. `None` if it never
    /// does.
    pub(crate) const fn last_choice(self) -> Option<u64> {
        Some(match self {
            Self::First => return None,
            Self::Choices => Rare::CreditWindow as u64,
            Self::CommitSteps => Rare::AskedBytes as u64,
            Self::ChangeSteps | Self::WindowValues => Rare::LargeState as u64,
            Self::CrashPairs => Rare::DiskPause as u64,
            Self::LateValues => Rare::ChannelMemory as u64,
            Self::Pacing | Self::Clocks => u64::MAX,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_seed_has_the_additions_up_to_its_generation() {
        for (generation, seeds) in NAMED {
            assert!(seeds.iter().all(|seed| Generation::of(*seed) == *generation), "listed twice");
        }
        assert!(Generation::CommitSteps.applies_to(10_089));
        assert!(!Generation::ChangeSteps.applies_to(10_089));
        assert!(!Generation::Choices.applies_to(9_999));
        assert!(Generation::Pacing.applies_to(20_000));
    }
}
