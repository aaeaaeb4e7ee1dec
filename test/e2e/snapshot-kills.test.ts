/** SIGKILL at each step of a raft snapshot that is large enough to be ingested as files. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import {
  connectTo,
  engineKeyOfText,
  waitCaughtUp,
  waitReplicated,
  waitServing,
} from '../../src/verify/cluster-access.js'
import { isAlive, ProcessCluster } from '../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { Cf } from '../../src/engine/api.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { folder } from '../cli/kit.js'

/** In this order each death leaves the store in need of another snapshot; `written` may not, and is in test/store/snapshot/snapshots.test.ts. */
const steps = ['staged', 'marked', 'cleared', 'vacant', 'ingested', 'flushed']

t.test(
  'a store that is killed at each step of a snapshot ends with the rows of the last one, and no others',
  async t => {
    const cluster = await ProcessCluster.prepare({ folder: folder(t), stores: 2 })
    const connection = connectTo(cluster.pdAddresses, patienceMs)
    t.teardown(async () => {
      connection.close()
      await cluster.close()
    })
    const { raw } = connection.client
    const newcomer = cluster.stores[1]!
    for (const node of cluster.nodes) if (node !== newcomer) cluster.launch(node)
    await waitServing(connection, patienceMs)
    const value = new Uint8Array(100_000).fill(7)
    const kept = ['a', 'b', 'c', 'd']
    for (const key of [...kept, ...steps]) await raw.put(key, value, { retryUndetermined: true })
    for (const step of steps) {
      cluster.launch(newcomer, { flags: ['--failpoint', `store.snapshot-${step}=kill`] })
      newcomer.isEnding = true
      await waitFor(`the death at ${step}`, patienceMs, () => !isAlive(newcomer) || undefined)
      t.match(readFileSync(cluster.logPath(newcomer), 'utf8'), `failpoint store.snapshot-${step}: kill`)
      await raw.delete(step, { retryUndetermined: true })
    }
    cluster.launch(newcomer)
    await waitReplicated(connection, 2, patienceMs)
    await waitCaughtUp(cluster, connection, patienceMs)
    t.equal(await cluster.stop(newcomer), 0)
    const path = join(newcomer.dataDir, 'db')
    t.same(
      readdirSync(path).filter(name => name.startsWith('staged-')),
      [],
    )
    const engine = openRocksEngine({ path })
    const rowOf = (key: string): Uint8Array | undefined => engine.get(Cf.Default, engineKeyOfText(key))
    t.same(steps.filter(rowOf), [])
    t.ok(kept.every(key => Buffer.compare(rowOf(key)!, storedValue(value, 0)) === 0))
    await engine.close()
    t.same(cluster.crashes, [])
  },
)
