//! Image manifests and their descriptors.

use crate::RegistryError;
use crate::reference::is_digest;
use crate::transport::printable;
use aurora_base::sha256::Sha256;
use serde_json::Value;

/// A layer or the configuration of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blob {
    /// The digest of its content. Safe to use as a file name.
    pub digest: String,
    /// Compressed size in bytes.
    pub bytes: u64,
}

/// The parts of an image for one platform.
#[derive(Debug)]
pub struct Manifest {
    pub digest: String,
    /// The image configuration.
    pub config: Blob,
    /// Layers from bottom to top.
    pub layers: Vec<Blob>,
}

impl Manifest {
    pub(crate) fn parse(digest: String, json: &Value) -> Result<Self, RegistryError> {
        if json["schemaVersion"] == 1 {
            let message =
                "the image has the obsolete manifest schema 1; push it again with a current tool";
            return Err(RegistryError::Invalid(message.to_owned()));
        }
        let config = Blob::parse(&json["config"])?;
        check_type(&json["config"], |it| {
            it.ends_with("image.config.v1+json")
                || it.ends_with("container.image.v1+json")
                || it == "application/octet-stream"
        })?;
        let layer = |descriptor| {
            check_type(descriptor, |it| {
                it.contains("tar") && !it.ends_with("+encrypted")
            })?;
            Blob::parse(descriptor)
        };
        let layers = json["layers"].as_array().into_iter().flatten();
        Ok(Self {
            digest,
            config,
            layers: layers.map(layer).collect::<Result<_, _>>()?,
        })
    }
}

fn check_type(descriptor: &Value, is_supported: fn(&str) -> bool) -> Result<(), RegistryError> {
    match descriptor["mediaType"].as_str() {
        Some(kind) if !is_supported(kind) => Err(RegistryError::Invalid(format!(
            "it is not a runnable container image: unsupported media type {}",
            printable(kind)
        ))),
        _ => Ok(()),
    }
}

impl Blob {
    pub(crate) fn parse(descriptor: &Value) -> Result<Self, RegistryError> {
        let digest = descriptor["digest"].as_str().unwrap_or_default();
        match descriptor["size"].as_u64() {
            Some(bytes) if is_digest(digest) => Ok(Self {
                digest: digest.to_owned(),
                bytes,
            }),
            _ => Err(RegistryError::Invalid(format!(
                "the manifest is invalid: expected a size and a SHA-256 digest in {}",
                printable(&descriptor.to_string())
            ))),
        }
    }
}

pub(crate) fn digest_of(hash: &Sha256) -> String {
    format!("sha256:{}", hash.hex())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_runnable_images_with_valid_digests_are_accepted() {
        let digest = format!("sha256:{}", "0".repeat(64));
        let parse = |layer: &str, kind: &str| {
            let config = json!({"digest": digest, "size": 1, "mediaType": kind});
            let json = json!({"config": config, "layers": [{"digest": layer, "size": 3}]});
            Manifest::parse(String::new(), &json).map_err(|error| error.to_string())
        };
        let image = "application/vnd.oci.image.config.v1+json";
        assert_eq!(parse(&digest, image).unwrap().layers[0].bytes, 3);
        for bad in ["sha256:../../etc", "md5:00", ""] {
            assert!(parse(bad, image).is_err(), "{bad}");
        }
        let chart = "application/vnd.cncf.helm.config.v1+json";
        assert!(parse(&digest, chart).unwrap_err().contains(chart));
    }
}
