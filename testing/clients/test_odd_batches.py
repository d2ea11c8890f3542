"""Record sets that follow a format's letter in unusual ways are taken, or refused with the same code, as by Kafka 4.3.1: run it with
`--against kafka` to see that the table is Kafka's. What is taken can be read by Java's consumer, which is what the table is about."""
import gzip
import struct
import time

import lz4.frame
import snappy
import zstandard
from kafka.record.util import calc_crc32c

import raw
from admin_calls import make_topic
from servers import java

NONE, GZIP, SNAPPY, LZ4, ZSTD = range(5)
HOUR_MS = 3_600_000
COUNT = 2000
SKIPPABLE = struct.pack("<II", 0x184D2A50, 5) + b"zzzzz"


def varint(value):
    value = value << 1 ^ value >> 63
    out = b""
    while value > 127:
        out, value = out + bytes([value & 127 | 128]), value >> 7
    return out + bytes([value])


def records(count, times=(0,)):
    """Records of some bytes each; their times are added to the batch's, in turn."""
    def record(at):
        body = b"\0" + varint(times[at % len(times)]) + varint(at) + varint(-1) + varint(100) + b"%099d\n" % at + b"\0"
        return varint(len(body)) + body
    return b"".join(map(record, range(count)))


def batch(attributes, packed, count, base_ms, max_ms, producer=(-1, -1, -1)):
    """`attributes` has the codec in its low bits. `producer` is its id, epoch and first sequence."""
    part = struct.pack(">hiqqqhii", attributes, count - 1, base_ms, max_ms, *producer, count) + packed
    return struct.pack(">qiibI", 0, len(part) + 9, -1, 2, calc_crc32c(part)) + part


def produce(address, topic, data):
    """The code and the message of the answer (Produce 8)."""
    reader = raw.produce(address, topic, data)
    code = reader.take("h")
    reader.take("q"), reader.take("q"), reader.take("q")
    wrong = reader.array(lambda: (reader.take("i"), reader.string()))
    return code, [index for index, _ in wrong], reader.string()


def offset_since(address, topic, ms):
    """The first record at or past a time, and its time (ListOffsets 1)."""
    body = struct.pack(">i", -1) + raw.array([raw.string(topic) + raw.array([struct.pack(">iq", 0, ms)])])
    reader = raw.ask(address, 2, 1, body)
    reader.take("i"), reader.string(), reader.take("i"), reader.take("i")
    assert reader.take("h") == 0
    return reader.take("q"), reader.take("q")


def frame(plain, **how):
    return lz4.frame.compress(plain, **{"block_linked": False, **how})


def halves(pack):
    return lambda plain: pack(plain[:len(plain) // 2]) + pack(plain[len(plain) // 2:])


def xerial(plain, block=32 << 10, versions=(1, 1)):
    blocks = [snappy.compress(plain[at:at + block]) for at in range(0, len(plain), block)]
    return b"\x82SNAPPY\0" + struct.pack(">ii", *versions) + b"".join(struct.pack(">i", len(b)) + b for b in blocks)


def flipped(data, back):
    """With one bit changed, so many bytes before the end."""
    at = len(data) - back
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1:]


def zstd(plain, **how):
    return zstandard.ZstdCompressor(**how).compress(plain)


# What a codec's bytes are like, how they are made, and the code of the answer.
ENCODINGS = [
    (GZIP, "one member", gzip.compress, 0),
    (GZIP, "two members", halves(gzip.compress), 0),
    (GZIP, "zeros behind it", lambda p: gzip.compress(p) + bytes(40), 0),
    (GZIP, "other bytes behind it", lambda p: gzip.compress(p) + b"abcdefgh" * 5, 0),
    (GZIP, "a wrong checksum", lambda p: flipped(gzip.compress(p), 8), -1),
    (GZIP, "cut short", lambda p: gzip.compress(p)[:-20], -1),
    (GZIP, "no gzip", lambda p: p, -1),
    (LZ4, "independent blocks", frame, 0),
    (LZ4, "linked blocks", lambda p: frame(p, block_linked=True), -1),
    (LZ4, "two frames", halves(frame), 87),
    (LZ4, "a skippable frame first", lambda p: SKIPPABLE + frame(p), -1),
    (LZ4, "a skippable frame last", lambda p: frame(p) + SKIPPABLE, 0),
    (LZ4, "other bytes behind it", lambda p: frame(p) + b"abcd", 0),
    (LZ4, "a content checksum", lambda p: frame(p, content_checksum=True), 0),
    (LZ4, "a wrong content checksum", lambda p: flipped(frame(p, content_checksum=True), 1), 0),
    (LZ4, "no content checksum where one is announced", lambda p: frame(p, content_checksum=True)[:-4], -1),
    (LZ4, "block checksums", lambda p: frame(p, block_checksum=True), 0),
    (LZ4, "a wrong block checksum", lambda p: flipped(frame(p, block_checksum=True), 5), -1),
    (LZ4, "blocks of 4 MB", lambda p: frame(p, block_size=7), 0),
    (LZ4, "no end mark", lambda p: frame(p, store_size=False)[:-4], -1),
    (LZ4, "no lz4", lambda p: p, -1),
    (SNAPPY, "xerial's frame", xerial, 0),
    (SNAPPY, "one raw block", snappy.compress, 0),
    (SNAPPY, "a large block in xerial's frame", lambda p: xerial(p, 1 << 20), 0),
    (SNAPPY, "two streams", halves(xerial), 0),
    (SNAPPY, "version 2", lambda p: xerial(p, versions=(2, 1)), 0),
    (SNAPPY, "cut short", lambda p: xerial(p)[:-9], -1),
    (SNAPPY, "no snappy", lambda p: p, -1),
    (ZSTD, "one frame", zstd, 0),
    (ZSTD, "two frames", halves(zstd), 0),
    (ZSTD, "a skippable frame first", lambda p: SKIPPABLE + zstd(p), 0),
    (ZSTD, "other bytes behind it", lambda p: zstd(p) + b"abcd", -1),
    (ZSTD, "cut short", lambda p: zstd(p)[:-9], -1),
    (ZSTD, "no zstd", lambda p: p, -1),
]


def test_what_a_codec_may_look_like(broker, small_topic):
    now, plain = int(time.time() * 1000), records(COUNT)
    told = {(codec, name): produce(broker.address, small_topic, batch(codec, pack(plain), COUNT, now, now))[0]
            for codec, name, pack, _ in ENCODINGS}
    assert told == {(codec, name): code for codec, name, _, code in ENCODINGS}


def test_one_block_of_snappy_may_be_large(broker, small_topic):
    """librdkafka makes a whole batch one block: here 10 MB in 1 MB."""
    now, plain = int(time.time() * 1000), records(95_000)
    assert len(plain) > 10_000_000
    data = batch(SNAPPY, snappy.compress(plain), 95_000, now, now)
    assert len(data) < 1_048_588 and produce(broker.address, small_topic, data) == (0, [], None)


def test_java_reads_all_that_is_taken(broker, small_topic):
    now, plain, taken = int(time.time() * 1000), records(50), 0
    for codec, _, pack, _ in ENCODINGS:
        taken += produce(broker.address, small_topic, batch(codec, pack(plain), 50, now, now))[0] == 0
    out, _ = java("console-consumer", "--bootstrap-server", broker.address, "--topic", small_topic, "--from-beginning",
                  "--max-messages", 50 * taken)
    assert len(out.split()) == 50 * taken


def test_the_largest_timestamp_is_that_of_the_records(broker, topic_name):
    """Sarama up to 1.43 leaves the field unset; what a producer claims there never refuses a batch, and never hides a record."""
    now = int(time.time() * 1000)
    for at, claimed in enumerate([now + 5, -1, 0, now, now - HOUR_MS, now + 2 * HOUR_MS]):
        topic = f"{topic_name}-{at}"
        make_topic(broker, topic, 1)
        assert produce(broker.address, topic, batch(NONE, records(6, (0, 5, 3)), 6, now, claimed)) == (0, [], None)
        assert offset_since(broker.address, topic, now - HOUR_MS) == (now, 0), claimed
        assert offset_since(broker.address, topic, now + 1) == (now + 5, 1), claimed
        assert offset_since(broker.address, topic, now + 6) == (-1, -1), claimed


def test_every_record_too_far_ahead_is_named(broker, small_topic):
    now = int(time.time() * 1000)
    code, named, _ = produce(broker.address, small_topic, batch(NONE, records(6, (0, 0, 2 * HOUR_MS)), 6, now, now))
    assert (code, named) == (32, [2, 5])
