//! Shows long work on standard error: a bar on a terminal, and otherwise a line every few seconds.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use jiff::Timestamp;
use parking_lot::Mutex;
pub(crate) use raftery_backup::Unit;
use raftery_backup::{Reporter, Workplace};

use crate::output::{format_bytes, format_seconds, printable};

const BAR_INTERVAL: Duration = Duration::from_millis(200);
const LINE_INTERVAL: Duration = Duration::from_secs(3);
/// A log shows progress, and repeats a note, at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// After so many different notes, the older ones are forgotten.
const NOTES_MAX: usize = 1_024;
const BAR_TEMPLATE: &str = "{prefix} [{bar:20}] {wide_msg}";

/// A thread of its own draws it, so it also moves while the command waits for a disk.
#[derive(Clone)]
pub(crate) struct Progress(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    is_terminal: bool,
    is_log: bool,
    task: Option<(Task, Instant)>,
    /// Dropping it erases it.
    bar: Option<ProgressBar>,
    /// When the task was last reported.
    reported_at: Option<Instant>,
    /// When each text was last printed.
    notes: HashMap<String, Instant>,
}

struct Task {
    label: &'static str,
    unit: Unit,
    /// Where the task began. An import that is repeated begins in the middle.
    first: u64,
    done: u64,
    total: u64,
}

impl Progress {
    /// Runs `work`, and leaves the cursor on an empty line.
    pub(crate) async fn during<T>(work: impl AsyncFnOnce(&Self) -> T) -> T {
        Self::run(false, work).await
    }

    /// Like [`Progress::during`], for one task whose length is unknown.
    pub(crate) fn waiting<T>(
        label: &'static str,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        let work = Box::pin(work);
        Self::during(async move |progress| {
            progress.wait(label);
            work.await
        })
    }

    /// Like [`Progress::during`], for work without an end. Lines begin with the time, and only long tasks
    /// that advance are shown.
    pub(crate) async fn logging<T>(work: impl AsyncFnOnce(&Self) -> T) -> T {
        Self::run(true, work).await
    }

    async fn run<T>(is_log: bool, work: impl AsyncFnOnce(&Self) -> T) -> T {
        let is_terminal = !ProgressDrawTarget::stderr().is_hidden();
        let progress = Self(Arc::new(Mutex::new(State {
            is_terminal,
            is_log,
            ..State::default()
        })));
        let state = Arc::downgrade(&progress.0);
        let interval = match (is_terminal, is_log) {
            (true, _) => BAR_INTERVAL,
            (false, true) => LOG_INTERVAL,
            (false, false) => LINE_INTERVAL,
        };
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(interval);
                let Some(state) = state.upgrade() else { return };
                state.lock().draw();
            }
        });
        let result = work(&progress).await;
        progress.finish();
        result
    }

    /// Ends the task, and removes its bar.
    pub(crate) fn finish(&self) {
        let mut state = self.0.lock();
        (state.task, state.bar) = (None, None);
    }

    /// Returns a workplace that reports here. Its files are in `dir`, or else in the system's directory.
    pub(crate) fn workplace(&self, dir: Option<&Path>) -> Result<Workplace> {
        let dir = dir.map_or_else(std::env::temp_dir, Path::to_owned);
        Workplace::new(dir, Arc::new(self.clone()))
    }

    /// Shows a task whose length is unknown.
    pub(crate) fn wait(&self, label: &'static str) {
        self.report(label, Unit::Steps, 0, 0);
    }

    /// Another label, or a step back, begins a new task.
    pub(crate) fn report(&self, label: &'static str, unit: Unit, done: u64, total: u64) {
        let mut state = self.0.lock();
        state.reported_at = Some(Instant::now());
        match &mut state.task {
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

    /// Prints a line that stays. Retries must not fill the screen, so each text is printed once. A log
    /// must end with the present state, so it drops only direct repetitions.
    pub(crate) fn note(&self, text: &str) {
        let mut state = self.0.lock();
        let is_recent = |at: &Instant| !state.is_log || at.elapsed() < LOG_INTERVAL;
        if state.notes.get(text).is_some_and(is_recent) {
            return;
        }
        if state.is_log || state.notes.len() >= NOTES_MAX {
            state.notes.clear();
        }
        state.notes.insert(text.to_owned(), Instant::now());
        state.write_line(&printable(text));
    }
}

impl Reporter for Progress {
    fn report(&self, label: &'static str, unit: Unit, done: u64, total: u64) {
        Progress::report(self, label, unit, done, total);
    }

    /// Also ends the task, so that no stale bar is drawn over the output of a switch command.
    fn note(&self, text: &str) {
        self.finish();
        Progress::note(self, text);
    }
}

impl State {
    fn draw(&mut self) {
        let Some((task, since)) = &self.task else {
            return;
        };
        // In work without an end, the last task stays here after it has ended.
        let is_advancing = self
            .reported_at
            .is_some_and(|at| at.elapsed() < LINE_INTERVAL);
        if self.is_log
            && !(is_advancing && task.done < task.total && since.elapsed() >= LINE_INTERVAL)
        {
            self.bar = None;
            return;
        }
        let (label, figures) = (task.label, task.figures(since.elapsed()));
        let (line, template) = match task.total {
            0 => (format!("{label} {figures}"), "{prefix} {wide_msg}"),
            _ => (format!("{label}: {figures}"), BAR_TEMPLATE),
        };
        if !self.is_terminal {
            return self.write_line(&line);
        }
        let style = ProgressStyle::with_template(template).expect("both templates are valid");
        let bar = self.bar.get_or_insert_with(ProgressBar::no_length);
        bar.set_style(style.progress_chars("# "));
        bar.set_prefix(label);
        bar.set_message(figures);
        bar.update(|it| {
            it.set_len(task.total);
            it.set_pos(task.done);
        });
    }

    /// The work goes on if nobody reads standard error.
    fn write_line(&mut self, line: &str) {
        self.bar = None;
        let line = match self.is_log {
            true => format!("{:.3} {line}\n", Timestamp::now()),
            false => format!("{line}\n"),
        };
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

impl Task {
    fn figures(&self, elapsed: Duration) -> String {
        let (unit, first, total) = (self.unit, self.first, self.total);
        if total == 0 {
            return format!("({})", format_seconds(elapsed.as_secs()));
        }
        let done = self.done.min(total);
        let mut line = format!("{}%", u128::from(done) * 100 / u128::from(total));
        if unit == Unit::Bytes {
            line += &format!(", {} of {}", format_bytes(done), format_bytes(total));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_and_time_left_count_only_this_run() {
        let describe = |unit, [first, done, total]: [u64; 3]| {
            let [first, done, total] = [first, done, total].map(|mebibytes| mebibytes << 20);
            let task = Task {
                label: "Sending",
                unit,
                first,
                done,
                total,
            };
            task.figures(Duration::from_secs(10))
        };
        assert_eq!(
            describe(Unit::Bytes, [412, 512, 1024]),
            "50%, 512Mi of 1Gi, 10Mi/s, 52 s left"
        );
        assert_eq!(describe(Unit::Steps, [0, 1, 100]), "1%, 16 min left");
        assert_eq!(describe(Unit::Bytes, [3, 3, 2]), "100%, 2Mi of 2Mi");
        assert_eq!(describe(Unit::Steps, [0, 0, 0]), "(10 s)");
    }
}
