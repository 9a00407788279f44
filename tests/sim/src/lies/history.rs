//! The tree of all histories that members have committed. It compares whole entries, and knows nothing of marks.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use fastrand::Rng;
use raftery_raft::{Entry, LogId, LogIndex, Membership, Payload};
use raftery_state::command::{self, Command};
use raftery_store::{
    Compare, CompareResult, CompareTarget, KeyRange, PutOp, TxnOp, TxnRequestOp, WriteOp,
};

use crate::clients::{Value, WriteId};
use crate::key::Key;

/// A sequence of committed entries. The default is the empty one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct History(usize);

#[derive(Debug)]
struct Node {
    parent: History,
    children: Vec<History>,
    entry: Entry,
    registers: [Value; Key::COUNT],
    membership: Rc<Membership>,
    is_acknowledged: bool,
}

/// How an entry continues a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Continuation {
    /// Another member has committed it there before.
    Known,
    New,
    /// Another entry was committed there before.
    Fork,
    /// It is a write that was committed on top of another history before. No leader has ever had this log.
    Mixture,
}

#[derive(Debug)]
pub(super) struct Histories {
    nodes: Vec<Node>,
    writes: BTreeSet<WriteId>,
}

impl Default for Histories {
    fn default() -> Self {
        let root = Node {
            parent: History::default(),
            children: Vec::new(),
            entry: Entry {
                id: LogId::default(),
                payload: Payload::Blank,
            },
            registers: [None; Key::COUNT],
            membership: Rc::default(),
            is_acknowledged: false,
        };
        Self {
            nodes: vec![root],
            writes: BTreeSet::new(),
        }
    }
}

impl Histories {
    /// Returns the history that consists of `parent` and `entry`.
    pub(super) fn extend(&mut self, parent: History, entry: &Entry) -> (History, Continuation) {
        let children = &self.nodes[parent.0].children;
        if let Some(known) = children.iter().find(|it| self.nodes[it.0].entry == *entry) {
            return (*known, Continuation::Known);
        }
        let mut continuation = match children.len() {
            0 => Continuation::New,
            _ => Continuation::Fork,
        };
        let mut registers = self.nodes[parent.0].registers;
        if let Some((key, write)) = put_in(entry, &registers) {
            registers[key.place()] = Some(write);
            if !self.writes.insert(write) {
                continuation = Continuation::Mixture;
            }
        }
        let mut membership = Rc::clone(&self.nodes[parent.0].membership);
        if let Payload::ConfChange(change) = &entry.payload {
            Rc::make_mut(&mut membership).apply_conf_change(entry.id.index, change);
        }
        let history = History(self.nodes.len());
        self.nodes[parent.0].children.push(history);
        self.nodes.push(Node {
            parent,
            children: Vec::new(),
            entry: entry.clone(),
            registers,
            membership,
            is_acknowledged: false,
        });
        (history, continuation)
    }

    /// A forced recovery skips the survivor's own removal, so the later writes in its log continue another history.
    pub(super) fn begin_lineage(&mut self) {
        self.writes.clear();
    }

    pub(super) fn end(&self, history: History) -> LogId {
        self.nodes[history.0].entry.id
    }

    pub(super) fn value(&self, history: History, key: Key) -> Value {
        self.nodes[history.0].registers[key.place()]
    }

    pub(super) fn membership(&self, history: History) -> &Membership {
        &self.nodes[history.0].membership
    }

    /// Called when a client has the response to the last entry of `history`.
    pub(super) fn acknowledge(&mut self, history: History) {
        self.nodes[history.0].is_acknowledged = true;
    }

    /// Returns `history` up to its last acknowledged write.
    pub(super) fn last_acknowledged(&self, mut history: History) -> History {
        while history != History::default() && !self.nodes[history.0].is_acknowledged {
            history = self.nodes[history.0].parent;
        }
        history
    }

    /// Returns the longest history with which both begin.
    pub(super) fn common(&self, mut one: History, mut other: History) -> History {
        while one != other {
            // A node comes after its parent.
            let later = if one.0 > other.0 {
                &mut one
            } else {
                &mut other
            };
            *later = self.nodes[later.0].parent;
        }
        one
    }

    /// Returns `history` without the entries after `index`.
    pub(super) fn up_to(&self, mut history: History, index: LogIndex) -> History {
        while self.end(history).index > index {
            history = self.nodes[history.0].parent;
        }
        history
    }

    /// Returns true if `history` begins with `part`.
    pub(super) fn contains(&self, history: History, part: History) -> bool {
        self.up_to(history, self.end(part).index) == part
    }

    /// Returns true if neither history is the beginning of the other.
    pub(super) fn differ(&self, one: History, other: History) -> bool {
        !self.contains(one, other) && !self.contains(other, one)
    }

    pub(super) fn longer(&self, one: History, other: History) -> History {
        std::cmp::max_by_key(one, other, |it| self.end(*it).index)
    }
}

/// The part of a value that compression leaves as it is, so that it can be found in a file.
pub(super) const LITERAL_BYTES: Range<usize> = 8..20;

/// Returns the value that a write puts.
pub(super) fn value_of(write: WriteId) -> Bytes {
    let mut value = write.value().to_vec();
    value.resize(value.len().max(2 * LITERAL_BYTES.end), b'v');
    Rng::with_seed(write.0).fill(&mut value[LITERAL_BYTES]);
    value.into()
}

/// Returns a write that puts only if the key exists. It needs the key's value to find that out.
pub(super) fn put_if_present(put: PutOp) -> WriteOp {
    WriteOp::Txn(TxnOp {
        compare: vec![Compare {
            range: KeyRange::Key(put.key.clone()),
            result: CompareResult::NotEqual,
            target: CompareTarget::Value(Bytes::new()),
        }],
        success: vec![TxnRequestOp::Put(put)],
        failure: Vec::new(),
    })
}

fn put_in(entry: &Entry, registers: &[Value]) -> Option<(Key, WriteId)> {
    let Payload::Data(data) = &entry.payload else {
        return None;
    };
    match command::decode(data).ok()? {
        Command::Write {
            op: WriteOp::Put(put),
            ..
        } => Some((Key::of(&put.key)?, WriteId::of(&put.value))),
        Command::Write {
            op: WriteOp::Txn(txn),
            ..
        } => {
            let [TxnRequestOp::Put(put)] = &txn.success[..] else {
                return None;
            };
            let key = Key::of(&put.key)?;
            registers[key.place()].map(|_| (key, WriteId::of(&put.value)))
        }
        _ => None,
    }
}
