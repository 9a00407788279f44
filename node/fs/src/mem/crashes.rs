//! Enumerates the ways in which a crash can keep a part of the unsynced data.

use super::{CrashOutcome, MemFs, Piece};

/// Decides what a simulated crash does to an unsynced piece, given the piece's number, the number
/// of the piece chosen for this crash, and the piece.
type CrashPattern = fn(usize, usize, Piece) -> CrashOutcome;

const CRASH_PATTERNS: [(&str, CrashPattern); 7] = [
    ("only this is lost", |at, chosen, _| lose_if(at == chosen)),
    ("only this is kept", |at, chosen, _| lose_if(at != chosen)),
    ("lost from here on", |at, chosen, _| lose_if(at >= chosen)),
    ("kept from here on", |at, chosen, _| lose_if(at < chosen)),
    ("first bit flipped", |at, chosen, _| {
        flip_bit_if(at == chosen, 0)
    }),
    ("last bit flipped", |at, chosen, piece| {
        flip_bit_if(at == chosen, piece.len * 8 - 1)
    }),
    ("a bit flipped in the middle", |at, chosen, piece| {
        flip_bit_if(at == chosen, piece.len * 4 + 3)
    }),
];

fn lose_if(is_lost: bool) -> CrashOutcome {
    if is_lost {
        CrashOutcome::Lost
    } else {
        CrashOutcome::Kept
    }
}

fn flip_bit_if(is_chosen: bool, bit: usize) -> CrashOutcome {
    if is_chosen {
        CrashOutcome::Flipped(bit)
    } else {
        CrashOutcome::Kept
    }
}

impl MemFs {
    /// Returns copies of this file system, each after a different crash, with a description of the
    /// crash. Each crash loses, keeps or corrupts one unsynced piece, or all pieces from one on.
    /// About `pieces_max` of the pieces are chosen in turn. If nothing is unsynced, the crash still
    /// invalidates all open files.
    pub fn crashes(&self, pieces_max: usize) -> impl Iterator<Item = (String, Self)> {
        let pieces = self.count_unsynced_pieces();
        let chosen = (0..pieces.max(1)).step_by(1 + pieces / pieces_max);
        CRASH_PATTERNS
            .into_iter()
            .flat_map(move |pattern| chosen.clone().map(move |chosen| (pattern, chosen)))
            .map(move |((name, pattern), chosen)| {
                let fs = self.fork();
                let mut at = 0;
                fs.crash(|piece| {
                    at += 1;
                    pattern(at - 1, chosen, piece)
                });
                (format!("{name}: piece {chosen} of {pieces}"), fs)
            })
    }

    /// Returns the number of pieces that are unsynced.
    fn count_unsynced_pieces(&self) -> usize {
        let mut pieces = 0;
        self.fork().crash(|_| {
            pieces += 1;
            CrashOutcome::Lost
        });
        pieces
    }
}
