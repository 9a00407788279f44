//! Translates stances to the peer protocol, and checks the answers of peers.

use raftery_proto::peer::{self as proto, founding};

use super::agreement::{Answer, Ballot, Proposal, Stance, Vote};
use super::beginning::{describe, may_join, would_lack_data};
use super::plan::{Founders, Plan};

/// Why a peer's answer doesn't count. The peer is asked again: it may be corrected or replaced.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Mismatch {
    #[error("it has another --initial-cluster-token; use the same one on all nodes")]
    Token,
    #[error(
        "it imports ({other}), but this node imports ({own}). A majority needs the same data, the same \
         --bump-revision and the same token. A node with an empty data directory can join them with \
         --initial-cluster-state=existing"
    )]
    Import { own: String, other: String },
    #[error(
        "it already belongs to a cluster that imports ({other}), but this node imports ({own}). If that cluster has \
         the wrong data, stop its nodes, and bootstrap them again with the same data as this one"
    )]
    OtherData { own: String, other: String },
    #[error("it has or awaits data ({other}), but this node has none")]
    HasData { other: String },
    #[error("it has other URLs in --initial-cluster; use the same list on all nodes")]
    Members,
    #[error("another node of --initial-cluster responds at this URL; correct the URL")]
    Place,
    #[error("it runs a release before 0.11.0; use the same release on all nodes")]
    Release,
    #[error("its response is malformed")]
    Malformed,
}

impl Mismatch {
    pub(super) fn answer(&self) -> Answer {
        let has_data = matches!(self, Self::HasData { .. });
        Answer::OtherPlan { has_data }
    }
}

/// Encodes the stance of the node at `place` in the plan with the fingerprint `plan`.
pub(super) fn encode(plan: u64, place: usize, stance: &Stance) -> proto::Founding {
    let stance = match stance {
        Stance::Voting(Vote { promised, accepted }) => {
            founding::Stance::Voting(proto::FoundingVote {
                promised: Some(encode_ballot(*promised)),
                accepted: accepted.as_ref().map(|p| encode_ballot(p.ballot)),
                founders: accepted.as_ref().map(|p| encode_founders(&p.founders)),
            })
        }
        Stance::Founds(founders) => founding::Stance::Founds(encode_founders(founders)),
        Stance::Reached(cluster_id) => founding::Stance::Reached(*cluster_id),
    };
    proto::Founding {
        plan,
        place: place as u64,
        stance: Some(stance),
    }
}

/// Checks and decodes the answer of the peer at `place`.
pub(super) fn decode(
    plan: &Plan,
    place: usize,
    answer: proto::GetBootstrapInfoResponse,
) -> Result<Answer, Mismatch> {
    if answer.token != plan.token
        && !(answer.cluster_id != 0 && may_join(&plan.token, &answer.token))
    {
        let [own, other] = [&plan.token, &answer.token].map(|token| describe(token));
        let text = |import: Option<&str>| import.unwrap_or("nothing").to_owned();
        return Err(match own == other {
            true => Mismatch::Token,
            false if would_lack_data(&plan.token, &answer.token, answer.cluster_id == 0) => {
                Mismatch::HasData { other: text(other) }
            }
            false if answer.cluster_id != 0 => Mismatch::OtherData {
                own: text(own),
                other: text(other),
            },
            false => Mismatch::Import {
                own: text(own),
                other: text(other),
            },
        });
    }
    let incarnation = nonzero(answer.incarnation).ok_or(Mismatch::Malformed)?;
    let stance = match answer.founding {
        None => Err(Mismatch::Release),
        Some(founding) if founding.plan != plan.fingerprint() => Err(Mismatch::Members),
        Some(founding) if founding.place != place as u64 => Err(Mismatch::Place),
        Some(founding) => decode_stance(plan, founding).ok_or(Mismatch::Malformed),
    };
    let Some(cluster_id) = nonzero(answer.cluster_id) else {
        return stance.map(|stance| Answer::Blank {
            incarnation,
            stance,
        });
    };
    // A cluster with this token counts, whatever list it was founded with.
    let founders = match stance {
        Ok(Stance::Founds(founders)) => Some(founders),
        Ok(_) | Err(_) => None,
    };
    Ok(Answer::Member {
        incarnation,
        cluster_id,
        founders,
        bound: nonzero(answer.caller_incarnation),
    })
}

fn decode_stance(plan: &Plan, founding: proto::Founding) -> Option<Stance> {
    let founders = |founders: proto::Founders| {
        let founders = Founders(founders.incarnations.into_iter().map(nonzero).collect());
        plan.allows(&founders).then_some(founders)
    };
    Some(match founding.stance? {
        founding::Stance::Voting(vote) => {
            let accepted = match vote.accepted {
                Some(ballot) => Some(Proposal {
                    ballot: decode_ballot(ballot)?,
                    founders: founders(vote.founders?)?,
                }),
                None => None,
            };
            let promised = decode_ballot(vote.promised?)?;
            Stance::Voting(Vote { promised, accepted })
        }
        founding::Stance::Founds(chosen) => Stance::Founds(founders(chosen)?),
        founding::Stance::Reached(cluster_id) => Stance::Reached(cluster_id),
    })
}

fn encode_founders(founders: &Founders) -> proto::Founders {
    let incarnations = founders.0.iter().map(|disk| disk.unwrap_or(0)).collect();
    proto::Founders { incarnations }
}

fn encode_ballot(ballot: Ballot) -> proto::Ballot {
    proto::Ballot {
        round: ballot.round,
        place: ballot.place as u64,
        incarnation: ballot.incarnation,
    }
}

fn decode_ballot(ballot: proto::Ballot) -> Option<Ballot> {
    Some(Ballot {
        round: ballot.round,
        place: usize::try_from(ballot.place).ok()?,
        incarnation: ballot.incarnation,
    })
}

fn nonzero(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(plan: &Plan, place: usize, founders: &[u64]) -> proto::GetBootstrapInfoResponse {
        let stance = Stance::Founds(Founders::of(founders));
        proto::GetBootstrapInfoResponse {
            token: plan.token.clone(),
            incarnation: 2,
            founding: Some(encode(plan.fingerprint(), place, &stance)),
            ..Default::default()
        }
    }

    #[test]
    fn only_the_expected_peer_with_the_same_plan_counts() {
        let plan = Plan::of_size("t", 3);
        let mismatch = |answer| decode(&plan, 1, answer).err();
        let [other_token, longer] = [Plan::of_size("u", 3), Plan::of_size("t", 4)];
        for (answer, expected) in [
            (answer(&plan, 1, &[1, 2, 0]), None),
            (answer(&other_token, 1, &[1, 2, 0]), Some(Mismatch::Token)),
            (answer(&longer, 1, &[1, 2, 3, 4]), Some(Mismatch::Members)),
            (answer(&plan, 2, &[1, 2, 0]), Some(Mismatch::Place)),
            (answer(&plan, 1, &[1, 2]), Some(Mismatch::Malformed)),
            (answer(&plan, 1, &[0, 2, 0]), Some(Mismatch::Malformed)),
        ] {
            assert_eq!(mismatch(answer), expected);
        }
    }

    #[test]
    fn a_cluster_with_the_token_counts_with_any_list() {
        let member = proto::GetBootstrapInfoResponse {
            cluster_id: 7,
            ..answer(&Plan::of_size("t", 4), 1, &[1, 2, 3, 4])
        };
        let expected = Answer::Member {
            incarnation: 2,
            cluster_id: 7,
            founders: None,
            bound: None,
        };
        assert_eq!(decode(&Plan::of_size("t", 3), 1, member), Ok(expected));
    }
}
