//! Downloads an image into the store.

use super::eviction::Reservation;
use super::{ImageStore, NAMES, SIZES, StoredImage, delete, without_repeats};
use crate::containers::zstd::ZstdReader;
use crate::containers::{credentials, layer};
use aurora_base::{durable, format};
use aurora_executor::image::ImageConfig;
use aurora_registry::{
    Blob, CredentialError, CredentialSource, Reference, Registry, RegistryError,
};
use flate2::bufread::MultiGzDecoder;
use nix::unistd::syncfs;
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Number of digest digits in a layer's name; enough to make collisions infeasible.
const DIGEST_DIGITS: usize = 32;
/// Distinguishes layers from those of releases before 0.5.0, which lack extended attributes and FIFOs.
const FORMAT_SUFFIX: &str = ".2";
/// Placeholder layer for an image that has none.
const EMPTY_LAYER: &str = "empty";
/// Maximum number of layers, as in Docker.
const LAYERS_MAX: usize = 127;
const BUFFER_BYTES: usize = 64 << 10;

/// Why a pull failed.
#[derive(Debug)]
pub(super) enum PullError {
    /// The store cannot be written.
    Disk(io::Error),
    /// A layer with this digest cannot be unpacked.
    Layer(String, io::Error),
    Registry(RegistryError),
    TooLarge,
    TooManyLayers(usize),
}

impl From<RegistryError> for PullError {
    fn from(error: RegistryError) -> Self {
        Self::Registry(error)
    }
}

impl From<io::Error> for PullError {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

impl PullError {
    /// The cause and its remedy.
    pub(super) fn explain(&self, store: &ImageStore) -> String {
        let directory = store.directory.display();
        match self {
            Self::Disk(error) if is_disk_full(error) => format!(
                "the disk of {directory} is full, even without the unused images; free some space or \
                 change the agent's -image_store_dir"
            ),
            Self::Disk(error) => format!("{directory}: {error}"),
            Self::Layer(digest, error) => format!("cannot unpack layer {digest}: {error}"),
            Self::Registry(error) => store.policy.get().containers.registries.explain(error),
            Self::TooLarge => format!(
                "the image is larger than the agent's -image_store_size of {}; run \
                 'sudo aurora setting set image_store_size SIZE'",
                format::bytes(store.bytes_max())
            ),
            Self::TooManyLayers(count) => {
                format!("the image has {count} layers, and the limit is {LAYERS_MAX}")
            }
        }
    }
}

/// One pull for the task in `directory`.
pub(super) struct Pull<'a> {
    store: &'a ImageStore,
    directory: &'a Path,
    progress: RefCell<&'a mut dyn FnMut(u64, u64) -> bool>,
    /// Compressed bytes so far, and in total.
    downloaded: Cell<u64>,
    total: Cell<u64>,
}

fn layer_name(blob: &Blob) -> String {
    let digits = blob.digest.trim_start_matches("sha256:");
    format!("{digits:.DIGEST_DIGITS$}{FORMAT_SUFFIX}")
}

impl<'a> Pull<'a> {
    pub(super) fn new(
        store: &'a ImageStore,
        directory: &'a Path,
        progress: &'a mut dyn FnMut(u64, u64) -> bool,
    ) -> Self {
        Self {
            store,
            directory,
            progress: RefCell::new(progress),
            downloaded: Cell::new(0),
            total: Cell::new(0),
        }
    }

    /// Reports the progress, which is also how a cancellation arrives.
    fn is_cancelled(&self) -> bool {
        !(self.progress.borrow_mut())(self.downloaded.get(), self.total.get())
    }

    /// Pulls `image`, and records it under `key`.
    pub(super) fn run(
        &self,
        image: &Reference,
        source: &CredentialSource,
        key: &str,
    ) -> Result<StoredImage, PullError> {
        let store = self.store;
        let options = &store.policy.get().containers;
        let lookup = |server: &Reference| {
            if server == image {
                return source.resolve();
            }
            credentials::of_agent(server, options.docker_config.as_ref())
                .map_err(CredentialError::File)?
                .resolve()
        };
        let is_cancelled = || self.is_cancelled();
        let mut registry =
            Registry::new(image, &options.registries, &lookup).cancel_when(&is_cancelled);
        let manifest = registry.manifest()?;
        let names: Vec<String> = manifest.layers.iter().rev().map(layer_name).collect();
        let mut layers = without_repeats(names);
        if layers.len() > LAYERS_MAX {
            return Err(PullError::TooManyLayers(layers.len()));
        }
        let mut blobs = manifest.layers.clone();
        blobs.sort_by(|a, b| a.digest.cmp(&b.digest));
        blobs.dedup_by(|a, b| a.digest == b.digest);
        let sizes = blobs.iter().map(|it| it.bytes);
        self.total.set(sizes.fold(0, u64::saturating_add));
        if self.total.get() > store.bytes_max() {
            return Err(PullError::TooLarge);
        }
        let config = registry.config(&manifest)?;
        store.create_directories()?;
        if layers.is_empty() {
            layers.push(EMPTY_LAYER.to_owned());
        }
        // ORDER: before any layer is looked up, so that freeing space for one does not evict another.
        store.lease(self.directory, &layers);
        if blobs.is_empty() {
            fs::create_dir_all(store.layer_path(EMPTY_LAYER))?;
        }
        let mut available = store.bytes_max();
        for blob in &blobs {
            self.provide_layer(&mut registry, blob, available)?;
            available = available.saturating_sub(store.layer_size(&layer_name(blob)));
        }
        // Overlayfs ignores the opaque mark on the root of a layer.
        let is_opaque = |it: &String| layer::is_opaque(&store.layer_path(it));
        if let Some(lowest) = layers.iter().position(is_opaque) {
            layers.truncate(lowest + 1);
        }
        let stored = StoredImage {
            name: image.to_string(),
            digest: manifest.digest,
            layers,
            environment: environment(&config["config"]),
            config: Some(ImageConfig::from_json(&config["config"])),
        };
        let text = serde_json::to_vec(&stored).expect("serializing to JSON cannot fail");
        durable::write(&store.directory.join(NAMES), &format!("{key}.json"), &text)?;
        log::info!("pulled image {image}: {}", stored.digest);
        Ok(stored)
    }

    fn provide_layer(
        &self,
        registry: &mut Registry<'_>,
        blob: &Blob,
        bytes_max: u64,
    ) -> Result<(), PullError> {
        let (store, start) = (self.store, self.downloaded.get());
        while !store.layer_path(&layer_name(blob)).is_dir() {
            self.downloaded.set(start);
            let fetched = store.create_temporary().map_err(PullError::Disk);
            let fetched = fetched.and_then(|staging| {
                let fetched = self.fetch_layer(registry, blob, &staging, bytes_max);
                delete(&staging);
                fetched
            });
            match fetched {
                // Sizes are estimates, inodes run out too, and other programs share the disk.
                Err(PullError::Disk(error)) if is_disk_full(&error) && store.evict(0, 0)? => {}
                Err(PullError::Registry(RegistryError::Digest(_))) if registry.drop_mirror() => {}
                result => return result,
            }
        }
        self.downloaded.set(start.saturating_add(blob.bytes));
        Ok(())
    }

    /// Unpacks a layer in `staging`, and moves it into the store once it is verified and durable.
    fn fetch_layer(
        &self,
        registry: &mut Registry<'_>,
        blob: &Blob,
        staging: &Path,
        bytes_max: u64,
    ) -> Result<(), PullError> {
        let (store, name, root) = (self.store, layer_name(blob), staging.join("layer"));
        DirBuilder::new().mode(0o755).create(&root)?;
        let mut reservation = Reservation::new(store);
        let mut reserve = |bytes| {
            if bytes > bytes_max {
                return Err(ErrorKind::FileTooLarge.into());
            }
            reservation.grow_to(bytes)
        };
        let mut reader = registry.blob(blob);
        let counted = CountingReader {
            reader: &mut reader,
            bytes: &self.downloaded,
        };
        let unpacked = decompress(counted).and_then(|it| layer::unpack(it, &root, &mut reserve));
        let unpacked = match unpacked {
            Err(error) if is_disk_full(&error) => return Err(PullError::Disk(error)),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                return Err(PullError::TooLarge);
            }
            unpacked => unpacked,
        };
        // ORDER: report a failed or corrupt download first, because it causes any unpacking error.
        reader.finish()?;
        let bytes = unpacked.map_err(|error| PullError::Layer(blob.digest.clone(), error))?;
        fs::write(store.directory.join(SIZES).join(&name), bytes.to_string())?;
        // DURABILITY: otherwise a power failure could leave a layer with empty files.
        syncfs(File::open(&root)?).map_err(io::Error::from)?;
        match fs::rename(&root, store.layer_path(&name)) {
            // A concurrent pull of another image has stored the same layer.
            Err(_) if store.layer_path(&name).is_dir() => Ok(()),
            renamed => Ok(renamed?),
        }
    }
}

/// Detects the compression from the content, as Docker does: media types are often wrong.
fn decompress<'a>(mut reader: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut magic = Vec::new();
    (&mut reader).take(6).read_to_end(&mut magic)?;
    let whole = io::Cursor::new(magic.clone()).chain(reader);
    let whole = BufReader::with_capacity(BUFFER_BYTES, whole);
    match magic[..] {
        [0x1f, 0x8b, 8, ..] => Ok(Box::new(MultiGzDecoder::new(whole))),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Ok(Box::new(ZstdReader::new(whole)))
        }
        [b'B', b'Z', b'h', _, b'1', b'A'] | [0xfd, b'7', b'z', b'X', b'Z', 0] => Err(
            io::Error::other("bzip2 and xz compression are not supported; use gzip or zstd"),
        ),
        _ => Ok(Box::new(whole)),
    }
}

fn environment(config: &Value) -> Vec<(String, String)> {
    let pair = |it: &Value| {
        let (name, value) = it.as_str()?.split_once('=')?;
        Some((name.to_owned(), value.to_owned()))
    };
    let variables = config["Env"].as_array().into_iter().flatten();
    variables.filter_map(pair).collect()
}

struct CountingReader<'a, R> {
    reader: R,
    bytes: &'a Cell<u64>,
}

impl<R: Read> Read for CountingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        self.bytes.set(self.bytes.get() + count as u64);
        Ok(count)
    }
}
