//! The files of a schema in encoded form, from which it can be linked again.
//!
//! Descriptor pools cannot share a file, and a linked `descriptor.proto` takes a third of a megabyte. So a parsed schema keeps
//! no pool, only these bytes. Those of a built-in file exist once in the process.

use crate::memory::{HeapSize, block_bytes};
use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::FileDescriptorProto;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// The built-in files that some schema has imported.
static BUILTIN: Mutex<BTreeSet<&'static [u8]>> = Mutex::new(BTreeSet::new());

/// What a pool takes for a message, an enum or a service, for each of their members, and for an enum's value. It has two copies of
/// every descriptor, in lists with unused capacity, and several indexes by name.
const TYPE_BYTES: usize = 3000;
const MEMBER_BYTES: usize = 1400;
const VALUE_BYTES: usize = 600;
/// The copies of a name or an option.
const TEXT_COPIES: usize = 6;

/// Exactly what was added to a pool, in that order. The schema's own file is the last.
#[derive(Debug, Default)]
pub(super) struct Files(Vec<Cow<'static, [u8]>>);

impl Files {
    /// Records a file, and returns it as [`Files::link`] will see it. The caller must add that to its pool, or else drop `self`.
    pub(super) fn push(&mut self, file: &FileDescriptorProto) -> Result<FileDescriptorProto, String> {
        let bytes = file.encode_to_vec();
        let decoded = FileDescriptorProto::decode(&bytes[..]).map_err(|error| error.to_string())?;
        self.0.push(Cow::Owned(bytes));
        Ok(decoded)
    }

    /// Replaces the last file with the process's copy. It must be built in, because that copy is never freed.
    pub(super) fn share_last(&mut self) {
        let Some(file) = self.0.last_mut() else { return };
        let mut builtin = BUILTIN.lock().unwrap_or_else(PoisonError::into_inner);
        let shared: &'static [u8] = builtin.get(&**file).copied().unwrap_or_else(|| file.to_vec().leak());
        builtin.insert(shared);
        *file = Cow::Borrowed(shared);
    }

    /// The schema's own file, in a new pool.
    #[expect(clippy::expect_used, reason = "parsing took the same steps with the same bytes")]
    pub(super) fn link(&self) -> FileDescriptor {
        let mut pool = DescriptorPool::new();
        for bytes in &self.0 {
            let file = FileDescriptorProto::decode(&bytes[..]).expect("the file was decoded before");
            pool.add_file_descriptor_proto(file).expect("the file was linked before");
        }
        pool.get_file_by_name(super::parse::ROOT).expect("the schema was linked before")
    }

    /// An estimate of the memory of the pool that [`Files::link`] has returned.
    pub(super) fn linked_bytes(&self, pool: &DescriptorPool) -> usize {
        // A member's full name, and often the name of its type, repeats that of its parent.
        let of = |name: &str, members: usize, member_bytes: usize| {
            TYPE_BYTES + members * member_bytes + (1 + members) * TEXT_COPIES * name.len()
        };
        let messages =
            pool.all_messages().map(|it| of(it.full_name(), it.fields().len() + it.oneofs().len(), MEMBER_BYTES));
        let enums = pool.all_enums().map(|it| of(it.full_name(), it.values().len(), VALUE_BYTES));
        let services = pool.services().map(|it| of(it.full_name(), it.methods().len(), MEMBER_BYTES));
        let extensions = pool.all_extensions().map(|it| of(it.full_name(), 0, 0));
        let files = self.0.iter().map(|it| TYPE_BYTES + TEXT_COPIES * it.len());
        messages.chain(enums).chain(services).chain(extensions).chain(files).sum()
    }
}

impl HeapSize for Files {
    fn heap_bytes(&self) -> usize {
        let own = self.0.iter().map(|it| if let Cow::Owned(bytes) = it { block_bytes(bytes.capacity()) } else { 0 });
        block_bytes(self.0.capacity() * size_of::<Cow<'static, [u8]>>()) + own.sum::<usize>()
    }
}
