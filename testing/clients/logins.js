// kafkajs writes a record to the topic `secure` in each way that test_security.py lists on stdin.
const { Kafka, logLevel } = require('kafkajs')
const fs = require('fs')

async function main() {
  for (const way of JSON.parse(fs.readFileSync(0))) {
    const own = way.certificate && fs.readFileSync(way.certificate)
    const sasl = way.mechanism && { mechanism: way.mechanism.toLowerCase(), username: 'alice', password: way.password,
      oauthBearerProvider: async () => ({ value: way.token }) }
    const ssl = way.ca && { ca: [fs.readFileSync(way.ca)], ...(own ? { cert: own, key: own } : {}) }
    // By default it logs in again 10 s before a session ends, which with sessions as short as these is before each request.
    const times = { connectionTimeout: 20000, reauthenticationThreshold: 100 }
    const producer = new Kafka({ brokers: [way.address], ssl, sasl, logLevel: logLevel.NOTHING, ...times }).producer()
    await producer.connect()
    await producer.send({ topic: 'secure', messages: [{ value: 'js' }] })
    await producer.disconnect()
    console.log('ok')
  }
}
main().then(() => process.exit(0), (e) => { console.error(e); process.exit(1) })
