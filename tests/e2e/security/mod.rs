//! Authentication, authorization and limits on requests.

pub(crate) mod access;
pub(crate) mod https;
pub(crate) mod isolation;
pub(crate) mod kerberos;
pub(crate) mod limits;
pub(crate) mod read_policy;
pub(crate) mod remote;
pub(crate) mod request_memory;
pub(crate) mod security_file;
