// KafkaJS runs the roles that counters.py describes.
const { Kafka, logLevel } = require('kafkajs')
const { setTimeout: sleep } = require('timers/promises')

const PADDING = ' ' + 'x'.repeat(400)
const retry = { retries: 1000, maxRetryTime: 1000 }
const [servers, ...specs] = process.argv.slice(2)
let ends = false

// KafkaJS's consumer begins one aborted transaction per record (filterAbortedMessages.js), so it returns aborted records if a fetch
// starts within two of them. So transactions do not overlap.
let lastTransaction = Promise.resolve()
const inTurn = (work) => (lastTransaction = lastTransaction.then(work))

async function produce(kafka, name, topic, isTransactional) {
  const transactions = isTransactional && { transactionalId: name, transactionTimeout: 300000 }
  const options = { idempotent: true, maxInFlightRequests: 1, retry, ...transactions }
  let producer = kafka.producer(options)
  await producer.connect()

  // One partition per request: after an error, KafkaJS also resets the sequences of the partitions that succeeded.
  async function send(sender, n) {
    for (const partition of [0, 1, 2]) {
      await sender.send({ topic, messages: [{ partition, key: `${name}-${n % 5}`, value: `${name} ${n}${PADDING}` }] })
    }
  }

  // KafkaJS does not retry the requests that end a transaction, and its producer is unusable after one has failed, as when the
  // coordinator is killed. So an application starts a new producer, and reads the outcome from an offset in the transaction.
  async function transact(n, end) {
    const transaction = await producer.transaction()
    await send(transaction, n)
    try {
      const partitions = [{ partition: 0, offset: `${n + 1}` }]
      await transaction.sendOffsets({ consumerGroupId: name, topics: [{ topic, partitions }] })
      await transaction[end]()
    } catch (error) {
      if (!error.retriable) throw error
      console.error(`recovering ${name}: ${error.message}`)
      if ((await recover()) <= n && end === 'commit') await transact(n, end)
    }
  }
  // Returns the number of committed transactions. The first transaction of a producer waits until its predecessor's has ended.
  async function recover() {
    await producer.disconnect()
    producer = kafka.producer(options)
    const admin = kafka.admin()
    try {
      await Promise.all([producer.connect(), admin.connect()])
      await (await producer.transaction()).abort()
      const [{ partitions }] = await admin.fetchOffsets({ groupId: name, topics: [topic] })
      return Math.max(Number(partitions.find(({ partition }) => partition === 0).offset), 0)
    } catch (error) {
      if (!error.retriable) throw error
      return await sleep(200).then(recover)
    } finally {
      await admin.disconnect()
    }
  }

  let n = 0
  for (; !ends; n++) {
    if (isTransactional && n % 3 === 0) await inTurn(() => transact(-1, 'abort'))
    await (isTransactional ? inTurn(() => transact(n, 'commit')) : send(producer, n))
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
