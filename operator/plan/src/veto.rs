//! The annotation with which users forbid the operator to act on slow members.

use std::collections::BTreeSet;

/// The slow members on which the operator must not act. It only reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FailSlowVeto {
    /// The operator may act on every member.
    #[default]
    None,
    /// The operator must not act on any member.
    All,
    /// Only the members in these pods.
    Pods(BTreeSet<String>),
}

impl FailSlowVeto {
    /// Parses the annotation's value. The API server does not validate annotations, so any value
    /// that is not a list of pod names counts as a veto for all members: doing nothing is the safe
    /// choice.
    pub fn parse(text: &str) -> Self {
        let words = text.split(',').map(str::trim);
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        match words.as_slice() {
            [] | ["false"] => Self::None,
            pods if pods.iter().all(|word| is_pod_name(word)) => {
                Self::Pods(pods.iter().map(|pod| (*pod).to_owned()).collect())
            }
            _ => Self::All,
        }
    }

    /// Returns whether the veto applies to the member in this pod.
    pub(crate) fn applies_to(&self, pod: &str) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Pods(pods) => pods.contains(pod),
        }
    }
}

/// Returns whether the word has the form `NAME-ORDINAL`.
fn is_pod_name(word: &str) -> bool {
    let is_name = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    word.rsplit_once('-').is_some_and(|(name, ordinal)| {
        !name.is_empty()
            && name.bytes().all(is_name)
            && !ordinal.is_empty()
            && ordinal.bytes().all(|byte| byte.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_veto_covers_all_members_or_the_named_pods() {
        for (text, demo_0, demo_1) in [
            ("", false, false),
            ("false", false, false),
            ("true", true, true),
            ("demo-1", false, true),
            (" demo-1 ,demo-0,", true, true),
            ("other-7", false, false),
            // Not a list of pod names, so it counts as a veto for all.
            ("yes", true, true),
            ("demo-1 demo-0", true, true),
            ("demo-1;demo-0", true, true),
            ("demo-1,all", true, true),
        ] {
            let veto = FailSlowVeto::parse(text);
            let covers = (veto.applies_to("demo-0"), veto.applies_to("demo-1"));
            assert_eq!(covers, (demo_0, demo_1), "{text:?}");
        }
    }
}
