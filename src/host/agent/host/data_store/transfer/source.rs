//! Answers the target of a move. Nothing on this host changes.

use super::super::stamp::Stamp;
use super::super::store::{DataStore, OpenError, directory_path, failed, instance_path};
use super::super::users::{IsAlive, LastUser};
use super::super::{id_ranges, parents};
use super::listing;
use aurora_executor::confined::Root;
use aurora_executor::root::named;
use aurora_protocol::builds::{CHUNK_BYTES_MAX, FileRange};
use aurora_protocol::bundles::encode;
use aurora_protocol::data_transfer::{Bytes, DataCall, DataQuery, DataResponse, Original};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

fn respond(result: Result<impl Serialize, OpenError>) -> Vec<u8> {
    encode(&result.map_or_else(
        |it| DataResponse::Failed(it.to_string()),
        DataResponse::Found,
    ))
}

pub(super) fn read_ranges(root: &Root, ranges: &[FileRange]) -> io::Result<Bytes> {
    let mut bytes = Vec::new();
    for range in ranges {
        let at = listing::path(&range.path);
        let block = root
            .open_file(at)
            .and_then(|it| listing::read_block(&it, range.offset, range.length));
        bytes.append(&mut block.map_err(named(at))?);
        if bytes.len() as u64 > CHUNK_BYTES_MAX {
            return Err(io::ErrorKind::InvalidInput.into());
        }
    }
    Ok(Bytes(bytes))
}

impl DataStore {
    /// Returns the encoded response.
    pub(in crate::host) fn serve(&self, call: &DataCall, is_alive: IsAlive<'_>) -> Vec<u8> {
        let job = call.job.each_ref().map(String::as_str);
        let instance = instance_path(&self.root, job, call.instance);
        match &call.query {
            DataQuery::Describe(user) => {
                respond(self.describe_original(call, &instance, user, is_alive))
            }
            DataQuery::List(name, from) => {
                respond(self.within(&instance, name, |it| listing::page(it, from)))
            }
            DataQuery::Read(name, ranges) => {
                respond(self.within(&instance, name, |it| read_ranges(it, ranges)))
            }
        }
    }

    fn within<T>(
        &self,
        instance: &Path,
        name: &str,
        work: impl Fn(&Root) -> io::Result<T>,
    ) -> Result<T, OpenError> {
        self.check_parents(instance)?;
        let path = directory_path(instance, name)?;
        Root::beneath(&path)
            .and_then(|it| work(&it))
            .map_err(failed(&path))
    }

    /// Like [`Self::stamps`], but rejects directories that are in use.
    pub(super) fn stamps_of_idle_directories(
        &self,
        instance: &Path,
        names: &[String],
        is_alive: IsAlive<'_>,
    ) -> Result<BTreeMap<String, Option<Stamp>>, OpenError> {
        let directories = self.stamps(instance, names)?;
        let last = LastUser::read(instance).map_err(failed(instance))?;
        for name in directories.keys() {
            let path = directory_path(instance, name)?;
            if self.readers.is_in_use(&path, is_alive) {
                return Err(OpenError::InUse("a task".to_owned()));
            }
            LastUser::check_gone(last.as_ref(), &[path], is_alive, None)?;
        }
        Ok(directories)
    }

    fn describe_original(
        &self,
        call: &DataCall,
        instance: &Path,
        user: &str,
        is_alive: IsAlive<'_>,
    ) -> Result<Original, OpenError> {
        Ok(Original {
            directories: self.stamps_of_idle_directories(instance, &call.names, is_alive)?,
            user: crate::os::identity_of(user, true)
                .ok()
                .map(|it| (it.uid, it.gid)),
            first_id: id_ranges::find(&self.root, &call.job[0]).map(|it| it.first),
            barrier: parents::barrier_of(instance),
        })
    }
}
