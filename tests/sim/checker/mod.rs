//! The rules that must hold, whatever happens. Nothing here uses the code under test but for its
//! values and the decoder of what is on disk.

pub mod history;
pub mod ledger;

pub use history::ReplicaHistory;
pub use ledger::Ledger;
