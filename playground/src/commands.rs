//! The commands that one types in the playground.

use anyhow::{Result, bail};

use super::member::{Fault, MEMBERS};

pub(super) const HELP: &str = "\
Type a command and press Enter. Without a number from 1 to 3, a fault hits the leader.
  slow [N]     slow down its disk
  freeze [N]   stop its process
  kill [N]     kill its process
  heal [N]     end the faults of one member, or of all
  status       show roles and scores
  quit         end the members and delete their data, like Ctrl-C";

/// Members are named by their positions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Command {
    Nothing,
    /// `None` means the leader.
    Harm(Fault, Option<usize>),
    /// `None` means all.
    Heal(Option<usize>),
    Status,
    Help,
    Quit,
}

impl Command {
    pub(super) fn parse(line: &str) -> Result<Self> {
        let line = line.to_lowercase();
        Ok(match Vec::from_iter(line.split_whitespace())[..] {
            [] => Self::Nothing,
            ["status"] => Self::Status,
            ["help" | "?"] => Self::Help,
            ["quit" | "exit" | "q"] => Self::Quit,
            ["heal"] | ["heal", "all"] => Self::Heal(None),
            ["heal", member] => Self::Heal(Some(position(member)?)),
            [word] | [word, "leader"] => Self::Harm(fault(word)?, None),
            [word, member] => Self::Harm(fault(word)?, Some(position(member)?)),
            _ => bail!("A command names one member, as in `slow 2`. Type `help` for the list."),
        })
    }
}

fn fault(word: &str) -> Result<Fault> {
    Ok(match word {
        "slow" => Fault::Slow,
        "freeze" => Fault::Frozen,
        "kill" => Fault::Killed,
        _ => bail!("There is no command {word:?}. Type `help` for the list."),
    })
}

fn position(member: &str) -> Result<usize> {
    match member.trim_start_matches("node-").parse() {
        Ok(number @ 1..=MEMBERS) => Ok(number - 1),
        _ => bail!("There is no member {member:?}. Name one as 1, 2 or 3."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_as_people_type_them() {
        for (line, expected) in [
            (" Slow\r", Command::Harm(Fault::Slow, None)),
            ("kill leader", Command::Harm(Fault::Killed, None)),
            ("freeze  node-3", Command::Harm(Fault::Frozen, Some(2))),
            ("heal 1", Command::Heal(Some(0))),
            ("heal all", Command::Heal(None)),
        ] {
            assert_eq!(Command::parse(line).unwrap(), expected);
        }
        for line in ["kill 0", "kill 4", "kill all", "stop", "kill 1 2"] {
            assert!(Command::parse(line).is_err(), "{line}");
        }
    }
}
