//! The edge: the per-host job that serves the domains of all other jobs over HTTPS.

use super::JobKey;

/// The packages create this user. With Caddy's own user, a second Caddy could share the ports unnoticed.
pub const ROLE: &str = "aurora-edge";
pub const ENVIRONMENT: &str = "prod";
pub const NAME: &str = "https";

pub const HTTP_PORT: u16 = 80;
pub const HTTPS_PORT: u16 = 443;

/// The directories that the agent mounts into its task: one that it keeps up to date, and one for certificates.
pub const CONFIG_DIRECTORY: &str = "/.aurora/edge";
pub const STORAGE_DIRECTORY: &str = "/.aurora/certificates";

/// The limits of RFC 1035.
const DOMAIN_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

pub fn job() -> Option<JobKey> {
    JobKey::new(ROLE, ENVIRONMENT, NAME).ok()
}

pub fn is_edge(job: &JobKey) -> bool {
    job.role() == ROLE && job.environment() == ENVIRONMENT && job.name() == NAME
}

/// Whether this is a host name in lower case with at least two labels. It is then safe as a file name.
pub fn is_domain(name: &str) -> bool {
    let Some((_, top)) = name.rsplit_once('.') else {
        return false;
    };
    let is_address = top.bytes().all(|it| it.is_ascii_digit());
    name.len() <= DOMAIN_BYTES_MAX && !is_address && name.split('.').all(is_label)
}

fn is_label(label: &str) -> bool {
    let is_allowed = |it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && label.bytes().all(is_allowed)
        && label.trim_matches('-') == label
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_names_are_domains() {
        for name in ["a.test", "1.shop-2.example.com", "xn--mller-kva.xn--p1ai"] {
            assert!(is_domain(name), "{name}");
        }
        let long = ["a".repeat(64) + ".test", "a.".repeat(125) + "test"];
        let invalid = " shop .. a..test a.test. A.test *.a.test ../a.test a.test:1 10.0.0.1 -a.test a_b.test ü.test";
        for name in invalid.split(' ').chain(long.iter().map(String::as_str)) {
            assert!(!is_domain(name), "{name}");
        }
    }
}
