//! Files of a newer release are refused before any log directory changes. Without this, a rollback after a crash would
//! treat the journal as empty and delete it, with acknowledged records that are in no segment yet.

use crate::common::{Broker, assert_contains, contents, files, output, program, refused, temp_dir, verify};
use std::fs;

/// A sealed file of `kind` and version 9, or for kind 4 a journal that starts with such a block.
fn newer(kind: u8) -> Vec<u8> {
    let mut file = [&b"RINGLOG\0"[..], &[9, 0, kind, 0], &[0; 20]].concat();
    file.extend(protocol::crc::crc32c(&file).to_le_bytes());
    file.resize(8 * 4096, 0);
    file
}

#[test]
fn a_file_of_a_newer_release_stops_the_start_and_nothing_changes() {
    let (home, work) = (temp_dir(), temp_dir());
    let [first, second] = ["first", "second"].map(|name| home.path().join(name));
    let file = work.path().join("server.properties");
    let listeners = "listeners=PLAINTEXT://127.0.0.1:0\nadmin.listener=\nmetrics.listener=";
    fs::write(&file, format!("{listeners}\nlog.dirs={},{}\n", first.display(), second.display())).unwrap();
    let start = || program(&["start", file.to_str().unwrap(), "--shards", "1"]);

    let broker = Broker::spawn(start());
    broker.client().seed_topic("t", 2, &["a"]);
    broker.stop();

    let sealed = files(&second.join(".ringlog")).into_iter().filter_map(|path| {
        let bytes = fs::read(&path).unwrap();
        bytes.starts_with(b"RINGLOG\0").then(|| (path, bytes[10]))
    });
    let mut cases = Vec::from_iter(sealed);
    assert!(cases.len() >= 3, "a checkpoint, the list of directories and a copy: {cases:?}");
    cases.push((second.join(".ringlog/journal-0.rjnl"), 4));

    for (path, kind) in cases {
        let original = fs::read(&path);
        fs::write(&path, newer(kind)).unwrap();
        let before = contents(home.path());

        let name = path.file_name().unwrap().display();
        let message = format!("{name} has the unknown format version 9");
        assert_contains(&refused(start()), &[&message, "newer release", "second/.ringlog"]);
        let (code, _, error) = output(program(&["hand-back"]).args([&first, &second]));
        assert!(code != 0 && error.contains(&message), "{error}");
        if kind != 6 {
            let (code, report, _) = verify(&second);
            assert!(code != 0 && report.contains(&message), "{report}");
        }
        assert!(contents(home.path()) == before, "{name}");

        original.map_or_else(|_| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
    }

    let broker = Broker::spawn(start());
    assert_eq!(broker.client().fetch_all("t", 1), ["a"]);
}
