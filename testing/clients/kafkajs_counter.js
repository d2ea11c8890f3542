// KafkaJS runs the roles that counters.py describes.
const { Kafka, logLevel } = require('kafkajs')
const { setTimeout: sleep } = require('timers/promises')

const PADDING = ' ' + 'x'.repeat(400)
const retry = { retries: 1000, maxRetryTime: 1000 }
const [servers, ...specs] = process.argv.slice(2)
let ends = false

async function produce(kafka, name, topic, isTransactional) {
  const transactions = isTransactional && { transactionalId: name, transactionTimeout: 300000 }
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1, retry, ...transactions })
  await producer.connect()

  // One partition per request: after an error, KafkaJS also resets the sequences of the partitions that succeeded.
  async function send(sender, n) {
    for (const partition of [0, 1, 2]) {
      await sender.send({ topic, messages: [{ partition, key: `${name}-${n % 5}`, value: `${name} ${n}${PADDING}` }] })
    }
  }
  async function transact(n, end) {
    const transaction = await producer.transaction()
    await send(transaction, n)
    await transaction[end]()
  }

  // KafkaJS's consumer begins one aborted transaction per record (filterAbortedMessages.js), so it returns aborted records
  // if a fetch starts within two of them. Only one producer aborts.
  const aborts = isTransactional && name.endsWith('zoned')
  let n = 0
  for (; !ends; n++) {
    if (aborts && n % 3 === 0) await transact(-1, 'abort')
    await (isTransactional ? transact(n, 'commit') : send(producer, n))
    console.log(`written ${name} ${n}`)
    await sleep(100)
  }
  console.log(`finished ${name} ${n}`)
}

async function consume(kafka, name, topic) {
  const consumer = kafka.consumer({ groupId: name, maxWaitTimeInMs: 500, retry })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ partition, message }) =>
      console.log(`consumed ${name} ${partition} ${message.offset} ${message.value.toString().replace(PADDING, '')}`),
  })
}

for (const [name, role, topic, clientId] of specs.map((spec) => spec.split(':'))) {
  const kafka = new Kafka({ brokers: servers.split(','), clientId, logLevel: logLevel.ERROR, connectionTimeout: 20000, retry })
  const running = role === 'consumer' ? consume(kafka, name, topic) : produce(kafka, name, topic, role === 'transactional')
  running.catch((error) => { console.error(`failed ${name}`, error); process.exit(1) })
}
process.stdin.on('end', () => { ends = true }).resume()
setInterval(() => {}, 1000)
