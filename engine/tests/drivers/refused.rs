//! A kernel that forbids io_uring must be distinguishable from one that lacks it, so that `--io auto` can say why.

use engine::io::uring::{UringDriver, UringRefused};
use engine::{Engine, Error, IoMode, Wait};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, TargetArch};

/// The number of io_uring_setup, which the 64-bit architectures share.
const IO_URING_SETUP: i64 = 425;

fn under_filter(errno: u32) -> UringRefused {
    with_filter(errno, || UringDriver::new().err()).expect("the filter refuses the ring")
}

fn with_filter<T: Send + 'static>(errno: u32, run: fn() -> T) -> T {
    refusing(IO_URING_SETUP, errno, run)
}

/// Runs `run` on a thread whose system call `number` fails with `errno`.
pub(crate) fn refusing<T: Send + 'static>(number: i64, errno: u32, run: fn() -> T) -> T {
    let arch: TargetArch = std::env::consts::ARCH.try_into().expect("an architecture that seccomp knows");
    let rules = [(number, Vec::new())].into();
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, SeccompAction::Errno(errno), arch);
    let program: BpfProgram = filter.expect("a valid filter").try_into().expect("it compiles");
    // The filter applies to the thread that installs it, and to the threads that it starts.
    let refused = move || {
        seccompiler::apply_filter(&program).expect("the kernel takes filters");
        run()
    };
    std::thread::spawn(refused).join().expect("the filtered thread passes")
}

#[test]
fn the_library_falls_back_unless_io_uring_is_required() {
    let appended = with_filter(1, || {
        let dir = tempfile::tempdir().expect("a directory");
        let required = Engine::builder().io(IoMode::Uring).open(&dir).wait();
        assert!(matches!(required, Err(Error::UringUnavailable { .. })), "{required:?}");

        let engine = Engine::open(&dir).wait()?;
        engine.topic("t", 1).wait()?.partition(0)?.append("a").wait()
    });
    assert_eq!(appended.expect("the posix driver works"), 0);
}

#[test]
fn a_seccomp_profile_is_named() {
    let refused = under_filter(1);
    assert!(matches!(refused, UringRefused::Blocked | UringRefused::Disabled(_)), "{refused:?}");
}

#[test]
fn enosys_names_both_a_missing_io_uring_and_a_profile_that_hides_it() {
    let refused = under_filter(38);
    assert!(matches!(refused, UringRefused::Absent), "{refused:?}");
    let message = refused.to_string();
    assert!(message.contains("profile hides it, or the kernel has none"), "{message}");
}
