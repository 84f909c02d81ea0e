//! File operations for which a missing file is not an error.

use std::io;

/// Extension of [`io::Result`].
pub trait MissingOk<T> {
    /// Turns [`io::ErrorKind::NotFound`] into `None`.
    ///
    /// # Errors
    ///
    /// Any other error.
    fn missing_ok(self) -> io::Result<Option<T>>;
}

impl<T> MissingOk<T> for io::Result<T> {
    fn missing_ok(self) -> io::Result<Option<T>> {
        match self {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }
}
