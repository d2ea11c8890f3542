"""A Kerberos realm with MIT's KDC on loopback, the settings of brokers and clients in it, and a GSSAPI client for single tokens."""
import contextlib
import ctypes
import pathlib
import signal
import socket
import struct
from collections.abc import Iterator

import needs
import raw
import servers
from processes import Background

REALM = "EXAMPLE.TEST"
SERVICE = f"kafka/localhost@{REALM}"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


class Realm(Background):
    """Has the principals `kafka/localhost` and `alice`, with a keytab each. `environment` keeps a program from any other realm."""

    def __init__(self, folder: pathlib.Path, lifetime_s: int = 36_000, skew_s: int = 300, address: str = "127.0.0.1") -> None:
        super().__init__(folder / "kdc.log")
        self.folder, self.config, port = folder, folder / "krb5.conf", servers.free_port()
        self.kdc, self.admin = needs.installed("krb5-kdc/usr/bin"), needs.installed("krb5-admin-server/usr/bin")
        listeners = " ".join(f"{it}:{port}" for it in {"127.0.0.1", address})
        modules = next(self.kdc.parent.glob("lib/*/krb5/plugins/kdb"), "")
        self.config.write_text(f"""[libdefaults]
default_realm = {REALM}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
clockskew = {skew_s}
[realms]
{REALM} = {{
  kdc = {address}:{port}
  kdc_listen = {listeners}
  kdc_tcp_listen = {listeners}
  database_name = {folder}/principals
  key_stash_file = {folder}/stash
  max_life = {lifetime_s}s
  max_renewable_life = 1d
}}
[dbmodules]
db_module_dir = {modules}
[logging]
kdc = FILE:{folder}/requests.log
""")
        self.environment = {"KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": "/dev/null", "KRB5CCNAME": f"FILE:{folder}/cache",
                            "KRB5RCACHEDIR": str(folder)}
        self.run(self.kdc / "kdb5_util", "create", "-s", "-P", "master")
        self.add("kafka/localhost"), self.add("alice")
        self.spawn([self.kdc / "krb5kdc", "-n"], env=self.environment)
        servers.wait_for_port(port, self.process)

    def config_without_kdc(self) -> str:
        path = self.folder / "no-kdc.conf"
        path.write_text(self.config.read_text().split("[realms]")[0])
        return str(path)

    def run(self, *line: object) -> str:
        return servers.run(list(line), env=self.environment).stdout

    def kadmin(self, *words: object) -> str:
        return self.run(self.admin / "kadmin.local", *words)

    def keytab(self, name: str) -> pathlib.Path:
        return self.folder / f"{name.split('/')[0]}.keytab"

    def add(self, name: str) -> None:
        self.kadmin("addprinc", "-randkey", "-maxrenewlife", "1d", name)
        self.rotate(name)

    def rotate(self, name: str) -> None:
        """Gives the principal a new key, which its keytab has beside the old ones."""
        self.kadmin("ktadd", "-k", self.keytab(name), name)

    def kinit(self, name: str, *options: str) -> None:
        self.run(needs.program("kinit"), *options, "-k", "-t", self.keytab(name), name)

    def issued(self, kind: str, name: str) -> int:
        """How many tickets the principal has got: `AS_REQ` for its own logins, and `TGS_REQ` for services and renewals."""
        lines = (self.folder / "requests.log").read_text().splitlines()
        return sum(kind in line and "ISSUE" in line and f", {name}@{REALM} for " in line for line in lines)

    @contextlib.contextmanager
    def hanging(self) -> Iterator[None]:
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def jaas(self, name: str, keytab: pathlib.Path | None = None) -> str:
        options = f'useKeyTab=true storeKey=true keyTab="{keytab or self.keytab(name)}" principal="{name}@{REALM}"'
        return f"com.sun.security.auth.module.Krb5LoginModule required {options};"

    def listeners(self, *names: str) -> dict:
        """A broker's settings for these listeners. GSSAPI is the default of every setting that names a mechanism."""
        entries = {f"listener.name.{name.lower()}.gssapi.sasl.jaas.config": self.jaas("kafka/localhost") for name in names}
        return {"sasl.kerberos.service.name": "kafka", "sasl.kerberos.min.time.before.relogin": 1000, **entries}

    def client(self, name: str = "alice", settings: dict | None = None) -> pathlib.Path:
        """The properties file of a Java client, or of our commands. A setting of `None` is left out."""
        settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.kerberos.service.name": "kafka", "sasl.jaas.config": self.jaas(name),
                    "sasl.kerberos.min.time.before.relogin": 1000, **(settings or {})}
        path = self.folder / f"client-{abs(hash(str(settings)))}"
        return servers.write_properties(path, {key: value for key, value in settings.items() if value is not None})

    def kcat(self, port: int, ca: pathlib.Path | None = None) -> list[str]:
        """The start of kcat's command line, as alice."""
        needs.sasl_module("gssapiv2", "libsasl2-modules-gssapi-mit")
        settings = {"security.protocol": "SASL_SSL" if ca else "SASL_PLAINTEXT", "sasl.mechanism": "GSSAPI", "broker.address.family": "v4",
                    "sasl.kerberos.kinit.cmd": f"{needs.program('kinit')} -k -t {self.keytab('alice')} alice",
                    "sasl.kerberos.min.time.before.relogin": 2000, **({"ssl.ca.location": ca} if ca else {})}
        return [needs.program("kcat"), "-b", f"localhost:{port}", *(f"-X{key}={value}" for key, value in settings.items())]

    def java(self, line: list, *options: str) -> list:
        """A JVM's command line, in this realm."""
        return [line[0], f"-Djava.security.krb5.conf={self.config}", *options, *line[1:]]


class Buffer(ctypes.Structure):
    """A buffer of RFC 2744. On a little-endian machine it also serves as an OID, whose length has 32 bits."""

    _fields_ = [("length", ctypes.c_size_t), ("value", ctypes.c_char_p)]


class Login:
    """One GSSAPI exchange with the tickets of the default cache, message by message."""

    PRINCIPAL_NAME = bytes.fromhex("2a864886f71201020201")

    def __init__(self, service: str = SERVICE) -> None:
        self.library, self.context, name = ctypes.CDLL("libgssapi_krb5.so.2"), ctypes.c_void_p(), ctypes.c_void_p()
        self.call("import_name", service.encode(), self.PRINCIPAL_NAME, ctypes.byref(name))
        self.ticket = self.call("init_sec_context", None, ctypes.byref(self.context), name, None, 32, 0, None, None, None, ..., None, None)

    def call(self, function: str, *arguments: object) -> bytes:
        """`...` stands for the output buffer, whose contents are returned."""
        out, minor = Buffer(), ctypes.c_uint32()
        buffers = [out if it is ... else Buffer(len(it), it) if isinstance(it, bytes) else it for it in arguments]
        major = getattr(self.library, f"gss_{function}")(ctypes.byref(minor), *(ctypes.byref(it) if isinstance(it, Buffer) else it for it in buffers))
        assert major == 0, (function, major, minor)
        return ctypes.string_at(ctypes.c_void_p.from_buffer(out, Buffer.value.offset), out.length)

    def choice(self, offer: bytes, text: bytes = b"\1\0\0\0") -> bytes:
        assert self.call("unwrap", self.context, offer, ..., None, None) == b"\1\0\0\0"
        return self.call("wrap", self.context, 0, 0, text, None, ...)


def handshake(port: int, version: int = 1) -> socket.socket:
    sock = socket.create_connection(("127.0.0.1", port), 60)
    raw.send(sock, 17, version, raw.string("GSSAPI"))
    assert raw.response(sock).take("h") == 0
    return sock


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def send_token(sock: socket.socket, token: bytes) -> None:
    raw.send(sock, 36, 1, sized(token))


def challenge(sock: socket.socket) -> bytes | str | None:
    """The broker's next token, its error message, or `None` if it closes the connection without a response."""
    if not sock.recv(1, socket.MSG_PEEK):
        return None
    reader = raw.response(sock)
    code, message, size = reader.take("h"), reader.string(), reader.take("i")
    return message if code else reader.data[reader.at:reader.at + size]


def exchange(sock: socket.socket, token: bytes) -> bytes | str | None:
    send_token(sock, token)
    return challenge(sock)
