//! The values of `faults --case`.

use std::sync::LazyLock;

use clap::ValueEnum;
use clap::builder::PossibleValue;

use crate::bad_member::BadMemberCase;
use crate::fault_case::FaultCase;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CaseChoice {
    Fault(FaultCase),
    AllBadMembers,
    BadMember(BadMemberCase),
}

impl CaseChoice {
    /// Returns the chosen cases of both kinds. No choice stands for all but `follower-slow`.
    pub(crate) fn resolve(chosen: &[Self]) -> (Vec<FaultCase>, Vec<BadMemberCase>) {
        let mut faults = FaultCase::value_variants().to_vec();
        faults.retain(|case| match chosen {
            [] => *case != FaultCase::FollowerSlow,
            _ => chosen.contains(&Self::Fault(*case)),
        });
        let mut bad_members = BadMemberCase::value_variants().to_vec();
        if !chosen.is_empty() && !chosen.contains(&Self::AllBadMembers) {
            bad_members.retain(|case| chosen.contains(&Self::BadMember(*case)));
        }
        (faults, bad_members)
    }
}

impl ValueEnum for CaseChoice {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<CaseChoice>> = LazyLock::new(|| {
            let faults = FaultCase::value_variants().iter().copied();
            let bad_members = BadMemberCase::value_variants().iter().copied();
            (faults.map(CaseChoice::Fault))
                .chain([CaseChoice::AllBadMembers])
                .chain(bad_members.map(CaseChoice::BadMember))
                .collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        match self {
            Self::Fault(case) => case.to_possible_value(),
            Self::AllBadMembers => {
                Some(PossibleValue::new("bad-member").help("All of the following"))
            }
            Self::BadMember(case) => case.to_possible_value(),
        }
    }
}
