//! Counts the operations of writes, as etcd's metrics do.

/// Numbers of executed operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OperationCounts {
    /// Ranges within writes.
    pub ranges: u64,
    /// Puts, also within transactions.
    pub puts: u64,
    /// Deletes of a key or a range, also within transactions.
    pub deletes: u64,
    /// Writes with more than one operation.
    pub txns: u64,
}

impl OperationCounts {
    pub(crate) fn add_write(&mut self, write: Self) {
        self.ranges += write.ranges;
        self.puts += write.puts;
        self.deletes += write.deletes;
        self.txns += u64::from(write.ranges + write.puts + write.deletes > 1);
    }
}
