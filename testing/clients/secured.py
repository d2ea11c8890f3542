"""Certificates as openssl and keytool make them, an OAuth provider, and a broker with a listener for each way to come in."""
import base64
import http.server
import json
import shlex
import subprocess
import threading
import time

import needs
import servers
from ours import ours

PASSWORD = "s3cret-of-alice"
STORE_PASSWORD = "s3cret-of-stores"
MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]
MODULES = {"PLAIN": "plain.PlainLoginModule", "SCRAM": "scram.ScramLoginModule", "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule"}
#: Protocol, version of TLS, and whether clients show a certificate.
LISTENERS = {"OPEN": ("SSL", "1.3", False), "OLD": ("SSL", "1.2", True), "NEW": ("SSL", "1.3", True), "CLEAR": ("SASL_PLAINTEXT", None, False),
             "SASLOLD": ("SASL_SSL", "1.2", False), "SASLNEW": ("SASL_SSL", "1.3", True)}


def run(folder, line, stdin=None):
    needs.program(line.split()[0])
    return subprocess.run(shlex.split(line), cwd=folder, input=stdin, check=True, capture_output=True).stdout


def issue(folder, name, subject, hosts="IP:127.0.0.1", authority="ca", is_authority=False):
    """NAME.pem with a key and a certificate; the authority is made if it is not there."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90"
    if not (folder / f"{authority}.pem").exists():
        run(folder, f"{new} -keyout {authority}.key -out {authority}.pem -subj /CN={authority} -addext keyUsage=keyCertSign")
    run(folder, f"{new} -CA {authority}.pem -CAkey {authority}.key -keyout new.pem -out new.pem -subj {subject} "
                f"-addext subjectAltName={hosts} -addext basicConstraints=CA:{str(is_authority).upper()}")
    return (folder / "new.pem").rename(folder / f"{name}.pem")


def jaas(mechanism, options):
    return f"org.apache.kafka.common.security.{MODULES[mechanism.split('-')[0]]} required {options};"


def url64(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


class Provider(http.server.ThreadingHTTPServer):
    """Tells its keys, and gives everybody a token of alice."""

    def __init__(self, folder):
        provider = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def answer(self, document):
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps(document).encode())

            def do_GET(self):
                provider.fetches += 1
                self.send_error(503) if provider.is_down else self.answer({"keys": provider.keys})

            def do_POST(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                self.answer({"access_token": provider.token()})

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.folder, self.url, self.fetches = folder, f"http://127.0.0.1:{self.server_port}/", 0
        self.is_down = False
        self.rotate("first")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def rotate(self, name):
        run(self.folder, f"openssl genrsa -out {name}.rsa 2048")
        modulus = run(self.folder, f"openssl rsa -in {name}.rsa -noout -modulus").decode().strip().split("=")[1]
        self.keys = [{"kty": "RSA", "kid": name, "use": "sig", "n": url64(bytes.fromhex(modulus)), "e": "AQAB"}]

    def token(self, header=None, **claims):
        name, now = self.keys[0]["kid"], int(time.time())
        signed = ".".join([url64({"alg": "RS256", "kid": name, **(header or {})}),
                           url64({"sub": "alice", "aud": "kafka", "iss": "provider", "iat": now, "exp": now + 900, **claims})])
        return f"{signed}.{url64(run(self.folder, f'openssl dgst -sha256 -sign {name}.rsa', signed.encode()))}"


class Secured(servers.Ringlog):
    """Alice may use the topic `secure`; admin may do everything, and so may who comes to OPEN."""

    transport = "tcp"

    def __init__(self, folder):
        self.home, self.provider, self.ports = folder, Provider(folder), {name: servers.free_port() for name in LISTENERS}
        issue(folder, "broker", "/CN=broker"), issue(folder, "alice", "/O=Org/CN=Alice")
        run(folder, f"openssl pkcs12 -export -in broker.pem -out broker.p12 -passout pass:{STORE_PASSWORD}")
        keytool = "keytool -J-XX:TieredStopAtLevel=1 -J-XX:-UsePerfData -noprompt"
        run(folder, f"{keytool} -importkeystore -srckeystore broker.p12 -srcstorepass {STORE_PASSWORD} -srcalias 1 -destkeystore broker.jks "
                    f"-deststoretype JKS -deststorepass {STORE_PASSWORD} -destkeypass other-{STORE_PASSWORD}")
        run(folder, f"{keytool} -importcert -file ca.pem -keystore trusted.jks -storepass {STORE_PASSWORD}")
        (folder / "secrets").write_text(f"store={STORE_PASSWORD}\n")
        (folder / "key").write_text(f"other-{STORE_PASSWORD}\n")
        (folder / "jaas").write_text(f'KafkaServer {{\n  {jaas("PLAIN", f"user_alice={PASSWORD!r} user_admin={PASSWORD!r}")}\n}};\n')
        settings = {
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in self.ports.items()),
            "listener.security.protocol.map": ",".join(f"{name}:{way[0]}" for name, way in LISTENERS.items()),
            "config.providers": "file,dir,env",
            **{f"config.providers.{name}.class": f"org.apache.kafka.common.config.provider.{kind}ConfigProvider"
               for name, kind in [("file", "File"), ("dir", "Directory"), ("env", "EnvVar")]},
            "ssl.keystore.location": folder / "broker.p12", "ssl.keystore.password": f"${{file:{folder}/secrets:store}}",
            "ssl.truststore.location": folder / "trusted.jks", "ssl.truststore.password": "${env:STORE_PASSWORD}",
            "listener.name.old.ssl.keystore.location": folder / "broker.jks", "listener.name.old.ssl.key.password": f"${{dir:{folder}:key}}",
            "listener.name.new.ssl.keystore.location": folder / "broker.pem", "listener.name.new.ssl.truststore.location": folder / "ca.pem",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*?),O=Org$/$1/L",
            "sasl.enabled.mechanisms": ",".join(MECHANISMS), "sasl.oauthbearer.jwks.endpoint.url": self.provider.url,
            "sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "provider",
            "listener.name.clear.connections.max.reauth.ms": 2000, "delegation.token.secret.key": "s3cret-of-tokens",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin;User:ANONYMOUS",
            "quota.window.num": 2,
        }
        for name, (_, version, has_certificates) in LISTENERS.items():
            settings |= {f"listener.name.{name.lower()}.ssl.enabled.protocols": f"TLSv{version}"} if version else {}
            settings |= {f"listener.name.{name.lower()}.ssl.client.auth": "required"} if has_certificates else {}
        (folder / "format").write_text(f"log.dirs={folder / 'data'}\n")
        ours("kafka-storage", "format", "-c", folder / "format", "--add-scram", f"SCRAM-SHA-256=[name=alice,password={PASSWORD}]")
        self.environment = {"STORE_PASSWORD": STORE_PASSWORD, "KAFKA_OPTS": f"-Djava.security.auth.login.config={folder}/jaas", "RUST_LOG": "debug"}
        super().__init__(["--shards", "2"], data=folder / "data", port=self.ports["OPEN"], settings=settings)
        self.admin("topics", "create", "secure")
        self.admin("acls", "allow", "alice", "producer,consumer", "--topic", "secure", "--group", "*")
        self.admin("kafka-configs", "--alter", "--user", "alice", "--add-config", f"SCRAM-SHA-512=[password={PASSWORD}]")

    def way(self, listener, mechanism=None, **other):
        protocol, version, has_certificates = LISTENERS[listener]
        return {"address": f"127.0.0.1:{self.ports[listener]}", "protocol": protocol, "mechanism": mechanism, "password": PASSWORD,
                "ca": version and str(self.home / "ca.pem"), "certificate": str(self.home / "alice.pem") if has_certificates else None,
                "token": self.provider.token() if mechanism == "OAUTHBEARER" else None, **other}

    def ways(self):
        return [self.way(name, mechanism) for name, way in LISTENERS.items() for mechanism in (MECHANISMS if "SASL" in way[0] else [None])]

    def file(self, way):
        """The properties of Java's clients, and of ours."""
        settings = {"bootstrap.servers": way["address"], "security.protocol": way["protocol"], "socket.connection.setup.timeout.ms": 30_000}
        settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": way["ca"]} if way["ca"] else {}
        settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": way["certificate"]} if way["certificate"] else {}
        if way["mechanism"]:
            settings |= {"sasl.mechanism": way["mechanism"], "sasl.jaas.config": jaas(way["mechanism"], f'username="alice" password="{way["password"]}"')}
        if way["token"]:
            settings |= {"sasl.oauthbearer.token.endpoint.url": self.provider.url, "sasl.oauthbearer.client.credentials.client.id": "id",
                         "sasl.oauthbearer.client.credentials.client.secret": "secret",
                         "sasl.login.callback.handler.class": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"}
        path = self.home / f"client-{abs(hash(str(settings)))}"
        servers.write_properties(path, settings)
        return path

    def ours(self, way, *words, **options):
        return ours(*words, "--bootstrap-server", way["address"], "--command-config", self.file(way), **options)

    def admin(self, *words, **options):
        return self.ours(self.way("OPEN"), *words, **options)
