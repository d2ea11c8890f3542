package ringlog.kafkatests;

import com.sun.net.httpserver.Headers;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.server.log.remote.storage.RemoteStorageException;

/**
 * A bucket in memory, with as much of S3 as Ringlog uses. A node's access key is its id, so that {@link TieredStorageFacade}
 * learns who made each request. One thread serves all requests, which makes conditional writes atomic.
 */
final class S3Server implements AutoCloseable {
    private static final String BUCKET = "kafka-tests";

    private record StoredObject(byte[] bytes, String etag) {}

    private record Response(int status, byte[] body) {
        static final Response EMPTY = new Response(200, new byte[0]);

        static Response xml(int status, String text) {
            return new Response(status, text.getBytes(StandardCharsets.UTF_8));
        }

        static Response error(int status, String code) {
            return xml(status, "<Error><Code>" + code + "</Code></Error>");
        }
    }

    private final TieredStorageFacade observer;
    private final HttpServer server;
    private final NavigableMap<String, StoredObject> objects = new TreeMap<>();
    private long writeCount;

    S3Server(TieredStorageFacade observer) throws IOException {
        this.observer = observer;
        // Otherwise each body waits 40 ms for the acknowledgement of its headers.
        System.setProperty("sun.net.httpserver.nodelay", "true");
        server = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
        server.createContext("/" + BUCKET, this::handle);
        server.start();
    }

    Map<String, String> nodeProperties(int id) {
        return Map.of(
            "remote.log.storage.url", "s3://" + BUCKET,
            "remote.log.storage.endpoint", "http://127.0.0.1:" + server.getAddress().getPort(),
            "remote.log.storage.path.style", "true",
            "remote.log.storage.region", "us-east-1",
            "remote.log.storage.access.key.id", String.valueOf(id),
            "remote.log.storage.secret.access.key", "unchecked");
    }

    @Override
    public void close() {
        server.stop(0);
    }

    private void handle(HttpExchange exchange) throws IOException {
        try (exchange) {
            Response response = respond(exchange);
            exchange.sendResponseHeaders(response.status(), response.body().length == 0 ? -1 : response.body().length);
            exchange.getResponseBody().write(response.body());
        } catch (RemoteStorageException | RuntimeException error) {
            Observations.crash("the bucket failed at " + exchange.getRequestMethod() + " " + exchange.getRequestURI() + ": " + error);
        }
    }

    private Response respond(HttpExchange exchange) throws IOException, RemoteStorageException {
        String authorization = exchange.getRequestHeaders().getFirst("Authorization");
        int node = Integer.parseInt(authorization.replaceFirst(".*Credential=(\\d+)/.*", "$1"));
        String key = exchange.getRequestURI().getPath().replaceFirst("/" + BUCKET + "/?", "");
        return switch (exchange.getRequestMethod()) {
            case "PUT" -> put(node, key, exchange);
            case "GET" -> key.isEmpty() ? list(exchange.getRequestURI().getRawQuery()) : get(node, key, exchange);
            case "DELETE" -> delete(node, key);
            default -> throw new UnsupportedOperationException("unknown method");
        };
    }

    private Response put(int node, String key, HttpExchange exchange) throws IOException, RemoteStorageException {
        byte[] bytes = exchange.getRequestBody().readAllBytes();
        Headers request = exchange.getRequestHeaders();
        StoredObject old = objects.get(key);
        if ((request.containsKey("If-None-Match") && old != null)
            || (request.containsKey("If-Match") && (old == null || !old.etag().equals(request.getFirst("If-Match"))))) {
            return Response.error(412, "PreconditionFailed");
        }

        StoredObject object = new StoredObject(bytes, "\"" + ++writeCount + "\"");
        objects.put(key, object);
        if (old == null) {
            observer.created(node, key, bytes);
        }
        exchange.getResponseHeaders().set("ETag", object.etag());
        return Response.EMPTY;
    }

    private Response get(int node, String key, HttpExchange exchange) throws IOException, RemoteStorageException {
        StoredObject object = objects.get(key);
        if (object == null) {
            return Response.error(404, "NoSuchKey");
        }
        exchange.getResponseHeaders().set("ETag", object.etag());

        int size = object.bytes().length;
        String range = exchange.getRequestHeaders().getFirst("Range");
        if (range == null) {
            observer.read(node, key, 0);
            return new Response(200, object.bytes());
        }
        String[] bounds = range.replace("bytes=", "").split("-");
        int first = Integer.parseInt(bounds[0]);
        int last = Math.min(Integer.parseInt(bounds[1]), size - 1);
        observer.read(node, key, first);
        exchange.getResponseHeaders().set("Content-Range", "bytes %d-%d/%d".formatted(first, last, size));
        return new Response(206, Arrays.copyOfRange(object.bytes(), first, last + 1));
    }

    /** Returns one page, however long. Ringlog's keys need no escaping. */
    private Response list(String query) {
        Map<String, String> parameters = Stream.of(query.split("&")).map(pair -> pair.split("=", 2))
            .collect(Collectors.toMap(pair -> pair[0], pair -> URLDecoder.decode(pair[1], StandardCharsets.UTF_8)));
        String contents = objects.tailMap(parameters.getOrDefault("start-after", ""), false).entrySet().stream()
            .filter(entry -> entry.getKey().startsWith(parameters.getOrDefault("prefix", "")))
            .map(entry -> "<Contents><Key>%s</Key><Size>%d</Size><LastModified>1970-01-01T00:00:00Z</LastModified></Contents>"
                .formatted(entry.getKey(), entry.getValue().bytes().length))
            .collect(Collectors.joining());
        return Response.xml(200, "<ListBucketResult>" + contents + "</ListBucketResult>");
    }

    private Response delete(int node, String key) throws RemoteStorageException {
        if (objects.remove(key) != null) {
            observer.deleted(node, key);
        }
        return new Response(204, new byte[0]);
    }
}
