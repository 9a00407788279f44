//! A compact list of numbers, for work that has to remember something about each of a million keys.

/// Rows of three numbers. Each is stored as its difference from the previous row, which mostly takes one byte.
pub(crate) struct DeltaList {
    encoded: Box<[u8]>,
}

impl DeltaList {
    pub(crate) fn new(rows: &[[i64; 3]]) -> Self {
        let (mut encoded, mut previous) = (Vec::new(), [0; 3]);
        for row in rows {
            let deltas = [0, 1, 2].map(|at| row[at].wrapping_sub(previous[at]));
            postcard::to_extend(&deltas, &mut encoded).expect("numbers always encode");
            previous = *row;
        }
        // A copy has the exact size. The allocator would not shrink the vector's own memory.
        let encoded = Box::from(&encoded[..]);
        Self { encoded }
    }

    pub(crate) fn rows(&self) -> Vec<[i64; 3]> {
        let (mut rows, mut row, mut rest) = (Vec::new(), [0_i64; 3], &*self.encoded);
        while !rest.is_empty() {
            let deltas: [i64; 3];
            (deltas, rest) = postcard::take_from_bytes(rest).expect("`new` has encoded it");
            row = [0, 1, 2].map(|at| row[at].wrapping_add(deltas[at]));
            rows.push(row);
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_differences_survive() {
        let rows = [[i64::MIN, 0, -1], [i64::MAX, 1, -1], [0, 2, i64::MAX]];
        assert_eq!(DeltaList::new(&rows).rows(), rows);
    }
}
