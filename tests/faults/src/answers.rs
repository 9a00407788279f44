//! The text form in which answers are compared. What differs between any two clusters is replaced:
//!
//! - IDs and URLs by names ([`Names`]);
//! - terms, indexes of the log and sizes of files by whether they are zero.

use std::cmp::Reverse;
use std::fmt::Debug;

use tonic::Status;

/// Lines of each answer in the description of a difference.
const LINES_MAX: usize = 20;

/// Names for IDs and URLs.
#[derive(Default)]
pub struct Names {
    /// Texts and their names, the longest text first.
    names: Vec<(String, String)>,
}

impl Names {
    pub fn add(&mut self, text: String, name: &str) {
        self.names.push((text, name.to_owned()));
        self.names.sort_by_key(|(text, _)| Reverse(text.len()));
    }

    /// Names an ID, which occurs as a decimal and as a hexadecimal number.
    pub fn add_id(&mut self, id: u64, name: &str) {
        for text in [format!("{id}"), format!("{id:016x}"), format!("{id:x}")] {
            self.add(text, name);
        }
    }

    pub fn replace_in(&self, text: &str) -> String {
        let replace = |text: String, (known, name): &(String, String)| text.replace(known, name);
        self.names.iter().fold(text.to_owned(), replace)
    }
}

/// Returns an answer with one field per line. `asked` is the ID of the member that gave it.
pub fn describe<T: Debug>(answer: &Result<T, Status>, asked: u64) -> String {
    match answer {
        Ok(answer) => {
            let text = format!("{answer:#?}");
            let lines: Vec<String> = text
                .lines()
                .map(|line| describe_line(line, asked))
                .collect();
            lines.join("\n")
        }
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

fn describe_line(line: &str, asked: u64) -> String {
    let content = line.trim_start();
    let indentation = &line[..line.len() - content.len()];
    // Go's text form of a message has one or two spaces between fields, by chance.
    let content = content.split_whitespace().collect::<Vec<_>>().join(" ");
    let number = content
        .split_once(": ")
        .and_then(|(field, value)| Some((field, value.trim_end_matches(',').parse::<u64>().ok()?)));
    let relation = match number {
        Some(("member_id" | "leader", id)) if id == asked => "the asked member",
        Some(("member_id" | "leader", id)) if id != 0 => "another member",
        Some(("raft_term" | "db_size" | "db_size_in_use", 1..)) => "any",
        // Raftery's may be some milliseconds old.
        Some(("raft_index" | "raft_applied_index", _)) => "any",
        _ => return format!("{indentation}{content}"),
    };
    let field = content.split(':').next().unwrap_or_default();
    format!("{indentation}{field}: {relation},")
}

/// Returns the lines from the first to the last that differ, or `None` if the texts are equal.
pub fn difference(etcd: &str, raftery: &str) -> Option<String> {
    if etcd == raftery {
        return None;
    }
    let (etcd, raftery): (Vec<_>, Vec<_>) = (etcd.lines().collect(), raftery.lines().collect());
    let pairs = etcd.iter().zip(&raftery);
    let before = pairs.take_while(|(one, other)| one == other).count();
    let pairs = etcd[before..]
        .iter()
        .rev()
        .zip(raftery[before..].iter().rev());
    let after = pairs.take_while(|(one, other)| one == other).count();
    let part = |lines: &[&str]| {
        let differing = &lines[before..lines.len() - after];
        let shown = differing.iter().take(LINES_MAX);
        let shown: String = shown.map(|line| format!("    {line}\n")).collect();
        let hidden = differing.len().saturating_sub(LINES_MAX);
        let rest = if hidden > 0 {
            format!("    ({hidden} more lines)\n")
        } else {
            String::new()
        };
        shown + &rest
    };
    Some(format!(
        "  etcd:\n{}  Raftery:\n{}",
        part(&etcd),
        part(&raftery)
    ))
}

#[cfg(test)]
mod tests {
    use raftery_proto::etcdserverpb::{AlarmMember, ResponseHeader, StatusResponse};

    use super::*;

    fn status(member: u64, term: u64, revision: i64) -> Result<StatusResponse, Status> {
        let header = ResponseHeader {
            cluster_id: 77,
            member_id: member,
            revision,
            raft_term: term,
        };
        Ok(StatusResponse {
            header: Some(header),
            leader: member,
            errors: vec![format!("memberID:{member}  alarm:NOSPACE")],
            ..Default::default()
        })
    }

    fn named(answer: &Result<StatusResponse, Status>, member: u64) -> String {
        let mut names = Names::default();
        names.add_id(member, "<m1>");
        names.replace_in(&describe(answer, member))
    }

    #[test]
    fn answers_of_different_clusters_have_the_same_text() {
        let etcd = named(&status(1_234_567_890_123, 2, 5), 1_234_567_890_123);
        let raftery = named(&status(9_876_543_210_987, 9, 5), 9_876_543_210_987);
        assert_eq!(difference(&etcd, &raftery), None);
        assert!(etcd.contains("memberID:<m1> alarm:NOSPACE"), "{etcd}");
        assert!(etcd.contains("member_id: the asked member,"), "{etcd}");
    }

    #[test]
    fn a_difference_consists_of_the_lines_that_differ() {
        let etcd = describe(&status(1, 0, 5), 1);
        let raftery = describe(&status(1, 3, 6), 1);
        let difference = difference(&etcd, &raftery).expect("revision and term differ");
        let lines: Vec<&str> = difference.lines().map(str::trim).collect();
        assert_eq!(
            lines,
            [
                "etcd:",
                "revision: 5,",
                "raft_term: 0,",
                "Raftery:",
                "revision: 6,",
                "raft_term: any,"
            ]
        );
    }

    #[test]
    fn a_missing_element_is_a_difference() {
        let alarms = |count| Ok::<_, Status>(vec![AlarmMember::default(); count]);
        let (one, two) = (describe(&alarms(1), 1), describe(&alarms(2), 1));
        assert!(difference(&one, &two).is_some());
        let error = describe::<()>(&Err(Status::not_found("etcdserver: member not found")), 1);
        assert_eq!(error, "NotFound: etcdserver: member not found");
    }

    #[test]
    fn ids_are_named_in_both_notations() {
        let mut names = Names::default();
        names.add_id(0x0123_4567_89ab_cdef, "<lease>");
        let text = "81985529216486895 0123456789abcdef 123456789abcdef";
        assert_eq!(names.replace_in(text), "<lease> <lease> <lease>");
    }
}
