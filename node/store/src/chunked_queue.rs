//! A queue that grows and shrinks in chunks.
//!
//! A [`VecDeque`] copies all its elements when it is full. With tens of millions of elements this
//! takes a second, while the store is locked. Afterwards, up to half of its memory is unused.

use std::collections::VecDeque;
use std::ops::Range;

use crate::size_class::allocated_bytes;

/// Number of elements in a full chunk. It isn't 1024, because allocators add some bytes and then
/// round up: for a power of two they would waste a quarter of the memory.
const CHUNK_LEN: usize = 1000;

/// A queue that never copies its elements, and frees memory as it becomes shorter.
///
/// Invariants:
/// - no chunk is empty
/// - every chunk has `CHUNK_LEN` elements, except that the first and the last may have fewer
#[derive(Debug)]
pub(crate) struct ChunkedQueue<T> {
    chunks: VecDeque<VecDeque<T>>,
}

impl<T> ChunkedQueue<T> {
    pub(crate) fn new() -> Self {
        Self {
            chunks: VecDeque::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self.chunks.back() {
            Some(last) => self.len_before_chunk(self.chunks.len() - 1) + last.len(),
            None => 0,
        }
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.chunks.len() as u64 * allocated_bytes(CHUNK_LEN * size_of::<T>())
            + allocated_bytes(self.chunks.capacity() * size_of::<VecDeque<T>>())
    }

    /// Returns [`ChunkedQueue::memory_bytes`] after so many pushes. Spare room in the list of chunks doesn't count.
    pub(crate) fn bytes_for(len: usize) -> u64 {
        let chunk = allocated_bytes(CHUNK_LEN * size_of::<T>()) + size_of::<VecDeque<T>>() as u64;
        len.div_ceil(CHUNK_LEN) as u64 * chunk
    }

    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        let (chunk, at) = self.locate(at);
        self.chunks.get(chunk)?.get(at)
    }

    pub(crate) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        let (chunk, at) = self.locate(at);
        self.chunks.get_mut(chunk)?.get_mut(at)
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.chunks.back()?.back()
    }

    pub(crate) fn back_mut(&mut self) -> Option<&mut T> {
        self.chunks.back_mut()?.back_mut()
    }

    pub(crate) fn push_back(&mut self, element: T) {
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK_LEN => last.push_back(element),
            _ => {
                let mut chunk = VecDeque::with_capacity(CHUNK_LEN);
                chunk.push_back(element);
                self.chunks.push_back(chunk);
            }
        }
    }

    pub(crate) fn pop_back(&mut self) -> Option<T> {
        let last = self.chunks.back_mut()?;
        let element = last.pop_back();
        if last.is_empty() {
            self.chunks.pop_back();
        }
        element
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let first = self.chunks.front_mut()?;
        let element = first.pop_front();
        if first.is_empty() {
            self.chunks.pop_front();
            if self.chunks.len() < self.chunks.capacity() / 4 {
                self.chunks.shrink_to_fit();
            }
        }
        element
    }

    /// Returns the elements at these positions.
    pub(crate) fn range(&self, range: Range<usize>) -> impl Iterator<Item = &T> {
        let (chunk, at) = self.locate(range.start);
        let chunks = self.chunks.iter().skip(chunk);
        chunks.flatten().skip(at).take(range.len())
    }

    /// Returns how many elements at the front satisfy `is_before`. The queue must be partitioned:
    /// once an element doesn't satisfy it, no later one does.
    pub(crate) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let ends_before = |chunk: &VecDeque<T>| chunk.back().is_some_and(&is_before);
        let chunk = self.chunks.partition_point(ends_before);
        match self.chunks.get(chunk) {
            Some(elements) => self.len_before_chunk(chunk) + elements.partition_point(is_before),
            None => self.len(),
        }
    }

    /// Returns the chunk that contains element `at`, and the element's position in it.
    fn locate(&self, at: usize) -> (usize, usize) {
        match at.checked_sub(self.first_len()) {
            Some(behind) => (1 + behind / CHUNK_LEN, behind % CHUNK_LEN),
            None => (0, at),
        }
    }

    /// Returns the number of elements before a chunk.
    fn len_before_chunk(&self, chunk: usize) -> usize {
        match chunk.checked_sub(1) {
            Some(full) => self.first_len() + full * CHUNK_LEN,
            None => 0,
        }
    }

    fn first_len(&self) -> usize {
        self.chunks.front().map_or(0, VecDeque::len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(elements: Range<usize>) -> ChunkedQueue<usize> {
        let mut queue = ChunkedQueue::new();
        for element in elements {
            queue.push_back(element);
        }
        queue
    }

    fn check(queue: &ChunkedQueue<usize>, expected: &VecDeque<usize>) {
        assert_eq!(queue.len(), expected.len());
        assert_eq!(queue.back(), expected.back());
        assert!(queue.range(0..queue.len()).eq(expected));
        let places = [0, 1, CHUNK_LEN - 1, CHUNK_LEN, queue.len() / 2, queue.len()];
        for at in places {
            assert_eq!(queue.get(at), expected.get(at), "{at}");
            let bound = expected.get(at).copied().unwrap_or(usize::MAX);
            let before = expected.partition_point(|element| *element < bound);
            assert_eq!(queue.partition_point(|element| *element < bound), before);
            let end = queue.len().min(at + CHUNK_LEN + 1);
            let range = at.min(end)..end;
            assert!(queue.range(range.clone()).eq(expected.range(range)), "{at}");
        }
        let lens: Vec<usize> = queue.chunks.iter().map(VecDeque::len).collect();
        assert!(lens.iter().all(|len| (1..=CHUNK_LEN).contains(len)));
        let inner = lens.get(1..lens.len().saturating_sub(1));
        assert!(inner.is_none_or(|inner| inner.iter().all(|len| *len == CHUNK_LEN)));
    }

    #[test]
    fn it_holds_what_a_plain_queue_holds() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut queue, mut expected) = (queue(0..0), VecDeque::new());
        check(&queue, &expected);
        for next in 0..400 {
            let times = random.usize(0..2 * CHUNK_LEN);
            for time in 0..times {
                match next % 4 {
                    0 | 1 => {
                        // Increasing numbers, so that `partition_point` can be tested.
                        queue.push_back(2 * next * CHUNK_LEN + time);
                        expected.push_back(2 * next * CHUNK_LEN + time);
                    }
                    2 => assert_eq!(queue.pop_front(), expected.pop_front()),
                    _ => assert_eq!(queue.pop_back(), expected.pop_back()),
                }
            }
            check(&queue, &expected);
        }
    }

    #[test]
    fn a_chunk_is_never_reallocated_and_goes_when_it_is_empty() {
        let mut queue = queue(0..10 * CHUNK_LEN);
        assert_eq!(queue.chunks.len(), 10);
        let room = queue.chunks.iter().map(VecDeque::capacity);
        assert_eq!(room.sum::<usize>(), 10 * CHUNK_LEN);
        for _ in 0..CHUNK_LEN {
            queue.pop_front();
            queue.pop_back();
        }
        assert_eq!(queue.chunks.len(), 8);
    }
}
