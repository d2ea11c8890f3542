"""Measures what metrics and the console cost, and updates their table: `console_figures.py PAGE`, with `bench` beside the release build of `ringlog`."""
import json
import os
import pathlib
import shutil
import socket
import statistics
import subprocess
import sys
import threading
import time

from playwright.sync_api import sync_playwright

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "testing" / "clients"))
import figures  # noqa: E402
import servers  # noqa: E402
from ours import wait_for  # noqa: E402
from watched import Watched, commit, create, http  # noqa: E402

TURNS, PARTITIONS, GROUPS, TOPICS = 5, 10_000, 1_000, 10_000
BROKER_CORE, OTHER_CORE = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))
UNTIL_SHOWN = """selector => new Promise(function look(done) {
    document.querySelector(selector) ? requestAnimationFrame(() => done(performance.now())) : requestAnimationFrame(() => look(done)) })"""


class Pinned(Watched):
    """One shard, and all threads of the process on its core."""

    shards = 1

    def start(self):
        os.sched_setaffinity(0, {BROKER_CORE})
        super().start()
        os.sched_setaffinity(0, {OTHER_CORE})

    def bench(self, *args):
        command = [pathlib.Path(servers.BINARY).with_name("bench"), "produce", "--bootstrap", self.address, "--json", *map(str, args)]
        return json.loads(subprocess.run(command, capture_output=True, check=True, timeout=120).stdout.splitlines()[-1])

    def resident_mb(self):
        return int(pathlib.Path(f"/proc/{self.process.pid}/status").read_text().split("RssAnon:")[1].split()[0]) * 1024 / 1e6


def download(url):
    """Seconds and bytes, by a reader that only counts."""
    host, _, path = url.removeprefix("http://").partition("/")
    began, total, buffer = time.perf_counter(), 0, bytearray(1 << 20)
    with socket.create_connection(("127.0.0.1", int(host.split(":")[1])), 60) as sock:
        sock.sendall(f"GET /{path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n".encode())
        while count := sock.recv_into(buffer):
            total += count
    return time.perf_counter() - began, total


def p99_ms(broker, topic, meanwhile=None):
    """Of 2,000 small requests a second, while `meanwhile` is called again and again."""
    has_ended = threading.Event()

    def repeat():
        while meanwhile and not has_ended.is_set():
            meanwhile(has_ended)
    beside = threading.Thread(target=repeat)
    beside.start()
    result = broker.bench("--topic", topic, "--rate", 2000, "--batch", 1, "--connections", 4, "--seconds", 5, "--warm-up", 0)
    has_ended.set(), beside.join()
    return result["writes"]["p99_us"] / 1e3


def in_turns(broker, topic, meanwhile):
    turns = [(p99_ms(broker, topic), p99_ms(broker, topic, meanwhile)) for _ in range(TURNS)]
    without, beside = (statistics.median(it) for it in zip(*turns, strict=True))
    return f"{without:.2f} / {beside:.2f} ms", f"{beside:.2f} ms, without {without:.2f}", beside <= 1.1 * without


def scrapes():
    with Pinned({"durability": "none"}) as broker:
        create(broker.address, [f"topic-{n}" for n in range(PARTITIONS // 10)], 10)
        for n in range(GROUPS):
            commit(broker.address, f"group-{n}", f"topic-{n}", dict.fromkeys(range(10), 0))
        wait_for(lambda: broker.scrape("groups").count("ringlog_group_status{") == GROUPS)
        url = f"{broker.metrics}/metrics"
        seconds, size = sorted(download(url) for _ in range(21))[10]
        yield figures.verdict(f"a scrape of all families, {PARTITIONS:,} partitions and {GROUPS:,} groups", "50 ms", f"{seconds * 1e3:.0f} ms", seconds <= 0.05)
        yield f"Scrape time, {PARTITIONS:,} partitions and {GROUPS:,} groups", f"{seconds * 1e3:.0f} ms"
        yield figures.verdict("its size", "20 MB", f"{size / 1e6:.1f} MB", size <= 20e6)
        yield "Scrape size", f"{size / 1e6:.1f} MB"
        result, printed, is_met = in_turns(broker, "topic-0", lambda ended: (ended.wait(2) or download(url), ended.wait(3)))
        yield figures.verdict("p99 of produce with a scrape every 5 s", "within 10 %", printed, is_met)
        yield "Produce p99 latency without / with a scrape every 5 s", result


def searches():
    with Pinned({"durability": "none"}) as broker:
        create(broker.address, ["hay", "small"])
        broker.bench("--topic", "hay", "--record", 1000, "--batch", 256_000, "--warm-up", 0, "--bytes-max", 10**9)
        url = f"{broker.console}/api/messages?topic=hay&from=oldest&value=needle-that-is-not-there"
        size = json.loads(http(url).text.splitlines()[-2])["progress"]["bytes"]
        rate = size / 1e6 / statistics.median(download(url)[0] for _ in range(TURNS))
        yield figures.verdict(f"a search through {size / 1e9:.1f} GB of 1 KB records, broker's share included", "500 MB/s", f"{rate:,.0f} MB/s", rate >= 500)
        yield f"Message search through {size / 1e9:.1f} GB of 1 KB records", f"{rate:,.0f} MB/s"
        result, printed, is_met = in_turns(broker, "small", lambda _: download(url))
        yield figures.verdict("p99 of produce while it runs", "within 10 %", printed, is_met)
        yield "Produce p99 latency without / with a search", result
        spin = ["taskset", "-c", str(BROKER_CORE), "nice", "-n", "10", "timeout", "1", "sha256sum", "/dev/zero"]
        result, printed, _ = in_turns(broker, "small", lambda _: subprocess.run(spin, check=False))
        yield figures.verdict("for comparison, while another process fills the core at that priority", "", printed, None)
        yield "Produce p99 latency without / with a CPU-bound process at the search's priority", result


def pages(browser):
    with Pinned({"metrics.listener": "", "admin.listener": ""}) as broker:
        time.sleep(3)
        without = broker.resident_mb()
    with Pinned({"durability": "none"}) as broker:
        def opened(place, selector):
            with browser.new_context() as context:
                page = context.new_page()
                page.goto(f"{broker.console}/#/{place}", wait_until="commit")
                shown = page.evaluate(UNTIL_SHOWN, selector)
                time.sleep(0.5)
                return page.evaluate("performance.getEntriesByName('first-contentful-paint')[0].startTime"), shown

        paint = statistics.median(opened("", ".card")[0] for _ in range(TURNS))
        yield figures.verdict("first paint, nothing cached", "300 ms", f"{paint:.0f} ms", paint <= 300)
        yield "Console first paint, cold cache", f"{paint:.0f} ms"
        time.sleep(3)
        more = broker.resident_mb() - without
        yield figures.verdict("more memory after that than without both listeners", "10 MB", f"{more:.1f} MB", more <= 10)
        yield "Memory added by the metrics and console listeners", f"{more:.1f} MB"
        create(broker.address, [f"t{n:05}" for n in range(TOPICS)])
        listed = statistics.median(opened("topics", "tbody tr")[1] for _ in range(TURNS))
        yield figures.verdict(f"until {TOPICS:,} topics are listed and searchable, nothing cached", "1,000 ms", f"{listed:,.0f} ms", listed <= 1000)
        yield f"Listing {TOPICS:,} topics in the console, cold cache", f"{listed:,.0f} ms"


def main(page):
    setup = figures.setup()
    with sync_playwright() as playwright:
        options = ["--no-sandbox", "--disable-gpu", "--disable-background-networking", "--host-resolver-rules=MAP * 127.0.0.1"]
        rows = list(pages(playwright.chromium.launch(executable_path=shutil.which("chromium"), args=options)))
    rows = [*scrapes(), *searches(), *rows]
    print(figures.verdicts(rows))
    figures.write_section(pathlib.Path(page), "console", rows, f"{setup}; medians of {TURNS} runs and of 21 scrapes")


if __name__ == "__main__":
    main(sys.argv[1])
