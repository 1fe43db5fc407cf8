//! The state of the network between any two machines: open, cut, so that messages are lost, or
//! clogged, so that they wait.

use gear_core::time::Time;
use turmoil::Sim;

use super::transport::name;

/// The links between machines, as the planned faults want them.
#[derive(Debug)]
pub(crate) struct Links {
    machines: usize,
    /// For each direction: until when messages are lost.
    cut: Vec<Time>,
    /// For each direction: until when messages wait. Both directions of a link have the same value.
    kept: Vec<Time>,
    /// What the simulated network was told last: whether messages are lost, and whether they wait.
    told: Vec<(bool, bool)>,
    now: Time,
}

impl Links {
    pub(crate) fn new(machines: usize) -> Self {
        let pairs = machines * machines;
        Self {
            machines,
            cut: vec![Time::ZERO; pairs],
            kept: vec![Time::ZERO; pairs],
            told: vec![(false, false); pairs],
            now: Time::ZERO,
        }
    }

    const fn place(&self, from: usize, to: usize) -> usize {
        from * self.machines + to
    }

    /// Loses the messages from one machine to another until this time.
    pub(crate) fn cut(&mut self, from: usize, to: usize, until: Time) {
        let index = self.place(from, to);
        self.cut[index] = self.cut[index].max(until);
    }

    /// Delays the messages between two machines until this time.
    pub(crate) fn keep(&mut self, one: usize, other: usize, until: Time) {
        for index in [self.place(one, other), self.place(other, one)] {
            self.kept[index] = self.kept[index].max(until);
        }
    }

    /// Opens the link between two machines.
    pub(crate) fn heal(&mut self, one: usize, other: usize) {
        for index in [self.place(one, other), self.place(other, one)] {
            self.cut[index] = Time::ZERO;
            self.kept[index] = Time::ZERO;
        }
    }

    /// True if messages between these machines are lost or delayed in at least one direction.
    pub(crate) fn is_cut(&self, one: usize, other: usize) -> bool {
        if one == other {
            return false;
        }
        [self.place(one, other), self.place(other, one)]
            .iter()
            .any(|index| self.cut[*index] > self.now || self.kept[*index] > self.now)
    }

    /// Applies all changes that are due by now to the simulated network.
    pub(crate) fn tell(&mut self, sim: &Sim<'_>, now: Time) {
        self.now = now;
        for one in 0..self.machines {
            for other in one + 1..self.machines {
                let (to, back) = (self.place(one, other), self.place(other, one));
                let kept = self.kept[to] > now;
                let cut = (self.cut[to] > now, self.cut[back] > now);
                let state = |cut: bool| (cut, kept);
                if (self.told[to], self.told[back]) == (state(cut.0), state(cut.1)) {
                    continue;
                }
                (self.told[to], self.told[back]) = (state(cut.0), state(cut.1));
                self.apply(sim, one, other);
            }
        }
    }

    /// Applies the state of one link to the simulated network again.
    pub(crate) fn apply(&self, sim: &Sim<'_>, one: usize, other: usize) {
        let (one, other) = (one.min(other), one.max(other));
        let ((cut, kept), (cut_back, _)) =
            (self.told[self.place(one, other)], self.told[self.place(other, one)]);
        let (one, other) = (name(one), name(other));
        if cut || cut_back {
            sim.repair(one.as_str(), other.as_str());
            if cut {
                sim.partition_oneway(one.as_str(), other.as_str());
            }
            if cut_back {
                sim.partition_oneway(other.as_str(), one.as_str());
            }
        } else if kept {
            sim.hold(one.as_str(), other.as_str());
        } else {
            sim.release(one.as_str(), other.as_str());
        }
    }
}
