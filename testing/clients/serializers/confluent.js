// Confluent's serializers write and read the records that test_registry_clients.py lists on stdin.
const fs = require("node:fs");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const confluent = require("@confluentinc/schemaregistry");

const HEADER = "__value_schema_id";
const { VALUE } = confluent.SerdeType;
const { url, schemas, descriptors, jobs } = JSON.parse(fs.readFileSync(0, "utf8"));

async function write(client, { format, topic, order, inHeader }) {
  const config = inHeader ? { schemaIdSerializer: confluent.HeaderSchemaIdSerializer } : {};
  const headers = {};
  let value;
  if (format === "PROTOBUF") {
    const files = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, "base64")));
    const registry = protobuf.createMutableRegistry(files);
    const serializer = new confluent.ProtobufSerializer(client, VALUE, { ...config, registry, autoRegisterSchemas: true });
    value = await serializer.serialize(topic, protobuf.create(files.getMessage("shop.Order"), order), headers);
  } else {
    const [name, customer, schema] = schemas[format];
    await client.register(name, { schemaType: format, schema: customer });
    await client.register(`${topic}-value`, { schemaType: format, schema, references: [{ name, subject: name, version: 1 }] });
    const Serializer = format === "AVRO" ? confluent.AvroSerializer : confluent.JsonSerializer;
    value = await new Serializer(client, VALUE, { ...config, useLatestVersion: true, validate: true }).serialize(topic, order, headers);
  }
  return { value: value.toString("hex"), header: headers[HEADER]?.toString("hex") };
}

function read(client, { format, topic, value, header }) {
  const Deserializer = { AVRO: confluent.AvroDeserializer, PROTOBUF: confluent.ProtobufDeserializer, JSON: confluent.JsonDeserializer }[format];
  const headers = header ? { [HEADER]: Buffer.from(header, "hex") } : {};
  return new Deserializer(client, VALUE, { validate: true }).deserialize(topic, Buffer.from(value, "hex"), headers);
}

async function main() {
  const results = [];
  for (const job of jobs) {
    // A new client has no cache, so every schema comes from the registry.
    const client = confluent.SchemaRegistryClient.newClient({ baseURLs: [url] });
    results.push(await (job.order ? write : read)(client, job));
  }
  console.log(JSON.stringify(results, (key, it) => (key === "$typeName" ? undefined : it)));
}

main();
