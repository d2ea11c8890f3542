//! A device with larger blocks than Ringlog's rejects its direct reads. The data must still be readable.

use crate::rig::Rig;
use engine::io::{Op, OpenMode};
use engine::mem::{BLOCK, Slice};

crate::on_every_real_driver!(a_rejected_direct_read_falls_back_to_the_page_cache);

/// A direct read at offset 1 fails with EINVAL on every device, as an aligned read does on one with larger blocks.
fn a_rejected_direct_read_falls_back_to_the_page_cache(rig: &mut Rig) {
    let (file, _) = rig.open("refused", OpenMode::CreateDirect);
    rig.write(file, 0, &[Slice::copy_of(&[b'a'; BLOCK]), Slice::copy_of(&[b'b'; BLOCK])]);
    rig.ok(Op::Close { file });
    let (file, _) = rig.open("refused", OpenMode::ReadDirect);
    let bytes = rig.read(file, 1, BLOCK);
    assert_eq!((bytes.len(), bytes[0], bytes[BLOCK - 1]), (BLOCK, b'a', b'b'));
    assert_eq!(rig.read(file, 0, 2 * BLOCK).len(), 2 * BLOCK, "later reads work too");
    assert!(!rig.driver.caps().direct, "the engine opens its files without direct I/O from now on");
    rig.ok(Op::Close { file });
}
