//! Decides whether standard output gets colours.

use std::ffi::OsString;
use std::io::{self, IsTerminal};

pub(crate) fn is_wanted() -> bool {
    decide(io::stdout().is_terminal(), |name| {
        std::env::var_os(name).unwrap_or_default()
    })
}

/// Returns true on a terminal, unless `$NO_COLOR` has a value or the terminal is dumb.
fn decide(is_terminal: bool, variable: impl Fn(&str) -> OsString) -> bool {
    is_terminal && variable("NO_COLOR").is_empty() && variable("TERM") != "dumb"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_terminal_without_no_color_gets_colours() {
        for (is_terminal, no_color, term, expected) in [
            (true, "", "xterm", true),
            (true, "1", "xterm", false),
            (true, "0", "xterm", false),
            (true, "", "dumb", false),
            (false, "", "xterm", false),
        ] {
            let variable = |name: &str| match name {
                "NO_COLOR" => OsString::from(no_color),
                _ => OsString::from(term),
            };
            assert_eq!(decide(is_terminal, variable), expected, "{no_color} {term}");
        }
    }
}
