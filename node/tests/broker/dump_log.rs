//! `ringlog dump-log` prints a partition's files and locates the first corrupt byte. Without it, a damaged disk could
//! be inspected only through a broker, which refuses to serve it.

use crate::common::{assert_contains, files, flip, output, program, written_by};
use std::fs;
use std::path::{Path, PathBuf};

const SEGMENT: &str = "t-0/00000000000000000000.log";

/// Returns the exit code, stdout and stderr.
fn dump(paths: &[&Path]) -> (i32, String, String) {
    output(program(&["dump-log"]).args(paths))
}

/// Returns a cleanly closed log directory with two batches of one record in `t-0`, and the position of the second
/// batch.
fn two_batches() -> (tempfile::TempDir, u64) {
    let data = written_by(|broker| {
        let mut client = broker.client_with_batch("t", &["first value"]);
        assert_eq!(client.produce("t", 0, &["second value"]), (0, 1));
    });
    let bytes = fs::read(data.path().join(SEGMENT)).expect("it is there");
    let length = u32::from_be_bytes(bytes[8..12].try_into().expect("four bytes"));
    (data, u64::from(length) + 12)
}

#[test]
fn the_dump_of_an_intact_segment_ends_with_a_summary() {
    let (data, second) = two_batches();
    let segment = data.path().join(SEGMENT);
    let len = fs::metadata(&segment).expect("it is there").len();
    let (code, text, stderr) = dump(&[&segment]);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!((code, lines.len(), stderr.as_str()), (0, 6, ""), "{text}");
    assert!(lines[1].starts_with("baseOffset: 0 lastOffset: 0 count: 1 "), "{text}");
    assert!(lines[2].starts_with("  offset: 0 timestamp: ") && lines[2].ends_with("value: first value"), "{text}");
    assert!(lines[3].contains(&format!(" position: {second} ")), "{text}");
    assert!(lines[4].ends_with("value: second value"), "{text}");
    assert_eq!(lines[5], format!("2 batches, 2 records, {len} bytes, offsets 0..2"));
}

#[test]
fn a_copy_may_have_its_extension_in_capitals() {
    let (data, _) = two_batches();
    for name in ["COPY.LOG", "00000000000000000000.LOG"] {
        let copy = data.path().join(name);
        fs::copy(data.path().join(SEGMENT), &copy).expect("a copy");
        for tool in [&["dump-log"][..], &["kafka-dump-log", "--print-data-log", "--files"]] {
            let (code, text, stderr) = output(program(tool).arg(&copy));
            assert!(code == 0 && text.contains("second value"), "{tool:?} {name}: {text}{stderr}");
        }
    }
}

#[test]
fn every_ringlog_file_type_is_dumped() {
    let (data, _) = two_batches();
    let shown = |path: &PathBuf| {
        let name = path.to_string_lossy();
        [".log", ".ridx", ".rsnap", ".rckp"].iter().any(|suffix| name.ends_with(suffix))
    };
    let ours: Vec<PathBuf> = files(data.path()).into_iter().filter(shown).collect();
    let (code, text, stderr) = dump(&ours.iter().map(PathBuf::as_path).collect::<Vec<_>>());
    assert_eq!((code, stderr.as_str()), (0, ""), "{text}");
    let parts = [".ridx\n", "offsets: 0..2 ", "1 entries", "snapshot of everything below offset ", "incarnation: "];
    assert_contains(&text, &parts);
}

#[test]
fn the_first_bad_byte_is_found() {
    let (data, second) = two_batches();
    let segment = data.path().join(SEGMENT);
    let intact = fs::read(&segment).expect("it is there");
    let changed = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = intact.clone();
        change(&mut bytes);
        bytes
    };
    let last = intact.len() - 3;
    for (what, bytes, position, reason) in [
        ("flipped", changed(&|bytes| bytes[last] ^= 1), second, "the checksum does not match"),
        ("torn", changed(&|bytes| bytes.truncate(last)), second, "the file ends inside a batch"),
        ("repeated", changed(&|bytes| bytes.extend_from_within(..)), intact.len() as u64, "base offset 0, expected 2"),
        ("first", changed(&|bytes| bytes[70] ^= 1), 0, "the checksum does not match"),
    ] {
        fs::write(&segment, bytes).expect("ours");
        let (code, text, stderr) = dump(&[&segment]);
        let verdict = format!("first bad byte at {position}: {reason}");
        assert_eq!(code, 1, "{what}: {text}");
        assert_eq!(text.lines().last(), Some(verdict.as_str()), "{what}: {text}");
        assert!(stderr.contains(&verdict), "{what}: {stderr}");
        assert_eq!(text.contains("first value"), position > 0, "{what}: {text}");
    }
}

#[test]
fn preallocated_space_is_not_corruption() {
    let (data, _) = two_batches();
    let segment = data.path().join(SEGMENT);
    let len = fs::metadata(&segment).expect("it is there").len();
    fs::OpenOptions::new().append(true).open(&segment).and_then(|file| file.set_len(len + 16384)).expect("ours");
    let (code, text, _) = dump(&[&segment]);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains(&format!("16384 bytes of reserved space follow the last batch at {len}")), "{text}");
}

#[test]
fn a_bad_index_and_files_that_cannot_be_shown() {
    let (data, _) = two_batches();
    let at = |name: &str| data.path().join(name);
    let index = at("t-0/00000000000000000000.ridx");
    flip(&index, 40, 1);
    let (code, text, _) = dump(&[&index]);
    assert!(code == 1 && text.contains("first bad byte at "), "{text}");

    let (code, text, stderr) = dump(&[&at("t-0/00000000000000000007.log"), &at(SEGMENT)]);
    assert_eq!(code, 2, "{stderr}");
    assert!(stderr.contains("No such file") && text.contains("second value"), "{stderr}{text}");
    let (code, _, stderr) = dump(&[&at("t-0/partition.metadata")]);
    assert_eq!(code, 2, "{stderr}");
    assert!(stderr.contains("expected segments (.log"), "{stderr}");
}
