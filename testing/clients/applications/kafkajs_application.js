// An idempotent or transactional KafkaJS producer, and optionally a group consumer. test_libraries.py describes the input and the output.
const { Kafka, logLevel } = require('kafkajs')
const readline = require('readline')
const { parseArgs } = require('util')

const text = { type: 'string' }
const { values: options } = parseArgs({ options: { servers: text, consume: text, retries: text, transactional: { type: 'boolean' } } })
const retry = options.retries && { retries: Number(options.retries), maxRetryTime: 1000 }
const kafka = new Kafka({ brokers: options.servers.split(','), logLevel: logLevel.ERROR, connectionTimeout: 20000, retry })

async function consume(topic) {
  const consumer = kafka.consumer({ groupId: 'kafkajs', maxWaitTimeInMs: 500 })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ message }) => console.log(`consumed ${message.value}`) })
}

async function send(producer, records) {
  const topicMessages = records.map(({ topic, ...message }) => ({ topic, messages: [message] }))
  if (!options.transactional) return producer.sendBatch({ topicMessages })

  const transaction = await producer.transaction()
  try {
    await transaction.sendBatch({ topicMessages })
  } catch (error) {
    await transaction.abort()
    throw error
  }
  await transaction.commit()
}

async function main() {
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1, transactionalId: options.transactional && 'kafkajs' })
  await producer.connect()
  if (options.consume) await consume(options.consume)

  for await (const line of readline.createInterface({ input: process.stdin })) {
    const records = JSON.parse(line)
    const error = await send(producer, records).then(() => null, (error) => error)
    for (const { value } of records) console.log(error ? `failed ${value} ${error}` : `acknowledged ${value}`)
  }
}
main().then(() => process.exit(0), (error) => { console.error(error); process.exit(1) })
