//! How much memory the node's allocator, mimalloc, uses for an allocation.

/// Larger allocations have pages of their own, of which only the used ones take memory.
const CLASS_BYTES_MAX: usize = 512 << 10;
const PAGE_BYTES: usize = 4 << 10;

/// Rounds up to a size class. There are four for each power of two, at least 16 bytes apart.
pub(crate) fn allocated_bytes(bytes: usize) -> u64 {
    let step = match bytes {
        0..=128 => 16,
        129..=CLASS_BYTES_MAX => 1 << (bytes.ilog2() - 2),
        _ => PAGE_BYTES,
    };
    ((bytes + step - 1) & !(step - 1)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_round_up_to_their_class() {
        let sizes = [0, 17, 48, 72, 129, 256, 257, 24_000, 65_536, 600_000];
        let classes = [0, 32, 48, 80, 160, 256, 320, 24_576, 65_536, 602_112];
        assert_eq!(sizes.map(allocated_bytes), classes);
    }
}
