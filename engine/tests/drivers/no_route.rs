//! An address that no way leads to is told apart from one where nobody listens.

use crate::rig::Rig;
use engine::io::Op;
use std::io::ErrorKind;

crate::on_every_real_driver!(no_way_leads_there);

/// In a network of this thread's own, where not even loopback is up.
fn no_way_leads_there(rig: &mut Rig) {
    if !skips::require(skips::Need::NetworkNamespace) {
        return;
    }
    // SAFETY: a call without pointers, about this thread alone.
    assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWNET) }, 0, "{}", std::io::Error::last_os_error());
    let until = rig.driver.now().plus_millis(10_000);
    let error = rig.run(Op::Connect { to: rig.address, until, local: None }).result.expect_err("there is no way");
    assert_eq!(error.kind(), ErrorKind::NetworkUnreachable);
}
