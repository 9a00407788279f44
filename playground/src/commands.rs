//! The commands that one types in the playground.

use anyhow::{Result, anyhow, bail};

use super::member::{Fault, MEMBERS};

pub(super) const HELP: &str = "\
Type a command and press Enter. Without a number from 1 to 3, a fault hits the leader.
  slow [N]           slow down its disk
  slow network [N]   delay its traffic to and from the other members
  slow cpu [N]       let it run only a fifth of the time
  freeze [N]         suspend its process
  kill [N]           kill its process
  heal [N]           remove the faults of one member, or of all
  delete             delete all keys under /shop/products/
  undo               bring these keys back
  status             show roles and scores
  query              show the penalties in MongoDB, with the option --mongodb
  quit               stop the members and delete their data, like Ctrl-C";

/// Members are named by their positions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Command {
    Nothing,
    /// `None` means the leader.
    Harm(Fault, Option<usize>),
    /// `None` means all.
    Heal(Option<usize>),
    Delete,
    Undo,
    Status,
    Query,
    Help,
    Quit,
}

impl Command {
    pub(super) fn parse(line: &str) -> Result<Self> {
        let line = line.to_lowercase();
        Ok(match Vec::from_iter(line.split_whitespace())[..] {
            [] => Self::Nothing,
            ["delete"] => Self::Delete,
            ["undo" | "rewind"] => Self::Undo,
            ["status" | "scores"] => Self::Status,
            ["query"] => Self::Query,
            ["help" | "?"] => Self::Help,
            ["quit" | "exit" | "q"] => Self::Quit,
            ["heal"] | ["heal", "all"] => Self::Heal(None),
            ["heal", member] => Self::Heal(Some(position(member)?)),
            ["slow", "network" | "net", ref rest @ ..] => harm(Fault::SlowNetwork, rest)?,
            ["slow", "cpu", ref rest @ ..] => harm(Fault::SlowCpu, rest)?,
            ["slow", "disk", ref rest @ ..] => harm(Fault::SlowDisk, rest)?,
            ["slow", ref rest @ ..] => harm(Fault::SlowDisk, rest).map_err(|error| {
                anyhow!("{error} Before the member, `slow` accepts `disk`, `network` or `cpu`.")
            })?,
            ["freeze", ref rest @ ..] => harm(Fault::Frozen, rest)?,
            ["kill", ref rest @ ..] => harm(Fault::Killed, rest)?,
            _ => bail!(
                "There is no command {:?}. Type `help` for the list.",
                line.trim()
            ),
        })
    }
}

fn harm(fault: Fault, words: &[&str]) -> Result<Command> {
    Ok(match words {
        [] | ["leader"] => Command::Harm(fault, None),
        [member] => Command::Harm(fault, Some(position(member)?)),
        _ => bail!("Name at most one member, at the end of the command, as in `slow cpu 2`."),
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
            (" Slow\r", Command::Harm(Fault::SlowDisk, None)),
            ("slow 2", Command::Harm(Fault::SlowDisk, Some(1))),
            ("slow network", Command::Harm(Fault::SlowNetwork, None)),
            ("Slow CPU node-1", Command::Harm(Fault::SlowCpu, Some(0))),
            ("kill leader", Command::Harm(Fault::Killed, None)),
            ("freeze  node-3", Command::Harm(Fault::Frozen, Some(2))),
            ("heal 1", Command::Heal(Some(0))),
            ("heal all", Command::Heal(None)),
        ] {
            assert_eq!(Command::parse(line).unwrap(), expected);
        }
        for line in [
            "kill 0",
            "kill 4",
            "kill all",
            "stop",
            "kill 1 2",
            "slow ram",
            "slow 1 cpu",
        ] {
            assert!(Command::parse(line).is_err(), "{line}");
        }
    }
}
