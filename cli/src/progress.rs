//! Shows long work on standard error: a bar on a terminal, and otherwise a line every few seconds.

use std::collections::HashSet;
use std::io::{self, IsTerminal, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::output::{format_bytes, printable};

const BAR_INTERVAL: Duration = Duration::from_millis(200);
const LINE_INTERVAL: Duration = Duration::from_secs(3);
const BAR_COLUMNS: usize = 20;
/// A line that wraps cannot be drawn over.
const COLUMNS_MAX: usize = 79;
const ERASE_LINE: &str = "\r\x1b[K";

/// A thread of its own draws it, so it also moves while the command waits for a disk.
#[derive(Clone)]
pub(crate) struct Progress(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    is_terminal: bool,
    task: Option<(Task, Instant)>,
    notes: HashSet<String>,
}

struct Task {
    label: &'static str,
    unit: Unit,
    /// Where the task began. An import that is repeated begins in the middle.
    first: u64,
    done: u64,
    total: u64,
}

/// What the numbers of a task count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    Bytes,
    /// Only the ratio means something to the user.
    Steps,
}

impl Progress {
    /// Runs `work`, and leaves the cursor on an empty line.
    pub(crate) async fn during<T>(work: impl AsyncFnOnce(&Self) -> T) -> T {
        let is_dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        let is_terminal = io::stderr().is_terminal() && !is_dumb;
        let progress = Self(Arc::new(Mutex::new(State {
            is_terminal,
            ..State::default()
        })));
        let state = Arc::downgrade(&progress.0);
        let interval = if is_terminal {
            BAR_INTERVAL
        } else {
            LINE_INTERVAL
        };
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(interval);
                let Some(state) = state.upgrade() else { return };
                Self(state).lock().draw();
            }
        });
        let result = work(&progress).await;
        let mut state = progress.lock();
        state.task = None;
        state.write("");
        result
    }

    /// Shows a task whose length is unknown.
    pub(crate) fn wait(&self, label: &'static str) {
        self.report(label, Unit::Steps, 0, 0);
    }

    /// Another label, or a step back, begins a new task.
    pub(crate) fn report(&self, label: &'static str, unit: Unit, done: u64, total: u64) {
        match &mut self.lock().task {
            Some((task, _)) if task.label == label && task.done <= done => {
                (task.done, task.total) = (done, total);
            }
            other => {
                let task = Task {
                    label,
                    unit,
                    first: done,
                    done,
                    total,
                };
                *other = Some((task, Instant::now()));
            }
        }
    }

    /// Prints a line that stays. Each text is printed once, so that retries do not fill the screen.
    pub(crate) fn note(&self, text: &str) {
        let mut state = self.lock();
        if state.notes.insert(text.to_owned()) {
            state.write(&format!("{}\n", printable(text)));
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn draw(&self) {
        let Some((task, since)) = &self.task else {
            return;
        };
        let line = task.describe(since.elapsed(), self.is_terminal);
        if self.is_terminal {
            self.write(&String::from_iter(line.chars().take(COLUMNS_MAX)));
        } else {
            self.write(&format!("{line}\n"));
        }
    }

    /// The work goes on if nobody reads standard error.
    fn write(&self, text: &str) {
        let erase = if self.is_terminal { ERASE_LINE } else { "" };
        let _ = io::stderr().write_all(format!("{erase}{text}").as_bytes());
    }
}

impl Task {
    fn describe(&self, elapsed: Duration, has_bar: bool) -> String {
        let Self {
            label,
            unit,
            first,
            done,
            total,
        } = *self;
        if total == 0 {
            return format!("{label} ({})", format_seconds(elapsed.as_secs()));
        }
        let done = done.min(total);
        let part = |whole: usize| (u128::from(done) * whole as u128 / u128::from(total)) as usize;
        let bar = match has_bar {
            true => format!(" [{:<BAR_COLUMNS$}]", "#".repeat(part(BAR_COLUMNS))),
            false => ":".to_owned(),
        };
        let mut line = format!("{label}{bar} {}%", part(100));
        if unit == Unit::Bytes {
            line += &format!(
                ", {} of {}",
                format_bytes(done as i64),
                format_bytes(total as i64)
            );
        }
        if done > first && elapsed >= BAR_INTERVAL {
            let rate = (done - first) as f64 / elapsed.as_secs_f64();
            if unit == Unit::Bytes {
                line += &format!(", {}/s", format_bytes(rate as i64));
            }
            let left = ((total - done) as f64 / rate).ceil();
            line += &format!(", {} left", format_seconds(left as u64));
        }
        line
    }
}

fn format_seconds(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        _ => format!("{} min", seconds / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_and_time_left_count_only_this_run() {
        let describe = |unit, [first, done, total]: [u64; 3], has_bar| {
            let [first, done, total] = [first, done, total].map(|mebibytes| mebibytes << 20);
            let task = Task {
                label: "Sending",
                unit,
                first,
                done,
                total,
            };
            task.describe(Duration::from_secs(10), has_bar)
        };
        assert_eq!(
            describe(Unit::Bytes, [412, 512, 1024], true),
            "Sending [##########          ] 50%, 512Mi of 1Gi, 10Mi/s, 52 s left"
        );
        assert_eq!(
            describe(Unit::Steps, [0, 1, 100], false),
            "Sending: 1%, 16 min left"
        );
        assert_eq!(
            describe(Unit::Bytes, [3, 3, 2], false),
            "Sending: 100%, 2Mi of 2Mi"
        );
        assert_eq!(describe(Unit::Steps, [0, 0, 0], true), "Sending (10 s)");
    }
}
