import com.fasterxml.jackson.databind.*;
import java.io.*;
import java.lang.reflect.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.requests.*;

/**
 * Sends any request by Kafka's own classes. A line in is `[port, user, "API_NAME", version, {fields}]`, where the user logs in by PLAIN with
 * its name as its password; a line out is the answer as JSON.
 */
public class Wire {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Map<String, Socket> OPEN = new HashMap<>();

    @SuppressWarnings("unchecked")
    static Object make(Type type, JsonNode json) throws Exception {
        Class<?> raw = (Class<?>) (type instanceof ParameterizedType generic ? generic.getRawType() : type);
        if (json.isNull()) return null;
        if (raw.getSimpleName().equals("BaseRecords")) {
            for (String place : List.of("record.", "record.internal.")) {
                try {
                    var records = Class.forName("org.apache.kafka.common." + place + "MemoryRecords");
                    return records.getMethod("readableRecords", ByteBuffer.class).invoke(null, ByteBuffer.wrap(json.binaryValue()));
                } catch (ClassNotFoundException moved) {
                    // It is in the other package.
                }
            }
        }
        if (Collection.class.isAssignableFrom(raw)) {
            var all = raw == List.class ? new ArrayList<>() : (Collection<Object>) raw.getConstructor().newInstance();
            var item = ((ParameterizedType) (raw == List.class ? type : raw.getGenericSuperclass())).getActualTypeArguments()[0];
            for (var one : json) all.add(make(item, one));
            return all;
        }
        if (!json.isObject()) return JSON.treeToValue(json, raw);
        Object made = raw.getConstructor().newInstance();
        for (var field : json.properties()) {
            var setter = Arrays.stream(raw.getMethods()).filter(it -> it.getName().equalsIgnoreCase("set" + field.getKey())).findFirst();
            var method = setter.orElseThrow(() -> new NoSuchFieldException(raw + " " + field.getKey()));
            method.invoke(made, new Object[] {make(method.getGenericParameterTypes()[0], field.getValue())});
        }
        return made;
    }

    static Object ask(Socket socket, ApiKeys key, short version, JsonNode fields) throws Exception {
        var type = ApiMessageType.fromApiKey(key.id);
        var header = new RequestHeader(key, version, "wire", 1);
        var frame = RequestUtils.serialize(header.data(), header.headerVersion(), (Message) make(type.newRequest().getClass(), fields), version);
        socket.getOutputStream().write(ByteBuffer.allocate(4 + frame.remaining()).putInt(frame.remaining()).put(frame).array());
        var in = new DataInputStream(socket.getInputStream());
        var answer = AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header).data();
        var converter = Class.forName(answer.getClass().getName() + "JsonConverter");
        return converter.getMethod("write", answer.getClass(), short.class, boolean.class).invoke(null, answer, version, false);
    }

    public static void main(String[] args) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            var call = JSON.readTree(line);
            String user = call.get(1).asText(), id = call.get(0) + user;
            if (!OPEN.containsKey(id)) {
                var socket = new Socket("127.0.0.1", call.get(0).asInt());
                socket.setSoTimeout(20_000);
                ask(socket, ApiKeys.SASL_HANDSHAKE, (short) 1, JSON.valueToTree(Map.of("mechanism", "PLAIN")));
                ask(socket, ApiKeys.SASL_AUTHENTICATE, (short) 1, JSON.valueToTree(Map.of("authBytes", ("\0" + user + "\0" + user).getBytes())));
                OPEN.put(id, socket);
            }
            var key = call.get(2).isInt() ? ApiKeys.forId(call.get(2).asInt()) : ApiKeys.valueOf(call.get(2).asText());
            try {
                System.out.println(ask(OPEN.get(id), key, call.get(3).shortValue(), call.get(4)));
            } catch (EOFException | java.net.SocketTimeoutException none) {
                OPEN.remove(id);
                System.out.println(none instanceof EOFException ? "\"closed\"" : "\"silent\"");
            }
        }
    }
}
