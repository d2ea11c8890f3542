//! An unreachable address must be distinguishable from a refused connection.

use crate::rig::Rig;
use engine::io::Op;
use std::io::ErrorKind;

crate::on_every_real_driver!(an_unroutable_address_is_unreachable);

/// Runs in the thread's own network namespace, where even loopback is down.
fn an_unroutable_address_is_unreachable(rig: &mut Rig) {
    if !skips::require(skips::Need::NetworkNamespace) {
        return;
    }
    // SAFETY: a call without pointers, about this thread alone.
    assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWNET) }, 0, "{}", std::io::Error::last_os_error());
    let until = rig.driver.now().plus_millis(10_000);
    let error = rig.run(Op::Connect { to: rig.address, until, local: None }).result.expect_err("there is no route");
    assert_eq!(error.kind(), ErrorKind::NetworkUnreachable);
}
