//! Channels from the tasks of a member to its driver. Each task sends its own type of events and doesn't
//! depend on the driver's other inputs.

use std::sync::Arc;

use tokio::sync::mpsc::UnboundedSender;

/// Sends events of one type to the driver.
#[derive(derive_more::Debug)]
#[debug("EventSender")]
pub struct EventSender<E>(Arc<dyn Queue<E> + Send + Sync>);

/// The driver has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DriverEnded;

trait Queue<E> {
    fn send(&self, event: E) -> Result<(), DriverEnded>;
    fn is_closed(&self) -> bool;
}

impl<E, I: From<E>> Queue<E> for UnboundedSender<I> {
    fn send(&self, event: E) -> Result<(), DriverEnded> {
        Self::send(self, event.into()).map_err(|_| DriverEnded)
    }

    fn is_closed(&self) -> bool {
        self.is_closed()
    }
}

impl<E> EventSender<E> {
    /// Creates a sender for a queue whose inputs can be made from these events.
    #[must_use]
    pub fn new<I: From<E> + Send + 'static>(inputs: &UnboundedSender<I>) -> Self {
        Self(Arc::new(inputs.clone()))
    }

    /// Sends an event without waiting.
    ///
    /// # Errors
    /// If the driver has ended. The caller can usually ignore that.
    pub fn send(&self, event: E) -> Result<(), DriverEnded> {
        self.0.send(event)
    }

    /// Returns true once the driver has ended.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl<E> Clone for EventSender<E> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}
