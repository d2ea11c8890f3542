"""Makes the JVM's archive of Kafka's classes, parsed and verified, which halves what each of the suite's many JVMs costs to start.

It holds what a broker, a producer and a consumer load. A JVM that cannot use it starts without it.
"""
import os
import pathlib
import re
import subprocess
import tempfile

import servers


def loaded_classes(folder):
    os.environ["JAVA_TOOL_OPTIONS"] = f"-XX:DumpLoadedClassList={folder}/%p"
    kafka = servers.Kafka({"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0})
    try:
        at = ["--bootstrap-server", kafka.address, "--topic", "classes"]
        servers.java(servers.TOOLS["topics"], *at, "--create")
        servers.java("console-producer", *at, stdin="one\n")
        servers.java("console-consumer", *at, "--from-beginning", "--max-messages", 1)
    finally:
        kafka.terminate()
        kafka.stop()
        del os.environ["JAVA_TOOL_OPTIONS"]
    # Each JVM numbers its classes by itself.
    lines = (re.sub(r" id: \d+$", "", line) for file in folder.iterdir() for line in file.read_text().splitlines())
    return dict.fromkeys(line for line in lines if " id: " not in line)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        listed = pathlib.Path(name) / "all"
        listed.write_text("\n".join(loaded_classes(listed.parent)) + "\n")
        subprocess.run(["java", "-Xshare:dump", "-Xlog:disable", *servers.NATIVE_ACCESS, f"-XX:SharedClassListFile={listed}",
                        f"-XX:SharedArchiveFile={servers.CLASS_ARCHIVE}", "-cp", f"{servers.KAFKA_LIBS}/*"], check=True, timeout=300)
