"""Stands in for a container engine. A container has its own network namespace and a read-only root with the image's scripts, and runs as its user.

The rest of the root is the host's /usr. There is no image build, seccomp profile, cgroup or DNS server.
"""
import concurrent.futures
import contextlib
import ctypes
import os
import shlex
import shutil
import socket
import subprocess
import threading

import needs
import servers
from ours import command, wait_for
from processes import Background
from watched import http

PACKAGING = servers.ROOT / "packaging"
USER = 1000
CLONE_NEWNET = 0x40000000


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
        for file, text in (files or {}).items():
            (path / file).write_text(text)
            os.chown(path / file, 0, USER), (path / file).chmod(mode)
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
    def __init__(self, host, name, environment, mounts, entrypoint=("container-start",)):
        """`mounts` has host directories by their paths in the container."""
        self.host, self.name, self.environment, self.entrypoint = host, name, environment, entrypoint
        number = len(host.containers) + 2
        self.address, self.root = f"10.0.0.{number}", host.folder / f"root-{number}"
        Background.__init__(self, host.folder / f"{number}.log")
        self.root.mkdir(), self.log.touch()
        Namespace.__init__(self, self.root_script(mounts))
        host.containers.append(self)

        host.ip(f"link add to{number} type veth peer name eth0 netns {self.holder.pid}", f"link set to{number} master bridge0 up")
        self.ip(f"address add {self.address}/24 dev eth0", "link set eth0 up")
        with open(host.hosts, "a") as hosts:
            hosts.write(f"{self.address} {name}\n")

    def root_script(self, mounts):
        [copied] = (line.split()[1:-1] for line in (PACKAGING / "Containerfile").read_text().splitlines() if line.startswith("COPY packaging/"))
        files = {f"/image/{os.path.basename(it)}": servers.ROOT / it for it in copied}
        files |= {"/image/ringlog": os.path.abspath(command()[0]), "/etc/hosts": self.host.hosts, "/dev/null": "/dev/null", "/dev/urandom": "/dev/urandom"}
        system = {it: it for it in ("/usr", "/bin", "/lib", "/lib64") if os.path.exists(it)}

        steps = [["umask", "022"], ["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", self.root], ["cd", self.root]]
        steps += [["mkdir", "image", "etc", "dev", "proc"], ["mount", "-t", "proc", "proc", "proc"]]
        for create, options, binds in [(["touch"], "bind,ro", files), (["mkdir"], "bind,ro", system), (["mkdir", "-p"], "bind", mounts)]:
            for target, source in binds.items():
                steps += [[*create, f".{target}"], ["mount", "-o", options, source, f".{target}"]]
        steps.append(["mount", "-o", "remount,ro", self.root])
        return "\n".join(shlex.join(map(str, step)) for step in steps)

    def line(self, *args):
        variables = {"PATH": "/image:/usr/bin:/bin", "RINGLOG_CONTAINER": 1, **self.environment}
        chroot = shutil.which("chroot") or "/usr/sbin/chroot"
        return [*self.enter, chroot, f"--userspec={USER}:{USER}", self.root, "/usr/bin/env", "-i", *(f"{name}={it}" for name, it in variables.items()), *args]

    def exec(self, *args):
        return subprocess.run(self.line(*args), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)

    def start(self):
        return self.spawn(self.line(*self.entrypoint), stdin=subprocess.DEVNULL)

    def passes(self, path="/readyz", port=9404):
        """An HTTP probe from outside."""
        assert self.process.poll() is None, self.said()[-1000:]
        response = self.host.http(f"http://{self.address}:{port}{path}")
        return response is not None and response.status == 200

    def ready(self):
        wait_for(self.passes)

    def stop(self):
        assert self.terminate(90) in (0, 143)
