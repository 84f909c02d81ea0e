//! The platforms whose images this host can run.

use crate::RegistryError;
use crate::transport::printable;
use serde_json::Value;

/// The platforms of a host as `ARCHITECTURE[/VARIANT]`, in order of preference.
pub(crate) struct Platforms(Vec<&'static str>);

impl Platforms {
    pub(crate) fn of_host() -> Self {
        Self::new(std::env::consts::ARCH, amd64_level())
    }

    /// The baseline comes first, as in Docker, so that all hosts of an architecture run the same image.
    fn new(architecture: &'static str, amd64_level: usize) -> Self {
        const ARM: [&str; 3] = ["arm/v7", "arm/v6", "arm/v5"];
        const AMD64: [&str; 4] = ["amd64", "amd64/v2", "amd64/v3", "amd64/v4"];
        Self(match architecture {
            "x86_64" => [&AMD64[..amd64_level], &["386"]].concat(),
            "aarch64" => [&["arm64", "arm/v8"], &ARM[..]].concat(),
            "arm" => ARM.to_vec(),
            "x86" => vec!["386"],
            "powerpc64" => vec!["ppc64le"],
            "loongarch64" => vec!["loong64"],
            other => vec![other],
        })
    }

    fn rank(&self, platform: &Value) -> Option<usize> {
        let name = name_of(platform);
        let name = name.strip_prefix("linux/")?;
        self.0.iter().position(|it| *it == name)
    }

    /// Chooses an entry of an image index. One without a platform is the last resort.
    pub(crate) fn choose<'a>(&self, entries: &'a [Value]) -> Result<&'a Value, RegistryError> {
        let rank = |entry: &Value| match &entry["platform"] {
            Value::Null if entry["artifactType"].is_null() => Some(usize::MAX),
            platform => self.rank(platform),
        };
        let ranked = entries.iter().filter_map(|it| Some((rank(it)?, it)));
        let best = ranked.min_by_key(|(rank, _)| *rank).map(|(_, entry)| entry);
        best.ok_or_else(|| self.mismatch(entries.iter().map(|it| &it["platform"])))
    }

    /// Checks the platform in an image configuration.
    pub(crate) fn check(&self, config: &Value) -> Result<(), RegistryError> {
        let is_unspecified = config["architecture"].as_str().is_none_or(str::is_empty);
        if is_unspecified || self.rank(config).is_some() {
            return Ok(());
        }
        Err(self.mismatch(std::iter::once(config)))
    }

    fn mismatch<'a>(&self, platforms: impl Iterator<Item = &'a Value>) -> RegistryError {
        // Attestations have the platform unknown/unknown.
        let names = platforms.map(name_of).filter(|it| !it.contains("unknown"));
        let available = printable(&names.collect::<Vec<_>>().join(", "));
        RegistryError::Platform {
            available: if available.is_empty() {
                "no platform".to_owned()
            } else {
                available
            },
            host: format!("linux/{}", self.0[0]),
        }
    }
}

/// Returns `OS/ARCHITECTURE[/VARIANT]`, with aliases and default variants normalized.
fn name_of(platform: &Value) -> String {
    let field = |name: &str| platform[name].as_str().filter(|it| !it.is_empty());
    let os = field("os").unwrap_or("linux");
    let variant = field("variant").unwrap_or_default().trim_start_matches('v');
    match (field("architecture").unwrap_or("unknown"), variant) {
        ("amd64" | "x86_64", "" | "1") => format!("{os}/amd64"),
        ("arm64" | "aarch64", "" | "8" | "8.0") => format!("{os}/arm64"),
        ("arm", "") => format!("{os}/arm/v7"),
        (architecture, "") => format!("{os}/{architecture}"),
        (architecture, variant) => format!("{os}/{architecture}/v{variant}"),
    }
}

/// Returns the CPU's microarchitecture level, as defined by the x86-64 ABI.
#[cfg(target_arch = "x86_64")]
fn amd64_level() -> usize {
    macro_rules! has {
        ($($feature:tt),+) => { $(is_x86_feature_detected!($feature))&&+ };
    }
    let levels = [
        has!("cmpxchg16b", "popcnt", "sse3", "sse4.1", "sse4.2", "ssse3"),
        has!(
            "avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "lzcnt", "movbe"
        ),
        has!("avx512f", "avx512bw", "avx512cd", "avx512dq", "avx512vl"),
    ];
    1 + levels.iter().take_while(|it| **it).count()
}

#[cfg(not(target_arch = "x86_64"))]
fn amd64_level() -> usize {
    1
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn choose(host: &Platforms, names: &[&str]) -> Result<String, String> {
        let entry = |name: &&str| {
            let mut parts = name.split('/');
            let [os, architecture, variant] = [(); 3].map(|()| parts.next());
            json!({"digest": name, "platform": {"os": os, "architecture": architecture, "variant": variant}})
        };
        let entries: Vec<_> = names.iter().map(entry).collect();
        let chosen = host.choose(&entries).map_err(|error| error.to_string())?;
        Ok(chosen["digest"].as_str().unwrap().to_owned())
    }

    #[test]
    fn only_cpu_supported_variants_are_chosen() {
        for (architecture, names, expected) in [
            ("x86_64", ["linux/amd64/v3", "linux/amd64"], 1),
            ("x86_64", ["linux/amd64/v4", "linux/amd64/v2"], 1),
            ("x86_64", ["windows/amd64", "linux/amd64/v1"], 1),
            ("x86_64", ["linux/386", "linux/amd64"], 1),
            ("aarch64", ["linux/arm/v7", "linux/arm64/v8"], 1),
            ("aarch64", ["linux/arm64", "linux/arm64/v9"], 0),
            ("arm", ["linux/arm/v5", "linux/arm/v7"], 1),
        ] {
            let chosen = choose(&Platforms::new(architecture, 3), &names);
            assert_eq!(chosen.unwrap(), names[expected]);
        }
        let names = ["linux/amd64/v4", "unknown/unknown", "linux/arm64/v8"];
        assert_eq!(
            choose(&Platforms::new("x86_64", 3), &names).unwrap_err(),
            "the image is built for linux/amd64/v4, linux/arm64, but this host's platform is linux/amd64"
        );
    }
}
