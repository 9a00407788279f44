//! Turns a seed into actions. They come in habits, because a copy that is never put back tests nothing.

use fastrand::Rng;

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    /// Puts a key, if the cluster has a leader.
    Write,
    /// Fills several segments of the log.
    Fill,
    SaveSnapshot,
    /// Restores the snapshot on all members.
    RestoreSnapshot,
    /// Starts each host alone, as a package does. Then deletes `member`, and configures one cluster.
    Reinstall,
    Add {
        is_started: bool,
    },
    /// Acts on the host with this index.
    On(usize, HostAction),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum HostAction {
    Start,
    Stop,
    Kill,
    /// Copies the data directory, whether or not the member runs.
    Copy,
    /// Copies it over the last copy, like `rsync` without `--delete`.
    Rsync,
    /// Puts the copy back. In place, the files keep their inodes, as after the rollback of a block device.
    PutCopyBack {
        is_in_place: bool,
    },
    DeleteMember,
    /// Replaces `member` with the one that etcdutl restores from the snapshot.
    SwapMember,
    Empty,
    /// Stops all members, and starts this one with `--force-new-cluster`.
    Force {
        is_flag_kept: bool,
    },
    Remove,
    /// Restarts the member with another peer URL, possibly after `member update`.
    Move {
        is_announced: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Habit {
    Outage,
    RollingCopies,
    HotCopies,
    RepeatedRsync,
    DeleteMember,
    SwapMember,
    Empty,
    Force,
    Restore,
    Membership,
    Address,
    CopiesBeforeGrowth,
    CopiesBeforeChanges,
    CopiesWhileOthersAreDown,
    MoveBesideLostMember,
    Reinstall,
}

/// The order decides what the seeds in CI do. The last habit discards everything, so it is never combined.
const HABITS: [Habit; 16] = [
    Habit::Outage,
    Habit::RollingCopies,
    Habit::HotCopies,
    Habit::RepeatedRsync,
    Habit::DeleteMember,
    Habit::SwapMember,
    Habit::Empty,
    Habit::Force,
    Habit::Restore,
    Habit::Membership,
    Habit::Address,
    Habit::CopiesBeforeGrowth,
    Habit::CopiesBeforeChanges,
    Habit::CopiesWhileOthersAreDown,
    Habit::MoveBesideLostMember,
    Habit::Reinstall,
];
const SIZES: [usize; 3] = [1, 3, 5];
const MEMBERS_MAX: usize = 5;

struct Planner {
    rng: Rng,
    /// The hosts that are members if all actions succeed.
    members: Vec<usize>,
    hosts: usize,
    actions: Vec<Action>,
}

/// Returns the size of the cluster, and the actions. Any 48 consecutive seeds begin with each habit at each size. Seeds
/// below 48 end there, and the others continue with two random habits.
pub(super) fn generate(seed: u64) -> (usize, Vec<Action>) {
    let openings = (SIZES.len() * HABITS.len()) as u64;
    let opening = (seed % openings) as usize;
    let (size, first) = (SIZES[opening % SIZES.len()], HABITS[opening / SIZES.len()]);
    let mut planner = Planner {
        rng: Rng::with_seed(seed),
        members: Vec::from_iter(0..size),
        hosts: size,
        actions: vec![Action::Write],
    };
    planner.follow(first);
    if seed >= openings && first != Habit::Reinstall {
        for _ in 0..2 {
            let next = HABITS[planner.rng.usize(..HABITS.len() - 1)];
            planner.follow(next);
        }
    }
    (size, planner.actions)
}

impl Planner {
    fn follow(&mut self, habit: Habit) {
        use HostAction as Host;
        let mut all = self.members.clone();
        self.rng.shuffle(&mut all);
        let (one, some) = (all[0], &all[..self.rng.usize(1..=all.len())]);
        let halt = if self.rng.bool() {
            Host::Stop
        } else {
            Host::Kill
        };
        let coin = self.rng.bool();
        let put_back = Host::PutCopyBack { is_in_place: coin };
        match habit {
            Habit::Outage => self.on(some, &[halt]),
            Habit::RollingCopies => {
                for at in &all {
                    self.on(&[*at], &[Host::Stop, Host::Copy, Host::Start]);
                    self.actions.push(Action::Write);
                }
                self.on(&all, &[halt, put_back, Host::Start]);
            }
            Habit::HotCopies => {
                self.on(some, &[Host::Copy]);
                self.actions.push(Action::Write);
                self.on(some, &[halt, put_back, Host::Start]);
            }
            Habit::RepeatedRsync => {
                self.on(&[one], &[Host::Copy]);
                self.actions.push(Action::Fill);
                self.on(&[one], &[halt, Host::Start]);
                self.actions.push(Action::Write);
                self.on(&[one], &[Host::Rsync, halt, put_back, Host::Start]);
            }
            Habit::DeleteMember => self.on(some, &[halt, Host::DeleteMember, Host::Start]),
            Habit::SwapMember => {
                self.actions.extend([Action::SaveSnapshot, Action::Write]);
                self.on(some, &[halt, Host::SwapMember, Host::Start]);
            }
            Habit::Empty => self.on(some, &[halt, Host::Empty, Host::Start]),
            Habit::Force => {
                self.on(&[one], &[Host::Force { is_flag_kept: coin }]);
                self.members = vec![one];
                if self.rng.bool() {
                    let added = self.add(true);
                    self.actions.push(Action::Write);
                    self.on(&[added], &[Host::Kill, Host::Empty]);
                }
            }
            Habit::Restore => {
                (self.actions).extend([
                    Action::SaveSnapshot,
                    Action::Write,
                    Action::RestoreSnapshot,
                ]);
            }
            Habit::Membership if all.len() > 1 && self.rng.bool() => {
                self.remove(one);
            }
            Habit::Membership => {
                self.add(coin);
            }
            Habit::Address => self.on(some, &[Host::Move { is_announced: coin }]),
            Habit::CopiesBeforeGrowth => {
                self.on(some, &[Host::Copy]);
                self.grow_by(2);
                self.on(some, &[halt, put_back, Host::Start]);
            }
            Habit::CopiesBeforeChanges => {
                self.on(some, &[Host::Copy]);
                let restored = self.change_members(some);
                self.on(&restored, &[halt, put_back, Host::Start]);
            }
            Habit::CopiesWhileOthersAreDown => {
                self.on(some, &[Host::Copy]);
                self.actions.push(Action::Write);
                self.on(&all, &[halt]);
                self.on(some, &[put_back, Host::Start]);
            }
            Habit::MoveBesideLostMember => {
                self.on(&all[1..=all.len() / 2], &[Host::Kill, Host::Empty]);
                let moved = Host::PutCopyBack { is_in_place: false };
                self.on(&[one], &[halt, Host::Copy, moved, Host::Start]);
            }
            Habit::Reinstall => return self.actions.push(Action::Reinstall),
        }
        self.actions.push(Action::Write);
    }

    /// Each step is finished on all hosts before the next one begins.
    fn on(&mut self, hosts: &[usize], steps: &[HostAction]) {
        for step in steps {
            (self.actions).extend(hosts.iter().map(|at| Action::On(*at, *step)));
        }
    }

    /// Adds, removes or replaces a member, once or twice. Returns the members that then have a copy: those of `copied`
    /// that remain, and some of the new ones.
    fn change_members(&mut self, copied: &[usize]) -> Vec<usize> {
        let mut copied = copied.to_vec();
        for _ in 0..self.rng.u8(1..=2) {
            let (size, known) = (self.members.len(), self.hosts);
            let removes = size == MEMBERS_MAX || (size > 1 && self.rng.u8(0..4) > 0);
            if removes {
                // A member without a copy leaves first.
                let others = self.members.iter();
                let old = others.min_by_key(|at| copied.contains(at)).copied();
                self.remove(old.expect("there are members"));
            }
            if !removes || self.rng.u8(0..3) > 0 {
                self.grow_by(1);
            }
            if self.hosts > known && self.rng.bool() {
                self.on(&[known], &[HostAction::Copy]);
                copied.push(known);
            }
            self.actions.push(Action::Write);
        }
        copied.retain(|at| self.members.contains(at));
        copied
    }

    fn grow_by(&mut self, count: usize) {
        for _ in 0..count.min(MEMBERS_MAX.saturating_sub(self.members.len())) {
            self.add(true);
            self.actions.push(Action::Write);
        }
    }

    fn remove(&mut self, at: usize) {
        self.on(&[at], &[HostAction::Remove]);
        self.members.retain(|it| *it != at);
    }

    fn add(&mut self, is_started: bool) -> usize {
        let at = self.hosts;
        self.hosts += 1;
        self.members.push(at);
        self.actions.push(Action::Add { is_started });
        at
    }
}
