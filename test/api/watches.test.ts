import { ServerResponse } from 'node:http'
import t from 'tap'
import { Access } from '../../src/api/access.js'
import { capacities } from '../../src/api/limits.js'
import { dropTable, openTable } from '../../src/client/table/index.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'
import { callers, eventsOf, outcomeOf, put, serveApi, type Caller, type ServerEvent } from './kit.js'

useSteadyClock()
const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const { api, client } = await serveApi(t, cluster)
await client.pd.changeKeyspace({ action: 'create', name: 'shop' })

type Events = AsyncGenerator<ServerEvent, void>
const watch = async (caller: Caller, query: string, lastId?: string): Promise<Events> =>
  eventsOf(await caller.open(`watch?${query}`, undefined, lastId === undefined ? {} : { 'Last-Event-ID': lastId }))

/** The next event that is not a position. */
async function next(events: Events): Promise<ServerEvent> {
  for (;;) {
    const event = (await events.next()).value!
    if (event.event !== 'position') return event
  }
}

await t.test('a watch resumes at another server, also inside a transaction, after its own has stopped', async t => {
  const { api: first, server } = await serveApi(t, cluster)
  const events = await watch(first, 'prefix=a/')
  await api.write([put('a/1', '1'), put('a/2', { hex: 'ff' }), put('b')])
  const one = await next(events)
  t.match(one, { event: 'change', data: { key: 'a/1', value: '1' } })
  await next(events)
  const closed = server.close()
  t.match(await next(events), { event: 'error', data: { error: { code: 'Unavailable' } } })
  await closed
  await api.write([{ type: 'delete', key: 'a/1' }])
  const resumed = await watch(api, 'prefix=a/&withState=true', one.id)
  t.strictSame((await next(resumed)).data, { key: 'a/2', value: { hex: 'ff' }, commitTs: one.data.commitTs })
  t.strictSame(Object.keys((await next(resumed)).data), ['key', 'commitTs'])
  await resumed.return()
})

await t.test('a quiet watch sends its position, which only its own keyspace accepts', async t => {
  const events = await watch(api, 'key=quiet')
  const { event, id } = (await events.next()).value!
  t.equal(event, 'position')
  await events.return()
  await api.write([put('quiet')])
  t.equal((await next(await watch(api, `key=quiet&from=${id}`))).data.key, 'quiet')
  t.equal(outcomeOf(await api.as('app', 'shop').send(`watch?from=${id}`)), '410 MissedIngest')
  for (const query of ['from=7', 'key=a&prefix=a', 'key=a&key=b'])
    t.equal(outcomeOf(await api.send(`watch?${query}`)), '400 InvalidArgument')
  t.equal(outcomeOf(await api.send('watch?prefx=a')), '400 InvalidArgument prefx')
})

await t.test("a table's watch sends its state and its changes, and a watch of all keys shows no row", async t => {
  await openTable(client, {
    name: 'jobs',
    columns: { id: 'bigint', at: 'timestamp?' },
    primaryKey: ['id'],
    alterable: true,
  })
  const all = await watch(api, '')
  await api.write([{ type: 'insert', table: 'jobs', rows: [{ id: 1 }] }, put('z')], [], 'has-a-record')
  t.equal((await next(all)).data.key, 'z')
  await all.return()
  const events = await watch(api, 'table=jobs&withState=true')
  const received: unknown[] = []
  while (received.length < 3) {
    const { event, id, data } = (await events.next()).value!
    received.push([event, id !== undefined, data.row])
  }
  t.strictSame(received, [
    ['reset', false, undefined],
    ['state', false, { id: '1', at: null }],
    ['position', true, undefined],
  ])
  await api.write([{ type: 'update', table: 'jobs', key: { id: 1 }, set: { at: '2026-01-31T15:00+01:00' } }])
  t.match(await next(events), { event: 'change', data: { key: { id: '1' }, row: { at: '2026-01-31T14:00:00.000Z' } } })
  await dropTable(client, 'jobs')
  t.equal((await next(events)).data.error?.code, 'TableDropped')
})

await t.test('a caller that has lost its access gets no further change', async t => {
  const { api: own, server } = await serveApi(t, cluster)
  const events = await watch(own.as('reader'), 'key=secret')
  server.reload({ access: new Access({ app: callers.app }) })
  await api.write([put('secret')])
  t.equal((await next(events)).data.error?.code, 'Unauthenticated')
})

await t.test('the server buffers one event for a slow reader, which misses nothing', async t => {
  const { write } = ServerResponse.prototype
  let bufferedMax = 0
  t.capture(ServerResponse.prototype, 'write', function (this: ServerResponse, text: string) {
    const hasCapacity = write.call(this, text, 'utf8')
    bufferedMax = Math.max(bufferedMax, this.writableLength)
    return hasCapacity
  } as typeof write)
  const events = await watch(api, 'prefix=slow/')
  const value = 'x'.repeat(1 << 19)
  const keys = Array.from({ length: 32 }, (_, at) => `slow/${at}`)
  for (const name of keys) await client.transact(txn => txn.put(name, value))
  await waitFor('a full socket', patienceMs, () => bufferedMax > 0 || undefined)
  const received: unknown[] = []
  while (received.length < keys.length) received.push((await next(events)).data.key)
  t.strictSame(received, keys)
  t.ok(bufferedMax < 2 * value.length, `${bufferedMax} bytes`)
  await events.return()
})

await t.test("what watches buffer counts against their caller's share", async t => {
  const { api: small } = await serveApi(t, cluster, { capacities: { ...capacities, watchBytes: 60_000 } })
  const value = 'x'.repeat(4_000)
  const live = await watch(small, 'prefix=full/')
  // Each of these fits, and the watch returns its bytes before the next.
  let lastId: string | undefined
  for (let round = 0; round < 20; round++) {
    await api.write([put('full/0', value)])
    lastId = (await next(live)).id
  }
  t.ok(lastId)
  await api.write(Array.from({ length: 10 }, (_, at) => put(`full/${at}`, value)))
  t.equal((await next(live)).data.error?.code, 'TooManyRequests')
  t.equal((await next(await watch(small, 'prefix=full/', lastId))).data.error?.code, 'TooManyRequests')
  t.equal(outcomeOf(await small.send('watch?prefix=full/&withState=true')), '429 TooManyRequests')
  const isReturned = async (): Promise<boolean> => (await small.send('/metrics')).text.includes('api_watch_bytes 0\n')
  await waitFor('the return of all bytes', patienceMs, async () => (await isReturned()) || undefined)
})
