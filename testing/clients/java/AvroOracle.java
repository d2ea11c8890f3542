import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.node.TextNode;
import com.fasterxml.jackson.databind.util.RawValue;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Random;
import java.util.Set;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * AvroOracle SEED COUNT: prints COUNT pairs of generated schemas as JSON lines, with Apache Avro's verdict and printed forms. A generated
 * schema that Avro refuses gets an extra line.
 *
 * <p>A model is an array of named types, which refer to each other by index. The first one is the root. Rendering defines each type at its
 * first use, so a mutation can move a definition or create a cycle.
 */
public class AvroOracle {
    static final ObjectMapper JSON = new ObjectMapper();
    static final int TYPES = 6;
    static final String[] PRIMITIVES = {"null", "boolean", "int", "long", "float", "double", "bytes", "string"};
    static final String[] NAMESPACES = {"shop", "shop", "shop.eu", ""};
    static final String[] VALUES = {"1.50", "1e7", "-0.0", "25E-5", "-0", "true", "null", "\"\\u001f\\n\\\"/\\u00e9\"", "{\"z\":[1,2.0],\"a\":{}}"};
    static Random random;

    public static void main(String[] args) throws Exception {
        random = new Random(Long.parseLong(args[0]));
        for (int left = Integer.parseInt(args[1]); left > 0; ) {
            ArrayNode original = JSON.createArrayNode();
            for (int index = 0; index < TYPES; index++) original.add(named(index));
            ArrayNode changed = original.deepCopy();
            for (int count = 1 + random.nextInt(6); count > 0; count--) mutate(changed);

            JsonNode root = chance(8) ? type(0) : JSON.valueToTree(0);
            boolean isForward = chance(2);
            String readerText = render(root, isForward ? original : changed, "", new HashSet<>()).toString();
            String writerText = render(root, isForward ? changed : original, "", new HashSet<>()).toString();
            Schema reader = parse(readerText), writer = parse(writerText);
            if (reader == null || writer == null || reader.toString().equals(writer.toString())) continue;
            print(JSON.createObjectNode().put("reader", readerText).put("writer", writerText).put("compatible", isCompatible(reader, writer))
                .put("reader_printed", reader.toString()).put("writer_printed", writer.toString()));
            left--;
        }
    }

    static Schema parse(String text) throws Exception {
        try {
            return new Schema.Parser().parse(text);
        } catch (AvroRuntimeException refused) {
            // Avro fails to check a valid default against a record that encloses it. Ringlog accepts such a schema.
            if (!refused.getMessage().contains("fields not set yet")) print(JSON.createObjectNode().put("invalid", text));
            return null;
        }
    }

    static boolean isCompatible(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
                == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
        } catch (AvroRuntimeException ambiguousAlias) {
            return false;
        }
    }

    static void print(JsonNode line) throws Exception {
        System.out.write(JSON.writeValueAsBytes(line));
        System.out.write('\n');
    }

    static ObjectNode named(int index) throws Exception {
        ObjectNode type = annotated().put("name", "T" + index).put("namespace", pick(NAMESPACES));
        switch (index == 0 ? 0 : random.nextInt(5)) {
            case 0, 1 -> {
                ArrayNode fields = type.put("type", chance(10) ? "error" : "record").putArray("fields");
                for (int count = 1 + random.nextInt(4); count > 0; count--) fields.add(field("f" + count));
            }
            case 2, 3 -> {
                type.put("type", "enum").putArray("symbols").add("A").add("B").add("C");
                if (chance(3)) type.put("default", "A");
            }
            default -> type.put("type", "fixed").put("size", 1 + random.nextInt(3));
        }
        return type;
    }

    static ObjectNode field(String name) throws Exception {
        ObjectNode field = annotated().put("name", name).put("default", chance(2)).set("type", type(0));
        return chance(8) ? field.put("order", pick("ascending", "descending", "IGNORE")) : field;
    }

    static JsonNode type(int depth) throws Exception {
        return switch (random.nextInt(depth > 2 ? 6 : 10)) {
            case 0, 1 -> new TextNode(pick(PRIMITIVES));
            case 2 -> annotated().put("type", pick(PRIMITIVES));
            case 3, 4, 5 -> JSON.valueToTree(random.nextInt(TYPES));
            case 6 -> annotated().put("type", "array").set("items", type(depth + 1));
            case 7 -> annotated().put("type", "map").set("values", type(depth + 1));
            default -> {
                ArrayNode union = JSON.createArrayNode();
                Set<String> labels = new HashSet<>();
                for (int count = random.nextInt(5); count > 0; count--) {
                    JsonNode branch = type(depth + 1);
                    if (!branch.isArray() && labels.add((branch.isObject() ? branch.get("type") : branch).asText())) union.add(branch);
                }
                yield union;
            }
        };
    }

    /** An object with members that affect only the printed form. */
    static ObjectNode annotated() throws Exception {
        ObjectNode object = JSON.createObjectNode();
        while (chance(5)) object.putRawValue(pick("z", "connect.name", "a"), new RawValue(pick(VALUES)));
        if (chance(12)) object.put("logicalType", pick("date", "timestamp-millis", "uuid", "unknown"));
        return chance(8) ? object.put("doc", "a\ttext") : object;
    }

    static void mutate(ArrayNode model) throws Exception {
        int index = chance(3) ? 0 : random.nextInt(TYPES);
        ObjectNode type = (ObjectNode) model.get(index);
        if (chance(5)) {
            String name = type.get("name").asText();
            if (!chance(3)) type.putArray("aliases").add(chance(2) ? name : pick("shop.", "shop.eu.") + name);
            if (!chance(3)) type.put("name", "U" + index);
            if (chance(2)) type.put("namespace", pick(NAMESPACES));
        } else if (chance(20)) {
            model.set(index, named(index));
        } else if (type.get("fields") instanceof ArrayNode fields) {
            mutateFields(fields);
        } else if (type.get("symbols") instanceof ArrayNode symbols) {
            switch (random.nextInt(3)) {
                case 0 -> symbols.add("S" + random.nextInt(20));
                case 1 -> symbols.remove(symbols.size() - 1);
                default -> type.put("default", "B");
            }
        } else {
            type.put("size", random.nextInt(4));
        }
    }

    static void mutateFields(ArrayNode fields) throws Exception {
        if (fields.isEmpty() || chance(5)) {
            fields.insert(random.nextInt(fields.size() + 1), field("g" + random.nextInt(20)));
            return;
        }
        int position = random.nextInt(fields.size());
        ObjectNode field = (ObjectNode) fields.get(position);
        switch (random.nextInt(8)) {
            case 0 -> fields.remove(position);
            case 1 -> fields.add(fields.remove(position));
            case 2 -> field.put("default", !field.get("default").asBoolean());
            case 3 -> {
                field.putArray("aliases").add(chance(4) ? "f1" : field.get("name").asText());
                field.put("name", "h" + random.nextInt(20));
            }
            default -> field.set("type", mutated(field.get("type")));
        }
    }

    static JsonNode mutated(JsonNode type) throws Exception {
        if (type instanceof ArrayNode union && !union.isEmpty()) {
            int position = random.nextInt(union.size());
            return switch (random.nextInt(4)) {
                case 0 -> union.get(position);
                case 1 -> union.insert(position, type(3));
                case 2 -> union.add(mutated(union.remove(position)));
                default -> {
                    union.remove(position);
                    yield union;
                }
            };
        }
        for (String key : List.of("items", "values")) {
            if (type.has(key) && !chance(4)) return ((ObjectNode) type).set(key, mutated(type.get(key)));
        }
        if (chance(3)) return JSON.createArrayNode().add("null").add(type);
        return type.isTextual() ? new TextNode(pick("int", "long", "float", "double", "bytes", "string")) : type(2);
    }

    static JsonNode render(JsonNode type, ArrayNode model, String namespace, Set<Integer> defined) throws Exception {
        if (type.isInt()) return renderNamed(type.asInt(), model, namespace, defined);
        if (type.isArray()) {
            List<JsonNode> branches = new ArrayList<>();
            for (JsonNode branch : type) branches.add(render(branch, model, namespace, defined));
            return JSON.createArrayNode().addAll(branches);
        }
        JsonNode copy = type.deepCopy();
        for (String key : List.of("items", "values")) {
            if (type.has(key)) ((ObjectNode) copy).set(key, render(type.get(key), model, namespace, defined));
        }
        return copy;
    }

    static JsonNode renderNamed(int index, ArrayNode model, String enclosing, Set<Integer> defined) throws Exception {
        ObjectNode type = model.get(index).deepCopy();
        String name = type.get("name").asText(), namespace = type.get("namespace").asText();
        String full = namespace.isEmpty() ? name : namespace + "." + name;
        if (!defined.add(index)) return new TextNode(namespace.equals(enclosing) && chance(2) ? name : full);

        if (namespace.equals(enclosing) && chance(2)) type.remove("namespace");
        else if (!namespace.isEmpty() && chance(3)) type.put("name", full).put("namespace", "ignored");
        for (JsonNode item : type.path("fields")) {
            ObjectNode field = (ObjectNode) item;
            JsonNode value = field.remove("default").asBoolean() ? defaultOf(field.get("type"), model) : null;
            if (value != null) field.set("default", value);
            field.set("type", render(field.get("type"), model, namespace, defined));
        }
        return type;
    }

    /** Null for a record. Rarely, the value has the wrong type. */
    static JsonNode defaultOf(JsonNode type, ArrayNode model) throws Exception {
        if (type.isArray()) return type.isEmpty() ? null : defaultOf(type.get(random.nextInt(type.size())), model);
        if (type.isInt()) return model.get(type.asInt()).has("fields") ? null : new TextNode("A");
        if (chance(300)) return JSON.readTree(pick("2147483648", "1.0", "false"));
        return JSON.readTree(switch ((type.isObject() ? type.get("type") : type).asText()) {
            case "null" -> "null";
            case "boolean" -> "true";
            case "int", "long" -> "-7";
            case "float", "double" -> pick("3", "0.1", "1e-9");
            case "array" -> "[]";
            case "map" -> "{}";
            default -> "\"\\u00ff\"";
        });
    }

    static boolean chance(int oneIn) {
        return random.nextInt(oneIn) == 0;
    }

    static String pick(String... choices) {
        return choices[random.nextInt(choices.length)];
    }
}
