//! The formats: their exact bytes, their size, and decoding after random damage.

use super::rig::{Rig, batch, extent, partition};
use super::world::World;
use crate::bucket::Condition;
use crate::clock::Clock;
use crate::format::extent::{Encoded, Section, encode};
use crate::format::{FormatError, Span};
use crate::keys;
use crate::manifest::{Addition, Extent, Manifest, Page, PageEntry};
use crate::request::{NewExtent, Operation, RemotePartition, RemoteTopic};
use records::crc::crc32c;

fn encoded(extent: NewExtent) -> Result<Encoded, FormatError> {
    encode(&partition(), keys::extent(&partition(), 0, 0, 0), extent, 0)
}

/// Changes, removes or inserts bytes at a random position.
pub(super) fn mutate(bytes: &[u8], random: &World) -> Vec<u8> {
    let (mut bytes, position) = (bytes.to_vec(), random.random() as usize % bytes.len());
    match random.random() % 8 {
        0 => bytes.truncate(position),
        1 => bytes.insert(position, random.random() as u8),
        2 => bytes[position..].iter_mut().take(8).for_each(|byte| *byte = 0xff),
        _ => bytes[position] ^= 1 << (random.random() % 8),
    }
    bytes
}

fn sealed(body: &[u8]) -> Vec<u8> {
    [body, &crc32c(body).to_be_bytes()].concat()
}

/// A bucket whose manifest has pages, a cut extent, garbage and entries that are set aside.
fn eventful() -> (Rig, Vec<u8>) {
    let rig = Rig::new();
    rig.fill(272);
    rig.trim(0, Some(3), 0).unwrap();
    rig.resume(1, 0..515, &[(0, 0)]).unwrap();
    rig.append(1, 515..517).unwrap();
    let bytes = rig.world.store().object(&keys::manifest(&partition())).unwrap().to_vec();
    (rig, bytes)
}

#[test]
fn the_bytes_are_those_of_the_specification() {
    let max = [&[0xff; 8][..], &i32::MAX.to_be_bytes()].concat();
    let marker = sealed(&[&b"RLMF\0\x01"[..], &[7; 16], &[0; 4], &max, &[0; 8], &[1], &[0; 16], &[0; 16]].concat());
    assert_eq!(Manifest::deleted(&partition()).encode(), marker);

    let longs = |values: &[usize]| values.iter().flat_map(|value| (*value as u64).to_be_bytes()).collect::<Vec<u8>>();
    let span = |bytes: &[u8], position| [longs(&[position, bytes.len()]), crc32c(bytes).to_be_bytes().into()].concat();
    let (batch, one) = (batch(5, 1, 1), 1u32.to_be_bytes());
    let block = [longs(&[5, 6]), span(&batch, 0), longs(&[50]), vec![0; 5]].concat();
    let section = [&[7; 16][..], &[0; 4], &longs(&[0, batch.len(), 5, 6]), &span(b"6", batch.len())].concat();
    let footer = [&b"RLEX\0\x01"[..], &one, &section, &one, &block, &[0; 4], &one, &one, &longs(&[5])].concat();
    let object = [&batch[..], b"6", &footer, &span(&footer, batch.len() + 1), b"RLEX"].concat();
    assert_eq!(encoded(extent(5..6, 1, 1)).unwrap().object, object);
}

#[test]
fn a_manifest_round_trips_and_detects_every_change() {
    let (_, bytes) = eventful();
    assert_eq!(Manifest::decode(&bytes, &partition()).unwrap().encode(), bytes);
    assert!(Manifest::decode(&bytes, &RemotePartition { index: 1, ..partition() }).is_err());

    let mut later = bytes[..bytes.len() - 4].to_vec();
    later[5] = 2;
    assert_eq!(Manifest::decode(&sealed(&later), &partition()), Err(FormatError::Version(2)));

    let random = World::default();
    for damaged in (0..2000).map(|_| mutate(&bytes, &random)).filter(|damaged| *damaged != bytes) {
        assert!(Manifest::decode(&damaged, &partition()).is_err());
    }
}

#[test]
fn a_forged_manifest_never_panics_the_service() {
    let (rig, bytes) = eventful();
    for _ in 0..300 {
        let forged = sealed(&mutate(&bytes[..bytes.len() - 4], &rig.world));
        let Ok(manifest) = Manifest::decode(&forged, &partition()) else { continue };
        assert_eq!(manifest.encode(), forged);

        rig.world.store().put_now(&keys::manifest(&partition()), forged.into(), &Condition::None).unwrap();
        let broker = rig.other_broker();
        broker.run_all([3, 514, 516].map(|offset| Operation::Read { offset, min_sequence: 0 }));
        broker.run(Operation::FindTimestamp { timestamp: 5140, offsets: 0..517, min_sequence: 0 }).ok();
        broker.resume(0, 0..516, &[(0, 0)]).ok();
        broker.resume(1, 0..516, &[(0, 0), (1, 515)]).ok();
        broker.trim(1, Some(300), 0).ok();
    }
}

#[test]
fn forged_footers_and_pages_decode_to_consistent_values_or_not_at_all() {
    let Encoded { object, extent, .. } = encoded(NewExtent { offsets: 0..9, ..extent(0..4, 0, 1) }).unwrap();
    let footer = &object[extent.footer.position as usize..extent.footer.range().end as usize];
    assert_eq!(Section::decode(footer, &partition(), &extent).unwrap().blocks.len(), 2);
    let page = Page { extents: vec![extent.clone(), Extent { offsets: 9..12, ..extent.clone() }] };
    assert_eq!(Page::decode(&page.encode()).unwrap(), page);

    let random = World::default();
    for _ in 0..5000 {
        if let Ok(section) = Section::decode(&mutate(footer, &random), &partition(), &extent) {
            assert_eq!(section.blocks_in(0..9).len(), 2);
        }
        let forged = mutate(&page.encode(), &random);
        if let Ok(page) = Page::decode(&forged) {
            assert_eq!(page.encode(), forged);
        }
    }
}

#[test]
fn malformed_batches_are_not_uploaded() {
    let good = || extent(2..4, 0, 1);
    for batches in [good().batches[..80].to_vec(), [batch(3, 0, 1), batch(2, 0, 1)].concat(), batch(4, 0, 1)] {
        assert!(encoded(NewExtent { batches, ..good() }).is_err());
    }
    assert!(encoded(extent(2..2, 0, 1)).is_err());
}

#[test]
fn the_manifest_of_a_terabyte_stays_small() {
    let Encoded { extent, epochs, .. } = encoded(extent(0..1, 0, 1)).unwrap();
    let mut manifest = Manifest::absent(&partition());
    for offset in 0..30_000 {
        let extent = Extent { offsets: offset..offset + 1, ..extent.clone() };
        let key = extent.key.clone();
        manifest.append(&Addition { extent, epochs: epochs.clone(), log_start: 0 }).unwrap();
        if let Some(page) = manifest.next_page() {
            manifest.spill(PageEntry::new(key, Span::of(&[], 0), 0, &page.extents).unwrap());
        }
    }
    assert!(manifest.encode().len() < 64 << 10);

    manifest.trim(30_000, &[]);
    assert!(manifest.encode().len() < 64 << 10);
}

#[test]
fn only_extents_and_pages_name_a_writer() {
    let partition = partition();
    let directory = "cluster/orders-07070707070707070707070707070707/0";
    assert_eq!(
        keys::extent(&partition, 5, 3, 255),
        format!("{directory}/00000000000000000005-3-00000000000000ff.extent")
    );
    assert_eq!(keys::writer_epoch(&keys::extent(&partition, 5, 3, 255)), Some(3));
    assert_eq!(keys::writer_epoch(&keys::page(&partition, 5, 4, 255)), Some(4));
    assert_eq!(keys::writer_epoch(&keys::manifest(&partition)), None);
    assert_eq!(keys::writer_epoch("cluster/my-1-copy.extent"), None);
}

#[test]
fn the_longest_topic_name_fits_a_file_name() {
    let directory = keys::topic_directory(&RemoteTopic { name: "x".repeat(249).into(), ..partition().topic });
    assert_eq!(directory, format!("cluster/{}-{}/", "x".repeat(200), "07".repeat(16)));
}
