/** One log serves all keyspaces, so no transaction in a keyspace with a grant may stop it. */
import t from 'tap'
import type { Test } from 'tap'
import { grantChange } from '../../src/common/cluster/grants.js'
import { composeTs, physicalOf } from '../../src/common/ids.js'
import { tsNext } from '../../src/common/keys/ts-codec.js'
import { ok } from '../../src/common/result.js'
import { tenantLimits } from '../../src/common/tenant.js'
import type { Requests } from '../../src/wire/messages.js'
import { engineKey, play } from '../pd/cluster-kit.js'
import type { Cluster } from '../pd/cluster-kit.js'
import { key, put } from '../txn/stores.js'
import { contextOf, prewriteOf } from '../txn/test-client.js'
import { SimLog } from './kit.js'

type Send = <N extends 'KvPrewrite' | 'KvCommit'>(name: N, request: Omit<Requests[N], 'context'>) => Promise<void>

function withGrant(t: Test, script: (c: Cluster, log: SimLog, send: Send) => Promise<void>): Promise<void> {
  const log = new SimLog()
  return play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 }, logBackup: log.host }, async c => {
    await log.start(c)
    await c.pdAssemblies.get(c.leader)!.registry!.change(() => ok([grantChange('app', 0, 'read-write')]))
    await script(c, log, async (name, request) => {
      const context = contextOf((await c.pd.getRegion(engineKey('a', 'x')))!)
      const call = await c.channel('store-1:20160').call(name, { ...request, context } as never, context)
      t.match(call, { result: { value: { errors: { length: 0 } } } }, name)
    })
    t.same((await c.pd.controlLogBackup({})).failures, [])
  })
}

t.test('a commit below the checkpoint is logged late', t =>
  withGrant(t, async (c, log, send) => {
    const [startTs, commitTs] = [await c.pd.tso(1), await c.pd.tso(1)]
    await log.catchUp(c)
    const rows = { long: 'l'.repeat(2_000), short: 's' }
    await send('KvPrewrite', prewriteOf(startTs, [put('long', rows.long), put('short', rows.short)]))
    await send('KvCommit', { keys: [key('long'), key('short')], startTs, commitTs })
    await c.sleep(100)
    await c.client().transact(txn => Promise.resolve(txn.put('next', 'n')))
    await log.catchUp(c)
    t.same(await log.rows(), { ...rows, next: 'n' })
  }),
)

for (const flaw of ['a primary that names another', 'a secondary that committed too early']) {
  t.test(`${flaw} holds the checkpoint only for a tenant's longest TTL`, t =>
    withGrant(t, async (c, log, send) => {
      const now = await c.pd.tso(1)
      const startTs = composeTs(physicalOf(now) - tenantLimits.lockTtlMsMax + 10_000, 0)
      const prewrite = (name: string, more: Partial<Requests['KvPrewrite']>): Promise<void> =>
        send('KvPrewrite', prewriteOf(startTs, [put(name, 'v')], more))
      if (flaw === 'a primary that names another') {
        await prewrite('a', { primary: key('b') })
        await prewrite('b', { primary: key('c') })
      } else {
        const lockTtl = BigInt(tenantLimits.lockTtlMsMax)
        await prewrite('a', { secondaries: [key('b')], lockTtl })
        await prewrite('b', { secondaries: [], primary: key('a'), lockTtl })
        await send('KvCommit', { keys: [key('b')], startTs, commitTs: tsNext(startTs) })
      }
      t.ok((await log.catchUp(c)) > 5_000)
    }),
  )
}
