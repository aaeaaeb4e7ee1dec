/** Folders that each release wrote open whole, and folders of a later release are refused by their version number. */
import { createHash } from 'node:crypto'
import { readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import type { Test } from 'tap'
import { Cf, LogStateKind } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { connect } from '../../src/index.js'
import { decodeStateRecord, encodeStateRecord, pdRegionId } from '../../src/pd/group/raft-storage.js'
import { regionKey } from '../../src/store/apply/state-records.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { expected, otherKeyspace, planNodes, ttlSeconds, unpack } from './data-folders.js'
import type { Rows } from './data-folders.js'
import type { Nodes } from './nodes.js'
import { currentRoot, releases } from './releases.js'
import type { ReleaseName } from './releases.js'

async function unpacked(t: Test, release: ReleaseName): Promise<{ home: string; nodes: Nodes }> {
  const home = folder(t)
  unpack(release, home)
  const nodes = await planNodes(release, home)
  t.teardown(() => nodes.kill())
  return { home, nodes }
}

async function textOf(scan: AsyncIterable<{ readonly key: Uint8Array; readonly value: Uint8Array }>): Promise<Rows> {
  const rows: Rows = []
  for await (const { key, value } of scan) rows.push([Buffer.from(key).toString(), Buffer.from(value).toString()])
  return rows
}

for (const release of releases) {
  t.test(`the folders of ${release} open whole and take writes`, async t => {
    const { home, nodes } = await unpacked(t, release)
    const { clusterId, storeId } = JSON.parse(readFileSync(join(home, 'store-1/STORE.json'), 'utf8')) as Record<string, unknown>
    t.match((await nodes.start(currentRoot))[1], { clusterId, storeId })
    const options = { pd: [...nodes.pdAddresses], timeoutMs: patienceMs }
    const [client, other] = [await connect(options), await connect({ ...options, keyspace: otherKeyspace })]
    t.teardown(() => Promise.all([client.close(), other.close()]))
    t.same(await textOf(client.raw.scan({})), expected.raw)
    t.same(await textOf(other.raw.scan({})), expected.otherKeyspace)
    const ttl = await client.raw.getTtl('ttl')
    t.ok(ttl !== undefined && ttl > ttlSeconds / 10, `the TTL is kept: ${ttl} s`)
    t.same(await client.transact(txn => textOf(txn.scan({}))), release === 'e87673d' ? [] : expected.txn)
    if (release !== 'e87673d') {
      const api = async (path: string): Promise<string> => await (await nodes.pd[0]!.fetch(`/pd/api/v1/${path}`)).text()
      t.match(await api('labels'), /"r1"/, 'a label set at run time')
      t.match(await api('config/schedule'), /"max-store-down-time": "2h/, 'a setting changed at run time')
    }
    await client.raw.put('new', 'raw')
    await client.transact(txn => txn.put('t/01', 'txn'))
    t.same([await client.raw.get('new'), await client.transact(txn => txn.get('t/01'))].map(value => Buffer.from(value!).toString()), ['raw', 'txn'])
  })
}

/** Names, sizes and modification times of everything in a folder. */
const fingerprint = (path: string): string => createHash('sha1').update(readdirSync(path, { recursive: true, encoding: 'utf8' }).sort()
  .map(name => `${name} ${statSync(join(path, name)).size} ${statSync(join(path, name)).mtimeMs}`).join('\n')).digest('hex')

const tooNew = (what: string): RegExp => new RegExp(`exited with 1: .*"dataDirTooNew".*${what}.* has format version 200, but this release reads up to`)

t.test('a newer folder format or raft log format is refused, and no file is touched', async t => {
  const { home, nodes } = await unpacked(t, '290b2f5')
  for (const node of nodes.all) {
    const path = join(home, node.name)
    const identity = join(path, node.name === 'pd-1' ? 'PD.json' : 'STORE.json')
    const header = join(path, 'raft/SECRET-KEY.seg')
    for (const [file, what, bump] of [
      [identity, '\\.json', (bytes: Buffer) => JSON.stringify({ ...JSON.parse(bytes.toString()) as object, format: 200 })],
      [header, 'raft log', (bytes: Buffer) => Buffer.from(bytes).fill(200, 8, 9)],
    ] as const) {
      const original = readFileSync(file)
      writeFileSync(file, bump(original))
      const before = fingerprint(path)
      await t.rejects(node.start(currentRoot), { message: tooNew(what) }, `${node.name}: ${what}`)
      t.equal(fingerprint(path), before)
      writeFileSync(file, original)
    }
  }
})

t.test('PD state of a newer format is refused, and no record is written', async t => {
  const { home, nodes } = await unpacked(t, '290b2f5')
  const dir = join(home, 'pd-1/raft')
  const log = openNativeRaftLog({ dir })
  const stored = log.state(pdRegionId, LogStateKind.Region)
  const { lastIndex: index, hardState } = log.region(pdRegionId)!
  const confState = { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false }
  const record = stored?.length ? decodeStateRecord(stored) : { index, term: hardState!.term, confState }
  const batch = log.batch()
  batch.state(pdRegionId, LogStateKind.Region, encodeStateRecord({ ...record, data: Uint8Array.of(200) }))
  await new Promise<void>(resolve => { log.append(batch, true, resolve) })
  const before = { regions: log.regions(), identity: readFileSync(join(home, 'pd-1/PD.json'), 'utf8') }
  await log.close()

  await t.rejects(nodes.pd[0]!.start(currentRoot), { message: tooNew('PD') })
  const again = openNativeRaftLog({ dir })
  t.same({ regions: again.regions(), identity: readFileSync(join(home, 'pd-1/PD.json'), 'utf8') }, before)
  await again.close()
})

t.test('a region record of a newer format stops the store, and its replica is not deleted as damaged', async t => {
  const { home, nodes } = await unpacked(t, '290b2f5')
  const log = openNativeRaftLog({ dir: join(home, 'store-1/raft') })
  const keys = log.regions().map(({ regionId }) => regionKey(regionId))
  await log.close()
  const setVersion = async (version: number): Promise<void> => {
    const engine = openRocksEngine({ path: join(home, 'store-1/db') })
    const key = keys.find(one => engine.get(Cf.Raft, one) !== undefined)!
    engine.write(new BatchWriter().put(Cf.Raft, key, Buffer.from(engine.get(Cf.Raft, key)!).fill(version, 0, 1)).finish())
    await new Promise<void>(resolve => { engine.flush(resolve) })
    await engine.close()
  }
  await setVersion(200)
  await nodes.pd[0]!.start(currentRoot)
  await t.rejects(nodes.stores[0]!.start(currentRoot), { message: tooNew('region record') })

  await setVersion(1)
  await nodes.stores[0]!.start(currentRoot)
  const client = await connect({ pd: [...nodes.pdAddresses], timeoutMs: patienceMs })
  t.teardown(() => client.close())
  t.same(await textOf(client.raw.scan({})), expected.raw)
})
