"""Buckets for tiered storage: a directory, MinIO on loopback, and a proxy in front of MinIO that injects faults.

Each has `settings` for a node. They always name static keys and a loopback endpoint, so no node looks for credentials elsewhere.
"""
import collections
import contextlib
import hashlib
import hmac
import http.client
import http.server
import itertools
import os
import pathlib
import re
import threading
import time
import urllib.parse
from collections.abc import Iterator

import needs
from ports import free_port
from processes import START_S, Background, Stoppable, wait_for

ACCESS_KEY, SECRET_KEY, REGION = "testkey", "testsecret", "us-east-1"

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


class Minio(Background):
    """A server with its data in `directory`, and with its calls to the internet turned off."""

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory / "minio.log")
        self.address, self.numbers = f"127.0.0.1:{free_port()}", itertools.count()
        line = [needs.installed("minio/bin") / "minio", "server", directory / "minio", "--address", self.address]
        self.spawn(line, env={"HOME": str(directory), "PATH": os.environ["PATH"], "MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY,
                              "MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off"})
        wait_for(self._is_ready, START_S, what="the start of MinIO")

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, self.said()
        with contextlib.suppress(OSError):
            return signed_request(self.address, "GET", "/").status == 200
        return False

    def new_bucket(self) -> "S3Bucket":
        return S3Bucket(self.address, f"bucket-{next(self.numbers)}").create()


class S3Bucket:
    """A bucket of the S3 server at `address`. It need not exist."""

    def __init__(self, address: str, name: str) -> None:
        self.address, self.name = address, name
        self.settings = {"remote.log.storage.url": f"s3://{name}", "remote.log.storage.endpoint": f"http://{address}",
                         "remote.log.storage.region": REGION, "remote.log.storage.access.key.id": ACCESS_KEY,
                         "remote.log.storage.secret.access.key": SECRET_KEY}

    def create(self) -> "S3Bucket":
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

    def _call(self, method: str, rest: str, body: bytes = b"") -> bytes:
        response = signed_request(self.address, method, f"/{self.name}{rest}", body=body)
        assert response.status == 200, response
        return response.body


class BucketProxy(Stoppable):
    """Forwards requests to a bucket, and lists them in `requests`. A test may change its faults at any time:

    * `delay_s` delays each request;
    * `fails` is a regular expression for "METHOD TARGET". Matching requests get 503, and have no effect;
    * `corrupts` is another. Matching requests have one bit of their response's body flipped;
    * `ignores_conditions` removes If-Match and If-None-Match from writes.

    It signs each request anew, so it does not check a node's credentials.
    """

    def __init__(self, bucket: S3Bucket) -> None:
        self.bucket, self.requests = bucket, []
        self.delay_s, self.fails, self.corrupts, self.ignores_conditions = 0.0, None, None, False
        self._is_responsive = threading.Event()
        self._is_responsive.set()

        self._server = _Server(("127.0.0.1", free_port()), _Handler)
        self._server.proxy = self
        self.address = f"127.0.0.1:{self._server.server_port}"
        self.settings, self.keys = S3Bucket(self.address, bucket.name).settings, bucket.keys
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

        self.requests.append(request)
        self._is_responsive.wait()
        time.sleep(self.delay_s)
        if matches(self.fails):
            return Response(503, [], b"<Error><Code>ServiceUnavailable</Code><Message>Injected failure</Message></Error>")

        dropped = {"authorization", "host", "content-length", "x-amz-date", "x-amz-content-sha256"}
        if self.ignores_conditions and request.method == "PUT":
            dropped |= {"if-match", "if-none-match"}
        response = signed_request(self.bucket.address, *request, {name: value for name, value in headers.items() if name not in dropped}, body)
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


def signed_request(address: str, method: str, target: str, headers: dict[str, str] | None = None, body: bytes = b"") -> Response:
    """A request with AWS Signature Version 4. `target` is already percent-encoded."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = [now[:8], REGION, "s3", "aws4_request"]
    signed = {"host": address, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
    path, _, query = target.partition("?")
    query = urllib.parse.urlencode(sorted(urllib.parse.parse_qsl(query, keep_blank_values=True)), quote_via=urllib.parse.quote)
    canonical = "\n".join([method, path, query, *(f"{name}:{value}" for name, value in signed.items()), "", ";".join(signed), "UNSIGNED-PAYLOAD"])
    text = "\n".join(["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])

    digest = f"AWS4{SECRET_KEY}".encode()
    for part in [*scope, text]:
        digest = hmac.digest(digest, part.encode(), "sha256")
    authorization = f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{'/'.join(scope)}, SignedHeaders={';'.join(signed)}, Signature={digest.hex()}"

    with contextlib.closing(http.client.HTTPConnection(address, timeout=120)) as connection:
        connection.request(method, target, body, {**(headers or {}), **signed, "authorization": authorization})
        response = connection.getresponse()
        return Response(response.status, response.getheaders(), response.read())
