/** What only a client on real sockets has: `connect`, `using`, and `diagnostics_channel`. */
import { tracingChannel } from 'node:diagnostics_channel'
import { getEventListeners, once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { context, SpanStatusCode } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider, type ReadableSpan } from '@opentelemetry/sdk-trace'
import t, { type Test } from 'tap'
import { packageRoot } from '#package'
import {
  connect,
  startCluster,
  type KarstClient,
  type RequestMessage,
  type TransactionMessage,
} from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1, timeoutMs: patienceMs })
t.teardown(() => cluster[Symbol.asyncDispose]())
const pd = cluster.pdAddresses[0]!
const options = { timeoutMs: patienceMs }

/** A server on loopback that sends `greeting`, and then nothing. */
async function otherServer(t: Test, greeting: string): Promise<string> {
  const server = createServer(socket =>
    socket
      .on('error', () => socket.destroy())
      .resume()
      .write(greeting),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

t.test('connect takes addresses, and explains an argument that is none', async t => {
  for (const addresses of [pd, [pd]]) {
    using client = await connect(addresses, { ...options, keyspace: 3 })
    t.equal(await client.raw.get('k'), undefined)
  }
  for (const given of [undefined, null, 2379, {}, { pd: 2379 }, { pd: [pd, undefined] }])
    await t.rejects(connect(given as never), { code: 'InvalidArgument', message: /connect\('127.0.0.1:2379'\)/ })
})

t.test('a signal aborts connect, and not the client', async t => {
  const silent = await otherServer(t, '')
  const early = new AbortController()
  const late = new AbortController()
  const connecting = connect({ pd: silent, signal: early.signal, ...options })
  early.abort('enough')
  await t.rejects(connecting, { code: 'Aborted', cause: 'enough' })
  await t.rejects(connect(pd, { signal: early.signal }), { code: 'Aborted' })
  using client = await connect(pd, { ...options, signal: late.signal })
  t.same(getEventListeners(late.signal, 'abort'), [])
  late.abort()
  t.equal(await client.raw.get('absent'), undefined)
})

t.test('a wrong port says what responded there', async t => {
  const cases = [
    [cluster.stores[0]!.address, /it is a karst store/],
    [cluster.pdStatusAddresses[0]!, /an HTTP server.* responded with status \d+; it may be a status port/],
    [await otherServer(t, 'J\0\0\0\n8.0.11-TiDB\0'), /the server sent "J 8.0.11-TiDB"/],
  ] as const
  for (const [address, cause] of cases) {
    // On a slow machine, the timeout can come before the response.
    const message = await waitFor(`the response of ${address}`, patienceMs, async () => {
      const text = await connect(address, { timeoutMs: 200 }).then(
        client => (client.close(), 'it connected'),
        (error: unknown) => (error as Error).message,
      )
      return /in time|answers$/.test(text) ? undefined : text
    })
    t.match(message, cause)
    t.match(message, address)
  }
})

t.test('using closes a client, and rolls back a transaction', async t => {
  using other = cluster.client(options)
  let closed: KarstClient
  {
    await using client = cluster.client(options)
    closed = client
    {
      await using txn = client.begin()
      await using large = client.beginLarge()
      await txn.add('disposed', 1)
      await large.put('disposed-large', 'v')
    }
    t.equal(await other.transact(txn => txn.add('disposed', 0, { waitMs: 0 })), 0)
    await using committed = client.begin()
    committed.put('kept', 'v')
    await committed.commit()
  }
  await t.rejects(closed.raw.get('k'), { code: 'Closed' })
  t.same((await other.snapshot().batchGet(['kept', 'disposed-large'])).map(Boolean), [true, false])
})

/** Collects the messages of a channel as they end, until the test is over. */
function listen<Message extends object>(t: Test, name: string): { ended: Message[]; events: string[] } {
  const ended = [] as Message[]
  const events = [] as string[]
  const channel = tracingChannel<Message>(name)
  const note = (event: string) => (): void => void events.push(event)
  const asyncEnd = (message: Message): void => void ended.push({ ...message })
  const subscriber = {
    start: note('start'),
    end: note('end'),
    error: note('error'),
    asyncStart: note('asyncStart'),
    asyncEnd,
  }
  channel.subscribe(subscriber)
  t.teardown(() => channel.unsubscribe(subscriber))
  return { ended, events }
}

t.test('requests are published on diagnostics_channel', async t => {
  using client = await connect(pd, options)
  const { ended } = listen<RequestMessage>(t, 'karst:request')
  await client.raw.put('traced', 'v')
  await t.rejects(client.raw.delete('traced', { signal: AbortSignal.abort() }))
  const [put, refused] = ['RawPut', 'RawDelete'].map(name => ended.find(({ method }) => method === name))
  t.same(
    Object.keys(put!)
      .filter(name => name !== 'result')
      .sort(),
    ['attempts', 'method', 'regionId', 'storeId'],
  )
  t.match(put, { storeId: cluster.stores[0]!.storeId, attempts: Number })
  t.match(refused, { attempts: 0, error: { code: 'Aborted' } })
})

t.test('each transaction is published once, with its outcome', async t => {
  using client = await connect(pd, options)
  const { ended, events } = listen<TransactionMessage>(t, 'karst:transaction')
  const { commitTs } = await client.transact(txn => txn.put('outcome', 'v'), { withCommitTs: true })
  t.same(events, ['start', 'end', 'asyncStart'])
  await t.rejects(client.transact(() => Promise.reject(new Error('own'))))
  const failing = client.begin()
  const rolledBack = client.begin()
  const large = client.beginLarge()
  failing.insert('outcome', 'v')
  await t.rejects(failing.commit())
  await Promise.all([failing.rollback(), rolledBack.rollback()])
  await large.put('outcome', 'w')
  const largeTs = await large.commit()
  t.same(
    ended.map(message => [
      message.method,
      message.attempts,
      message.commitTs,
      (message.error as Error | undefined)?.name,
    ]),
    [
      ['transact', 1, commitTs, undefined],
      ['transact', 1, undefined, 'Error'],
      ['begin', 1, undefined, 'KeyExistsError'],
      ['begin', 1, undefined, undefined],
      ['beginLarge', 1, largeTs, undefined],
    ],
  )
})

t.test('examples/opentelemetry.mjs makes the requests of a transaction children of its span', async t => {
  const example = pathToFileURL(join(packageRoot, 'examples/opentelemetry.mjs')).href
  const { traceKarst } = (await import(example)) as { traceKarst: (tracer: object) => () => void }
  const exporter = new InMemorySpanExporter()
  const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] })
  const tracer = provider.getTracer('test')
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  t.teardown(() => context.disable())
  const within = (name: string, work: () => Promise<unknown>): Promise<unknown> =>
    tracer.startActiveSpan(name, span => work().finally(() => span.end()))
  using client = await connect(pd, options)
  t.teardown(traceKarst(tracer))
  await within('handler', () =>
    client.transact(async txn => {
      txn.put('span', String(await txn.get('span')))
      await within('step', () => txn.scan({ prefix: 'span' }).toArray())
    }),
  )
  await t.rejects(client.transact(txn => txn.insert('span', 'v')))
  await client.raw.get('span')
  await provider.forceFlush()
  const spans = exporter.getFinishedSpans()
  const pathOf = ({ name, parentSpanContext, status }: ReadableSpan): string => {
    const parent = spans.find(span => span.spanContext().spanId === parentSpanContext?.spanId)
    return `${parent ? `${pathOf(parent)} > ` : ''}${name}${status.code === SpanStatusCode.ERROR ? ' failed' : ''}`
  }
  for (const path of [
    'handler > transact > Tso',
    'handler > transact > KvGet',
    'handler > transact > KvPrewrite',
    'handler > step > KvScan',
    'transact failed',
    'RawGet',
  ])
    t.ok(spans.map(pathOf).includes(path), path)
  t.match(spans.find(({ name }) => name === 'transact')?.attributes, {
    'karst.attempts': 1,
    'karst.commit_ts': /^\d+$/,
  })
})
