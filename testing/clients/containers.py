"""Stands in for a container engine, and runs the image that `cargo xtask release` has built.

A container has its own network, mount and pid namespaces and a read-only root. Its entrypoint is process 1, runs as the image's user,
and is denied io_uring. There is no cgroup or DNS server.
"""
import concurrent.futures
import contextlib
import ctypes
import os
import pathlib
import shlex
import signal
import socket
import subprocess
import threading

import needs
import oci
import servers
from processes import START_S, Background, wait_for
from watched import http

PACKAGING = servers.ROOT / "packaging"
USER = 1000
CLONE_NEWNET = 0x40000000


def put_files(volume, files, mode):
    for file, text in files.items():
        (volume / file).write_bytes(text if isinstance(text, bytes) else text.encode())
        os.chown(volume / file, 0, USER), (volume / file).chmod(mode)


class Namespace:
    """Lives until `close`, or the end of this process."""

    def __init__(self, script="true"):
        line = ["unshare", "--net", "--mount", "--propagation", "private", "sh", "-ec", f"{script}\nip link set lo up\necho up\nexec cat"]
        self.holder = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.holder.stdout.readline() == b"up\n"
        self.enter = ["nsenter", "--net", "--mount", "--target", str(self.holder.pid)]

    def ip(self, *commands):
        subprocess.run([*self.enter, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, timeout=60, check=True)

    def call(self, function):
        """Calls `function` on a thread in this network. Its sockets, threads and processes stay there."""
        def inside():
            with open(f"/proc/{self.holder.pid}/ns/net") as network:
                assert ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) == 0
            return function()

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            return pool.submit(inside).result()

    def close(self):
        self.holder.communicate()


class Host(Namespace, contextlib.AbstractContextManager):
    """The bridge between the containers, and where their clients run."""

    ADDRESS = "10.0.0.1"

    def __init__(self, folder):
        needs.root("connect network namespaces")
        needs.network_namespace(), needs.program("ip"), needs.program("nsenter")
        self.image = oci.Image(needs.artifact("*.oci.tar"), folder / "image")
        self.folder, self.hosts, self.containers, self.listeners = folder, folder / "hosts", [], []
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.hosts.chmod(0o644)
        super().__init__(f"mount --bind {shlex.quote(str(self.hosts))} /etc/hosts")
        self.ip("link add bridge0 type bridge", f"address add {self.ADDRESS}/24 dev bridge0", "link set bridge0 up")

    def volume(self, name, files=None, mode=0o440):
        """A directory that the containers' group may use."""
        path = self.folder / "volumes" / name
        path.mkdir(parents=True)
        os.chown(path, 0, USER), path.chmod(0o770)
        put_files(path, files or {}, mode)
        return path

    def publish(self, address, container, port):
        """Forwards connections from an address of the host."""
        def copy(source, sink):
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    sink.sendall(data)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        def relay(client):
            with client, contextlib.suppress(OSError), socket.create_connection((container.address, port)) as server:
                back = threading.Thread(target=copy, args=(server, client), daemon=True)
                back.start(), copy(client, server), back.join()

        def accept():
            with listener, contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=relay, args=(listener.accept()[0],), daemon=True).start()

        listener = self.call(lambda: socket.create_server(address))
        self.listeners.append(listener)
        self.call(threading.Thread(target=accept, daemon=True).start)

    def http(self, *args, **options):
        """None if nothing responds."""
        with contextlib.suppress(OSError):
            return self.call(lambda: http(*args, **options))

    def kcat(self, server, *args, settings=None, stdin=""):
        options = [f"-X{key}={value}" for key, value in (settings or {}).items()]
        line = [*self.enter, needs.program("kcat"), "-b", server, *options, *args]
        return subprocess.run(line, input=stdin, capture_output=True, text=True, timeout=120, check=False)

    def __exit__(self, *_):
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
        for container in self.containers:
            container.kill(), container.close()
            print(f"--- {container.name}\n{container.said()[-3000:]}")
        self.close()


class Container(Namespace, Background):
    def __init__(self, host, name, environment, mounts, entrypoint=None, root_mode="ro"):
        """`mounts` has host directories by their paths in the container."""
        self.host, self.name, self.environment, self.config = host, name, environment, host.image.config
        self.entrypoint = entrypoint or self.config["Entrypoint"]
        number = len(host.containers) + 2
        self.address, self.layer = f"10.0.0.{number}", host.folder / f"layer-{number}"
        self.root = self.layer / "root"
        Background.__init__(self, host.folder / f"{number}.log")
        self.layer.mkdir(), self.log.touch()

        # An anonymous volume starts as a copy of the image's directory, with its owner.
        anonymous = {path: host.folder / f"volume-{number}-{index}" for index, path in enumerate(self.config["Volumes"]) if path not in mounts}
        for path, volume in anonymous.items():
            subprocess.run(["cp", "-a", f"{host.image.root}{path}", volume], check=True)
        Namespace.__init__(self, self.root_script(anonymous | mounts, root_mode))
        host.containers.append(self)

        host.ip(f"link add to{number} type veth peer name eth0 netns {self.holder.pid}", f"link set to{number} master bridge0 up")
        self.ip(f"address add {self.address}/24 dev eth0", "link set eth0 up")
        with open(host.hosts, "a") as hosts:
            hosts.write(f"{self.address} {name}\n")

    def root_script(self, mounts, root_mode):
        files = {"/etc/hosts": self.host.hosts, "/dev/null": "/dev/null", "/dev/urandom": "/dev/urandom"}
        steps = [["umask", "022"], ["mount", "-t", "tmpfs", "tmpfs", self.layer], ["cd", self.layer], ["mkdir", "upper", "work", "root"]]
        steps += [["mount", "-t", "overlay", "-o", f"lowerdir={self.host.image.root},upperdir=upper,workdir=work", "overlay", "root"], ["cd", "root"]]
        steps += [["mount", "-t", "proc", "proc", "proc"], ["mount", "-t", "sysfs", "-o", "ro", "sysfs", "sys"], ["ln", "-s", "/proc/self/fd", "dev/fd"]]
        for create, options, binds in [(["touch"], "bind,ro", files), (["mkdir", "-p"], "bind", mounts)]:
            for target, source in binds.items():
                steps += [[*create, f".{target}"], ["mount", "-o", options, source, f".{target}"]]
        steps.append(["mount", "-o", f"remount,bind,{root_mode}", self.root])
        return "\n".join(shlex.join(map(str, step)) for step in steps)

    def line(self, *args, namespaces=()):
        user, group = self.config["User"].split(":")
        inside = [f"--root={self.root}", f"--wd={self.config['WorkingDir']}", f"--setuid={user}", f"--setgid={group}"]
        variables = [*self.config["Env"], *(f"{name}={it}" for name, it in self.environment.items())]
        return [*self.enter, "unshare", *namespaces, *inside, "/usr/bin/env", "-i", *variables, *args]

    def exec(self, *args, stdin=""):
        return subprocess.run(self.line(*args), input=stdin, capture_output=True, text=True, timeout=120, check=False)

    def start(self):
        line = self.line(*self.entrypoint, namespaces=["--pid", "--fork", "--mount-proc"])
        return self.spawn(line, stdin=subprocess.DEVNULL, preexec_fn=oci.deny_io_uring)

    def init(self):
        """The host's id of process 1, as a list that is empty once it has ended. `process` is its parent, and exits with its code."""
        children = pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        wait_for(lambda: self.process.poll() is not None or children.read_text(), every=0.01)
        return [] if self.process.poll() is not None else [int(it) for it in children.read_text().split()]

    def signal(self, number, seconds):
        for pid in self.init():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        return self.process.wait(seconds)

    def terminate(self, seconds=START_S):
        return self.signal(signal.SIGTERM, seconds)

    def kill(self):
        if self.process:
            self.signal(signal.SIGKILL, START_S)

    def passes(self, path="/readyz", port=9404):
        """An HTTP probe from outside."""
        assert self.process.poll() is None, self.said()[-1000:]
        response = self.host.http(f"http://{self.address}:{port}{path}")
        return response is not None and response.status == 200

    def ready(self):
        wait_for(self.passes)

    def stop(self):
        assert self.terminate(90) in (0, 143)
