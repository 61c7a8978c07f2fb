// Drives npm's two schema registry clients: `node driver.js CLIENT URL`. The input is a JSON list of {format, topic, hex},
// records that another client has serialized. Each is deserialized and serialized again. The results are one JSON object.
"use strict";

const fs = require("node:fs");

const [name, url] = process.argv.slice(2);
const records = JSON.parse(fs.readFileSync(0, "utf8"));
const avro = (type) => JSON.stringify({ type: "record", name: "N", namespace: name, fields: [{ name: "a", type }] });

async function confluent() {
  // The package's index also loads the SDKs of three clouds for field encryption, which takes seconds.
  const load = (file) => require(`@confluentinc/schemaregistry/dist/${file}`);
  const { SerdeType } = load("serde/serde");
  const client = new (load("schemaregistry-client").SchemaRegistryClient)({ baseURLs: [url] });
  const copies = [];
  for (const { format, topic, hex } of records) {
    const serde = load(`serde/${format.toLowerCase()}`);
    const deserializer = new serde[`${format}Deserializer`](client, SerdeType.VALUE, {});
    const value = await deserializer.deserialize(topic, Buffer.from(hex, "hex"));
    // The Protobuf serializer registers its own descriptor, which must get the id that it has already.
    const settings = format === "Protobuf" ? { autoRegisterSchemas: true } : { useLatestVersion: true };
    const serializer = new serde[`${format}Serializer`](client, SerdeType.VALUE, settings);
    if (format === "Protobuf") {
      serializer.registry.add(deserializer.fileRegistry.getMessage(value.$typeName));
    }
    copies.push({ name: value.name, hex: (await serializer.serialize(topic, value)).toString("hex") });
  }
  const register = (type) => client.register(name, { schema: avro(type) });
  const ids = [await register("int"), await register("long")];
  const refusal = await register("string").catch((error) => error);
  await client.updateCompatibility(name, "NONE");
  ids.push(await register("string"));
  return { copies, ids, status: refusal.status, message: refusal.message };
}

async function kafkajs() {
  const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
  const client = new SchemaRegistry({ host: url, retry: { retries: 0 } });
  const copies = [];
  for (const { topic, hex } of records) {
    const value = await client.decode(Buffer.from(hex, "hex"));
    const copy = await client.encode(await client.getLatestSchemaId(`${topic}-value`), value);
    copies.push({ name: value.name, hex: copy.toString("hex") });
  }
  const register = async (type) => (await client.register({ type: "AVRO", schema: avro(type) }, { subject: name })).id;
  const ids = [await register("int"), await register("long")];
  const refusal = await register("string").catch((error) => error);
  ids.push(await register("double"));
  return { copies, ids, status: refusal.status, message: refusal.message };
}

({ confluent, kafkajs })[name]().then((results) => console.log(JSON.stringify(results)));
