//! A correct object store in memory, for tests and for the simulator to wrap.

use crate::bucket::{Bucket, BucketError, Call, Condition, Listed, Object, Version};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;
use std::rc::Rc;

/// A store whose calls take effect when they are made. Clones share its contents.
#[derive(Clone, Debug, Default)]
pub struct MemoryBucket(Rc<RefCell<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    objects: BTreeMap<String, (Bytes, Version)>,
    write_count: u64,
}

impl MemoryBucket {
    /// An empty store.
    pub fn new() -> MemoryBucket {
        MemoryBucket::default()
    }

    /// All keys, in order.
    pub fn keys(&self) -> Vec<String> {
        self.0.borrow().objects.keys().cloned().collect()
    }

    /// The contents of an object.
    pub fn object(&self, key: &str) -> Option<Bytes> {
        self.0.borrow().objects.get(key).map(|(body, _)| body.clone())
    }

    /// [`Bucket::put`], without a future.
    pub fn put_now(&self, key: &str, body: Bytes, condition: &Condition) -> Result<Version, BucketError> {
        let mut contents = self.0.borrow_mut();
        let current = contents.objects.get(key).map(|(_, version)| version);
        let holds = match condition {
            Condition::None => true,
            Condition::Absent => current.is_none(),
            Condition::Unchanged(version) => current == Some(version),
        };
        if !holds {
            return Err(BucketError::ConditionFailed);
        }

        contents.write_count += 1;
        let version = Version { etag: Some(contents.write_count.to_string()), generation: None };
        contents.objects.insert(key.to_owned(), (body, version.clone()));
        Ok(version)
    }

    /// [`Bucket::get`], without a future. A range is cut at the object's end.
    pub fn get_now(&self, key: &str, range: Option<Range<u64>>) -> Result<Object, BucketError> {
        let contents = self.0.borrow();
        let (body, version) = contents.objects.get(key).ok_or(BucketError::Missing)?;
        let range = range.unwrap_or(0..u64::MAX);
        let end = range.end.min(body.len() as u64);
        let bytes = body[range.start.min(end) as usize..end as usize].to_vec();
        Ok(Object { bytes, version: version.clone() })
    }

    /// [`Bucket::list`], without a future.
    pub fn list_now(&self, directory: &str) -> Vec<Listed> {
        let contents = self.0.borrow();
        let below = contents.objects.range(directory.to_owned()..).take_while(|(key, _)| key.starts_with(directory));
        below.map(|(key, (body, _))| Listed { key: key.clone(), size_bytes: body.len() as u64 }).collect()
    }

    /// [`Bucket::delete`], without a future.
    pub fn delete_now(&self, keys: &[String]) {
        let mut contents = self.0.borrow_mut();
        for key in keys {
            contents.objects.remove(key);
        }
    }
}

impl Bucket for MemoryBucket {
    fn put(&self, key: &str, body: Bytes, condition: Condition) -> Call<Version> {
        Box::pin(ready(self.put_now(key, body, &condition)))
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Call<Object> {
        Box::pin(ready(self.get_now(key, range)))
    }

    fn list(&self, directory: &str) -> Call<Vec<Listed>> {
        Box::pin(ready(Ok(self.list_now(directory))))
    }

    fn delete(&self, keys: Vec<String>) -> Call<()> {
        self.delete_now(&keys);
        Box::pin(ready(Ok(())))
    }
}
