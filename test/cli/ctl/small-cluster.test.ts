/** What `karst ctl` prints for the smallest counts: no store, one store, and the last regions of a drain. */
import t from 'tap'
import { progressText, untilRemoved } from '../../../src/cli/ctl/ctl-store-lifecycle.js'
import type { PdClient } from '../../../src/pd/api.js'
import { startCluster } from '../../../src/server/cluster.js'
import { karst, karstUntil } from '../kit.js'

t.test('status warns of a cluster without stores, and exits with 0', async t => {
  const cluster = await startCluster({ stores: 0 })
  t.teardown(() => cluster.close())
  const status = await karst(['ctl', 'status', '--pd', cluster.pdAddresses.join()])
  t.match(status, { code: 0, out: /^stores +none$[^]*^warning: the cluster has no stores/m })
  t.notMatch(status.out, /GC/)
  const nodes = await karst(['ctl', 'node', 'list', '--json', '--pd', cluster.pdAddresses.join()])
  t.match(JSON.parse(nodes.out), { warning: /^the cluster has no stores/ })
})

t.test('one store is healthy once max-replicas is 1, as the page on restores says', async t => {
  const cluster = await startCluster({ stores: 1 })
  t.teardown(() => cluster.close())
  const ctl = (words: string): string[] => ['ctl', ...words.split(' '), '--pd', cluster.pdAddresses.join()]
  t.match(await karst(ctl('config set pd replication.max-replicas=3')), { code: 0 })
  t.match(await karstUntil(ctl('status'), ({ code }) => code === 1), { out: /has 1 of 3 replicas/ })
  t.match(await karst(ctl('config set pd replication.max-replicas=1')), { code: 0 })
  t.match(await karstUntil(ctl('status'), ({ code }) => code === 0), { code: 0 })
})

t.test('a drain reports its last region in the singular, and no stale progress after it', async t => {
  const progress = { percent: 0, secondsLeft: -1 }
  const polls = [
    { state: 'removing', regions: 1 },
    { state: 'removing', regions: 0 },
    { state: 'removed', regions: 0 },
  ]
  const getScheduling = async (): Promise<unknown> => ({ stores: [{ storeId: 1, progress, ...polls.shift() }] })
  const lines: string[] = []
  await untilRemoved({ getScheduling } as PdClient, 1, line => lines.push(line))
  t.strictSame(lines, ['1 region left: 0 %, time left not known'])
  t.equal(progressText({ state: 'removing', regions: 0, progress }), '100 %')
})
