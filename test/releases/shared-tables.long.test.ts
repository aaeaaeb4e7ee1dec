/** The real client of the previous release creates tables beside this tree's. test/client/table/destroyed.test.ts has the other cases. */
import t from 'tap'
import * as current from '../../src/index.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { partOf, partsDefinition, type Parts } from '../client/table/alter-kit.js'
import { buildRelease, floorCommit, libraryOf } from './releases.js'

const old = await libraryOf(buildRelease(floorCommit))
const cluster = await current.startCluster({ stores: 1, timeoutMs: patienceMs })
t.teardown(() => cluster.close())

async function programOf(library: typeof current) {
  const client = await library.connect({ pd: cluster.pdAddresses, timeoutMs: patienceMs })
  t.teardown(() => client.close())
  const { columns, primaryKey } = partsDefinition
  return {
    client,
    library,
    open: (name: string): Promise<Parts> => library.openTable(client, { name, columns, primaryKey }),
    insert: (parts: Parts, id: number): Promise<void> => client.transact(txn => parts.insert(txn, partOf(id))),
  }
}

const rowIds = async (parts: Parts): Promise<number[]> => (await parts.query().toArray()).map(({ id }) => id)
const ours = await programOf(current)
const theirs = await programOf(old)
const destroyAll = (): Promise<void> => ours.client.destroyKeys({ all: true })

await t.test('each uses the tables of the other, in any order of creation', async t => {
  for (let order = 0; order < 8; order++) {
    await destroyAll()
    const creators = [1, 2, 4].map(bit => (order & bit ? ours : theirs))
    for (const [at, creator] of creators.entries()) await creator.insert(await creator.open(`t${at}`), at)
    for (const [who, { open, insert }] of [ours, theirs].entries())
      for (const at of creators.keys()) await insert(await open(`t${at}`), 10 + who)
    for (const { open } of [ours, theirs])
      for (const at of creators.keys()) t.same(await rowIds(await open(`t${at}`)), [at, 10, 11], `order ${order}`)
  }
})

await t.test('a write after a destruction reaches no later table', async t => {
  for (const [first, second, writer] of [
    [ours, ours, theirs],
    [ours, theirs, theirs],
    [theirs, ours, theirs],
    [ours, theirs, ours],
    [theirs, ours, ours],
    [theirs, theirs, ours],
  ] as const) {
    await destroyAll()
    await first.open('tokens')
    const tokens = await writer.open('tokens')
    await destroyAll()
    const posts = await second.open('posts')
    await writer.insert(tokens, 1)
    t.same(await rowIds(posts), [], 'no token appears as a post')
  }
})

await t.test('the release tells a dropped table of this client from one that is not created yet', async t => {
  const definition = { ...partsDefinition, name: 'dropped' }
  const before = theirs.client.snapshot(await theirs.client.pd.tso(1))
  await current.openTable(ours.client, definition)
  const parts = await theirs.library.openTable(theirs.client, definition)
  await current.dropTable(ours.client, 'dropped')
  t.same(await parts.query(before).toArray(), [])
  await t.rejects(rowIds(parts), { code: 'TableDropped' })
})

await t.test(
  'the previous release refuses a table whose rows expire, also with a definition that leaves that out',
  async t => {
    const columns = { id: 'integer', until: 'timestamp?' } as const
    for (const alterable of [false, true]) {
      const definition = { name: `expiring-${alterable}`, columns, primaryKey: ['id'], alterable } as const
      await current.openTable(ours.client, { ...definition, expiresAt: 'until' })
      await t.rejects(old.openTable(theirs.client, definition), { code: 'Unsupported', message: /format 3/ })
      await t.rejects(old.dropTable(theirs.client, definition.name), { code: 'Unsupported' })
    }
  },
)
