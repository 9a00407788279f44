//! The parts of a [`Handle`] besides requests. Each one can also use the handle itself.

use std::ops::Deref;

use super::Handle;

macro_rules! parts {
    ($($(#[$doc:meta])* $method:ident: $name:ident,)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub struct $name<'a>(pub(super) &'a Handle);

        impl Deref for $name<'_> {
            type Target = Handle;

            fn deref(&self) -> &Handle {
                self.0
            }
        }

        impl Handle {
            $(#[$doc])*
            #[must_use]
            pub fn $method(&self) -> $name<'_> {
                $name(self)
            }
        }
    )*};
}

parts! {
    /// What the status, the metrics and the console show.
    view: StatusView,
    /// Changes of the members and of the leader, and forced recoveries.
    membership: MemberChanges,
    /// Imports, and migrations from a running cluster.
    imports: Imports,
}
