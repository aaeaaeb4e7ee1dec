/** `karst ctl region check` and `karst ctl unsafe-recover` against real processes and disks. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { waitServing } from '../../src/verify/cluster-access.js'
import { waitFor } from '../../src/verify/waiting.js'
import { karst, type Run } from '../cli/kit.js'
import { readyMsMax, startProcesses } from './kit.js'

t.test('three replicas are equal; after two are lost, the third is recovered with all data', async t => {
  const { cluster, connection, folder } = await startProcesses(t)
  const { client } = connection
  const ctl = (...words: string[]): Promise<Run> =>
    karst(['ctl', ...words, '--pd', cluster.pd.address, '--timeout', '60s'], { env: { ...process.env, HOME: folder } })
  await Promise.all(
    Array.from({ length: 600 }, (_, at) => client.raw.put(`key/${at}`, `${at}`, { retryUndetermined: true })),
  )
  await client.transact(async txn => {
    txn.put('long', 'v'.repeat(5_000))
  })
  const checked = await waitFor('a whole check', readyMsMax, () =>
    ctl('region', 'check').then(run => (run.code === 3 ? undefined : run)),
  )
  t.match(checked, { code: 0, out: /entry \d+: equal\n1 equal, 0 inconsistent, 0 incomplete/ })

  const [survivor, ...lost] = cluster.stores
  const ids = (await connection.pd.getStores())
    .filter(store => store.address !== survivor!.address)
    .map(store => store.storeId)
    .join()
  // A PD that starts has heard neither the lost stores nor of their regions.
  for (const node of [...lost, cluster.pd]) await cluster.kill(node)
  cluster.launch(cluster.pd)
  t.match(await ctl('unsafe-recover', '--stores', ids), {
    code: 0,
    out: /^\[-∞, ∞\) {2}to do {2}from region \d+ on store[^]*Nothing was changed/,
  })
  const done = await ctl('unsafe-recover', '--stores', ids, '--yes', '--json')
  t.match(
    [done.code, JSON.parse(done.out)],
    [0, { outcome: 'finished', ranges: [{ allRowsLost: false, region: Number }] }],
  )
  await cluster.kill(survivor!)
  cluster.launch(survivor!)
  await waitServing(connection, readyMsMax)
  t.equal(fromUtf8((await client.raw.get('key/599'))!), '599')
  t.equal((await client.snapshot().get('long'))?.length, 5_000)
  t.same(cluster.crashes, [])
})
