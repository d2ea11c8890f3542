"""Buckets for tiered storage: a directory, MinIO, SeaweedFS and Azurite on loopback, and a proxy in front of those that injects faults.

Each has `settings` for a node. They always name static keys and a loopback endpoint, so no node looks for credentials elsewhere.
"""
import base64
import collections
import contextlib
import email.utils
import hashlib
import hmac
import http.client
import http.server
import itertools
import os
import pathlib
import random
import re
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator

import needs
from ports import free_port
from processes import START_S, Background, Stoppable, wait_for

ACCESS_KEY, SECRET_KEY, REGION = "testkey", "testsecret", "us-east-1"
AZURE_ACCOUNT, AZURE_KEY = "account", base64.b64encode(SECRET_KEY.encode()).decode()

Response = collections.namedtuple("Response", "status headers body")
#: `target` is the path and the query.
Request = collections.namedtuple("Request", "method target")


class Directory:
    """A `file:///` bucket."""

    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.settings = {"remote.log.storage.url": f"file://{path}"}

    def keys(self, pattern: str = "") -> list[str]:
        """The keys in which the regular expression matches."""
        # Unlike `rglob`, `walk` tolerates a directory that is deleted meanwhile.
        keys = (str(pathlib.Path(parent, name).relative_to(self.path)) for parent, _, names in os.walk(self.path) for name in names)
        return sorted(key for key in keys if not key.startswith(".ringlog/") and re.search(pattern, key))

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Every request fails. A node that starts meanwhile creates an empty bucket, unless it has used a manifest before."""
        away = self.path.rename(self.path.with_name(f"{self.path.name}-away"))
        try:
            yield
        finally:
            away.rename(self.path)


class StoreServer(Background):
    """A server with its data in `directory`, and with its calls to the internet turned off."""

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory / "store.log")
        self.port, self.numbers = free_port(), itertools.count()
        self.address = f"127.0.0.1:{self.port}"

    def _start(self, line: list, environment: dict[str, str], request: Callable[[], Response]) -> None:
        """Waits until `request` succeeds."""
        def is_ready() -> bool:
            assert self.process.poll() is None, self.said()
            with contextlib.suppress(OSError):
                return request().status == 200
            return False

        self.spawn(line, cwd=self.log.parent, env={"HOME": str(self.log.parent), "PATH": os.environ["PATH"], **environment})
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.stop)
            wait_for(is_ready, START_S, what=f"the start of {type(self).__name__}")
            on_failure.pop_all()

    def new_bucket(self) -> S3Bucket | AzureContainer:
        return S3Bucket(self.address, f"bucket-{next(self.numbers)}").create()


class Minio(StoreServer):
    def __init__(self, directory: pathlib.Path, environment: dict[str, str] | None = None) -> None:
        super().__init__(directory)
        line = [needs.installed("minio/bin") / "minio", "server", directory / "minio", "--address", self.address]
        own = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off"}
        self._start(line, own | (environment or {}), lambda: signed_request(self.address, "GET", "/"))


class SeaweedFs(StoreServer):
    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory)
        self.grpc_ports = {part: free_port() for part in ("master", "volume", "filer", "s3")}
        line = [needs.installed("seaweedfs/bin") / "weed", "server", f"-dir={directory}", "-ip=127.0.0.1", "-master.telemetry=false",
                "-s3", f"-s3.port={self.port}", "-s3.port.iceberg=0", *(f"-{part}.port={free_port()}" for part in ("master", "volume", "filer")),
                *(f"-{part}.port.grpc={port}" for part, port in self.grpc_ports.items()),
                "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock",
                # Each bucket takes volumes of its own.
                "-master.volumeSizeLimitMB=64", "-volume.max=100", "-volume.minFreeSpace=100MiB"]
        self._start(line, {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}, lambda: signed_request(self.address, "GET", "/"))

    def stop(self) -> None:
        super().stop()
        # No option moves these sockets.
        for part, port in self.grpc_ports.items():
            pathlib.Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock").unlink(missing_ok=True)


class Azurite(StoreServer):
    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory)
        line = [needs.program("node"), needs.installed("azurite/node_modules") / ".bin/azurite-blob", "--blobHost", "127.0.0.1",
                "--blobPort", str(self.port), "--inMemoryPersistence", "--disableTelemetry", "--silent"]
        self._start(line, {"AZURITE_ACCOUNTS": f"{AZURE_ACCOUNT}:{AZURE_KEY}"}, lambda: azure_request(self.address, "GET", "", {"comp": "list"}))

    def new_bucket(self) -> AzureContainer:
        container = AzureContainer(self.address, f"bucket-{next(self.numbers)}")
        assert azure_request(self.address, "PUT", container.name, {"restype": "container"}).status == 201
        return container


class AzureContainer:
    """A container of the Azurite at `address`."""

    def __init__(self, address: str, name: str) -> None:
        self.address, self.name = address, name
        self.settings = {"remote.log.storage.url": f"az://{name}", "remote.log.storage.endpoint": f"http://{address}/{AZURE_ACCOUNT}",
                         "remote.log.storage.access.key.id": AZURE_ACCOUNT, "remote.log.storage.secret.access.key": AZURE_KEY}

    def keys(self, pattern: str = "") -> list[str]:
        """The keys in which the regular expression matches, among the first 5,000."""
        response = azure_request(self.address, "GET", self.name, {"restype": "container", "comp": "list"})
        assert response.status == 200, response
        return [key for key in re.findall("<Name>(.*?)</Name>", response.body.decode()) if re.search(pattern, key)]

    def forward(self, request: Request, headers: dict[str, str], body: bytes) -> Response:
        """Sends a node's request with its own signature."""
        return send_request(self.address, *request, headers, body)


class S3Bucket:
    """A bucket of the S3 server at `address`. It need not exist."""

    def __init__(self, address: str, name: str) -> None:
        self.address, self.name = address, name
        self.settings = {"remote.log.storage.url": f"s3://{name}", "remote.log.storage.endpoint": f"http://{address}",
                         "remote.log.storage.region": REGION, "remote.log.storage.access.key.id": ACCESS_KEY,
                         "remote.log.storage.secret.access.key": SECRET_KEY}

    def create(self) -> S3Bucket:
        self._call("PUT", "")
        return self

    def keys(self, pattern: str = "") -> list[str]:
        """The keys in which the regular expression matches."""
        keys = []
        while True:
            page = self._call("GET", f"?marker={urllib.parse.quote(keys[-1], safe='')}" if keys else "").decode()
            keys += re.findall("<Key>(.*?)</Key>", page)
            if "<IsTruncated>true" not in page:
                return [key for key in keys if re.search(pattern, key)]

    def get(self, key: str) -> bytes:
        return self._call("GET", f"/{key}")

    def put(self, key: str, body: bytes) -> None:
        self._call("PUT", f"/{key}", body)

    def forward(self, request: Request, headers: dict[str, str], body: bytes) -> Response:
        """Sends a node's request with a new signature, which does not cover the body. Over TLS, a node's does not either."""
        dropped = {"authorization", "host", "content-length", "x-amz-date", "x-amz-content-sha256"}
        return signed_request(self.address, *request, {name: value for name, value in headers.items() if name not in dropped}, body)

    def _call(self, method: str, rest: str, body: bytes = b"") -> bytes:
        response = signed_request(self.address, method, f"/{self.name}{rest}", body=body)
        assert response.status == 200, response
        return response.body


class BucketProxy(Stoppable):
    """Forwards requests to a bucket, and lists them in `requests`. A test may change its faults at any time:

    * `delay_s` delays each request;
    * `fails` is a regular expression for "METHOD TARGET". Matching requests get 503, and have no effect;
    * `delays_s` has further delays, by such expressions;
    * `loses` is another. The objects of matching PUTs are deleted before the response, which reports success (S3 only);
    * `corrupts` is another. Matching requests have one bit of their response's body flipped;
    * `damages` is another. Matching requests have one bit of their own body flipped;
    * `failure_rate` is the share of requests that get 503, half of them after they have taken effect;
    * `ignores_conditions` removes If-Match and If-None-Match from writes;
    * `rejects_quoted_etags` fails a condition that has quotes, as Ceph does.

    It signs each S3 request anew, so it does not check a node's credentials.
    """

    def __init__(self, bucket: S3Bucket | AzureContainer) -> None:
        self.bucket, self.requests = bucket, []
        self.delay_s, self.fails, self.corrupts, self.ignores_conditions = 0.0, None, None, False
        self.damages, self.failure_rate, self.rejects_quoted_etags, self._random = None, 0.0, False, random.Random(1)
        self.delays_s, self.loses = {}, None
        self._is_responsive = threading.Event()
        self._is_responsive.set()

        self._server = _Server(("127.0.0.1", free_port()), _Handler)
        self._server.proxy = self
        self.address = f"127.0.0.1:{self._server.server_port}"
        self.settings, self.keys = type(bucket)(self.address, bucket.name).settings, bucket.keys
        threading.Thread(target=self._server.serve_forever, args=[0.05], daemon=True).start()

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Every request gets 503."""
        self.fails = "."
        try:
            yield
        finally:
            self.fails = None

    @contextlib.contextmanager
    def hang(self) -> Iterator[None]:
        """Requests are held until the `with` ends. Then they take effect, even if their sender has given up."""
        self._is_responsive.clear()
        try:
            yield
        finally:
            self._is_responsive.set()

    def respond(self, request: Request, headers: dict[str, str], body: bytes) -> Response:
        def matches(pattern: str | None) -> bool:
            return pattern is not None and re.search(pattern, " ".join(request)) is not None

        # Chosen first, so that a test that has seen this request can change the delays for the next.
        own_delay_s = sum(seconds for pattern, seconds in list(self.delays_s.items()) if matches(pattern))
        self.requests.append(request)
        self._is_responsive.wait()
        time.sleep(self.delay_s + own_delay_s)
        failure = Response(503, [], b"<Error><Code>ServiceUnavailable</Code><Message>Injected failure</Message></Error>")
        draw = self._random.random()
        if matches(self.fails) or draw < self.failure_rate / 2:
            return failure
        if self.rejects_quoted_etags and '"' in headers.get("if-match", ""):
            return Response(412, [], b"<Error><Code>PreconditionFailed</Code></Error>")

        if self.ignores_conditions and request.method == "PUT":
            headers = {name: value for name, value in headers.items() if name not in ("if-match", "if-none-match")}
        response = self.bucket.forward(request, headers, flipped(body) if matches(self.damages) else body)
        if request.method == "PUT" and matches(self.loses):
            assert self.bucket.forward(Request("DELETE", request.target), {}, b"").status == 204
        if draw < self.failure_rate:
            return failure
        return response._replace(body=flipped(response.body)) if matches(self.corrupts) and response.body else response

    def stop(self) -> None:
        self._server.shutdown()
        self._server.server_close()


class _Server(http.server.ThreadingHTTPServer):
    request_queue_size = 256
    proxy: BucketProxy


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # Nodes time out, and get killed.
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def forward(self) -> None:
        size = int(self.headers.get("content-length", 0))
        body = self.rfile.read(size)
        if len(body) < size:
            raise ConnectionResetError
        response = self.server.proxy.respond(Request(self.command, self.path), {name.lower(): value for name, value in self.headers.items()}, body)

        self.send_response_only(response.status)
        for name, value in response.headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(response.body)))
        self.end_headers()
        self.wfile.write(response.body)

    do_GET = do_PUT = do_POST = do_DELETE = forward


def flipped(data: bytes) -> bytes:
    """With one bit in the middle flipped."""
    middle = len(data) // 2
    return data[:middle] + bytes([data[middle] ^ 1]) + data[middle + 1:]


def signed_request(address: str, method: str, target: str, headers: dict[str, str] | None = None, body: bytes = b"", service: str = "s3") -> Response:
    """A request with AWS Signature Version 4. `target` is already percent-encoded."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = [now[:8], REGION, service, "aws4_request"]
    payload = "UNSIGNED-PAYLOAD" if service == "s3" else hashlib.sha256(body).hexdigest()
    signed = {"host": address, "x-amz-content-sha256": payload, "x-amz-date": now}
    path, _, query = target.partition("?")
    query = urllib.parse.urlencode(sorted(urllib.parse.parse_qsl(query, keep_blank_values=True)), quote_via=urllib.parse.quote)
    canonical = "\n".join([method, path, query, *(f"{name}:{value}" for name, value in signed.items()), "", ";".join(signed), payload])
    text = "\n".join(["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])

    digest = f"AWS4{SECRET_KEY}".encode()
    for part in [*scope, text]:
        digest = hmac.digest(digest, part.encode(), "sha256")
    authorization = f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{'/'.join(scope)}, SignedHeaders={';'.join(signed)}, Signature={digest.hex()}"
    return send_request(address, method, target, {**(headers or {}), **signed, "authorization": authorization}, body)


def azure_request(address: str, method: str, container: str, query: dict[str, str]) -> Response:
    """A request without a body, signed with the account's key."""
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    path = f"/{AZURE_ACCOUNT}/{container}"
    # The request has none of the eleven standard headers that are signed.
    lines = [method, *[""] * 11, *map(":".join, headers.items()), f"/{AZURE_ACCOUNT}{path}", *map(":".join, sorted(query.items()))]
    signature = base64.b64encode(hmac.digest(base64.b64decode(AZURE_KEY), "\n".join(lines).encode(), "sha256")).decode()
    return send_request(address, method, f"{path}?{urllib.parse.urlencode(query)}", headers | {"authorization": f"SharedKey {AZURE_ACCOUNT}:{signature}"}, b"")


def send_request(address: str, method: str, target: str, headers: dict[str, str], body: bytes) -> Response:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=120)) as connection:
        connection.request(method, target, body, headers)
        response = connection.getresponse()
        return Response(response.status, response.getheaders(), response.read())
