//! Lays out text for a terminal. Commands are enclosed in backticks and stay on one line, so that
//! users can copy them.

use raftery_config::shell_quote;

use crate::args::{KubeArgs, program};
use crate::output::{fill, format_table, printable};

const COLUMNS: usize = 100;
const KUBECTL: &str = "`kubectl ";
/// The last one begins the flags with which a remedy starts a member.
const COMMAND_STARTS: [&str; 9] = [
    KUBECTL,
    "`raftery ",
    "`curl ",
    "`etcdctl ",
    "`ETCDCTL_",
    "`touch ",
    "`mv ",
    "`rm ",
    "`--",
];

/// A heading, and the way to its cells.
pub(crate) type Column<T> = (&'static str, fn(&T) -> Option<String>);

/// The output of a command.
pub(crate) struct Screen {
    text: String,
    pub(super) program: &'static str,
    /// Added to each suggested command. Otherwise it might go to another Kubernetes cluster.
    options: String,
}

impl Screen {
    pub(crate) fn new(kube: &KubeArgs) -> Self {
        Self {
            text: String::new(),
            program: program(),
            options: kubectl_options(kube),
        }
    }

    /// Adds wrapped text after a label. Further lines are indented by the width of the label.
    pub(crate) fn paragraph(&mut self, label: &str, text: &str) {
        self.final_paragraph(label, &self.adapt_commands(&printable(text)));
    }

    /// Like [`Self::paragraph`], for a text whose commands have all their options.
    pub(crate) fn final_paragraph(&mut self, label: &str, text: &str) {
        self.line(&fill(
            &printable(label),
            words(&printable(text)),
            COLUMNS,
            "",
        ));
    }

    /// Adds a table. An empty cell shows a dash.
    pub(super) fn table(&mut self, headings: &[&str], rows: impl Iterator<Item = Vec<String>>) {
        let cell = |text: &String| {
            if text.is_empty() {
                "-".to_owned()
            } else {
                printable(text)
            }
        };
        let rows = rows.map(|row| row.iter().map(cell).collect());
        self.line(&format_table(headings, rows));
    }

    /// Adds a table with a row for each item.
    pub(crate) fn columns<T>(&mut self, columns: &[Column<T>], items: &[T]) {
        let headings: Vec<_> = columns.iter().map(|(heading, _)| *heading).collect();
        let row = |item| {
            let cells = columns.iter().map(|(_, cell)| cell(item));
            cells.map(Option::unwrap_or_default).collect()
        };
        self.table(&headings, items.iter().map(row));
    }

    /// Starts a new section after a single empty line.
    pub(crate) fn section(&mut self) {
        if !self.text.ends_with("\n\n") {
            self.line("");
        }
    }

    pub(crate) fn text(&self) -> String {
        format!("{}\n", self.text.trim())
    }

    /// Adds text as it is.
    pub(crate) fn line(&mut self, line: &str) {
        self.text += line.trim_end();
        self.text.push('\n');
    }

    /// Returns a text with its commands as [`Self::paragraph`] would show them.
    pub(super) fn adapt_commands(&self, text: &str) -> String {
        let words = words(text).map(|word| self.adapt_command(word));
        words.collect::<Vec<_>>().join(" ")
    }

    fn adapt_command(&self, word: &str) -> String {
        let Some((command, rest)) = split_command(word).filter(|_| word.starts_with(KUBECTL))
        else {
            return word.to_owned();
        };
        let command = command.replacen("kubectl raftery", self.program, 1);
        // What follows `--` is for the program in a pod.
        let (own, remote) = command.split_at(command.find(" -- ").unwrap_or(command.len()));
        format!("{own}{}{remote}{rest}", self.options)
    }
}

/// Returns the options that select the same Kubernetes cluster, each after a space.
pub(super) fn kubectl_options(kube: &KubeArgs) -> String {
    let mut options = String::new();
    if let Some(path) = &kube.kubeconfig {
        options += &format!(" --kubeconfig {}", shell_quote(&path.to_string_lossy()));
    }
    if let Some(context) = &kube.context {
        options += &format!(" --context {}", shell_quote(context));
    }
    options
}

/// Splits at spaces, except within commands.
fn words(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        text = text.trim_start();
        let from = split_command(text).map_or(0, |(command, _)| command.len());
        let end = text[from..].find(' ').map_or(text.len(), |at| from + at);
        let (word, rest) = text.split_at(end);
        text = rest;
        (!word.is_empty()).then_some(word)
    })
}

/// If the text starts with a command, splits it before the closing backtick.
fn split_command(text: &str) -> Option<(&str, &str)> {
    let start = COMMAND_STARTS
        .iter()
        .find(|it| text.starts_with(**it))?
        .len();
    Some(text.split_at(start + text[start..].find('`')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(kube: &KubeArgs, text: &str) -> String {
        let mut screen = Screen::new(kube);
        screen.paragraph("Next: ", text);
        screen.text()
    }

    #[test]
    fn lines_are_wrapped_but_commands_are_not() {
        let long = "x".repeat(80);
        let command = format!("`kubectl logs {long} --previous`.");
        assert_eq!(
            show(&KubeArgs::default(), &format!("` {long} {command} End")),
            format!("Next: ` {long}\n      {command}\n      End\n")
        );
    }

    #[test]
    fn the_steps_of_a_remedy_stay_on_one_line() {
        for start in ["mv a", "rm -f", "ETCDCTL_ENDPOINTS=a etcdctl", "--name=a"] {
            let step = format!("`{start} {}`;", "x".repeat(100));
            assert!(show(&KubeArgs::default(), &step).contains(&step), "{step}");
        }
    }

    #[test]
    fn suggested_commands_keep_program_and_context() {
        let kube = KubeArgs {
            namespace: None,
            context: Some("prod".into()),
            kubeconfig: Some("my config".into()),
        };
        assert_eq!(
            show(&kube, "Run `kubectl raftery plan`."),
            "Next: Run `raftery plan --kubeconfig 'my config' --context prod`.\n"
        );
    }

    #[test]
    fn control_characters_are_not_printed() {
        assert_eq!(show(&KubeArgs::default(), "a\x1b[2J\rb"), "Next: a [2J b\n");
    }
}
