// Transactions of all kinds against a cluster in this process. The history is checked.
import t from 'tap'
import { equalBytes } from '../../src/common/encoding/bytes.js'
import { startCluster } from '../../src/server/cluster.js'
import { runTxnCheck } from '../../src/verify/txn-run.js'
import { runRegisterCheck } from '../../src/verify/register-run.js'
import { runTimestampsCheck } from '../../src/verify/timestamps-run.js'
import { commitModes } from '../../src/verify/transactions/api.js'
import { openTxnClient } from '../../src/verify/transactions/open.js'
import { engineKeyOf } from '../../src/verify/transactions/txn-keys.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const cluster = await startCluster()
t.teardown(() => cluster.close())
await cluster.settled()
const { pdAddresses } = cluster
const common = {
  pdAddresses,
  cluster: undefined,
  seconds: 1,
  rounds: undefined,
  clients: 6,
  faults: [],
  historyPath: undefined,
  okPerSecondMin: 1,
}

for (const workload of ['append', 'bank', 'skew'] as const) {
  t.test(workload, async t => {
    const run = await runTxnCheck({ ...common, workload, keys: 4, seed: 7 })
    t.same([run.verdict, run.reasons], ['passed', []])
    t.ok(run.operations.ok > 0 && run.perSecond > 0)
  })
}

t.test("append finds no cycle at the client's default level", async t => {
  const run = await runTxnCheck({ ...common, workload: 'append', isolation: 'serializable', keys: 4, seed: 8 })
  t.same([run.verdict, run.reasons], ['passed', []])
})

t.test('a short run that leaves most accounts unchanged', async t => {
  const keys = 2_000
  const run = await runTxnCheck({
    ...common,
    workload: 'bank',
    keys,
    seed: 10,
    seconds: 0.2,
    clients: 1,
    okPerSecondMin: 0,
  })
  t.same(
    run.reasons.filter(reason => /changes/.test(reason)),
    [],
  )
  t.ok(run.versionsWatched < keys, `${run.versionsWatched} versions`)
})

t.test('timestamps', async t => {
  const run = await runTimestampsCheck({ ...common, keys: 0, seed: 9 })
  t.same([run.verdict, run.reasons], ['passed', []])
  t.ok(run.operations.ok > 100, `${run.operations.ok} timestamps`)
})

t.test('registers of which each operation is a transaction', async t => {
  const run = await runRegisterCheck({ ...common, keys: 3, seed: 8, hasTransactions: true })
  t.same([run.verdict, run.reasons], ['passed', []])
})

t.test('after a client crashes between any two steps, the next reader finds all or nothing', async t => {
  const { pd } = cluster.connection()
  const border = engineKeyOf('right')
  await waitFor(
    'two regions',
    patienceMs,
    async () => {
      const region = (await pd.getRegion(border))!.region
      if (equalBytes(region.startKey, border)) return true
      await pd.addOperator({ kind: 'splitRegion', regionId: region.regionId, epoch: region.epoch, keys: [border] })
      return undefined
    },
    100,
  )
  const living = openTxnClient(pdAddresses, patienceMs, error => {
    throw error
  })
  const found = new Map<string, number>()
  const one = async (mode: (typeof commitModes)[number], steps: number): Promise<void> => {
    let left = steps
    const dying = openTxnClient(
      pdAddresses,
      patienceMs,
      () => {},
      () => {
        if (left-- <= 0) throw new Error('died')
      },
    )
    const keys = ['left', 'right'].map(side => `${side}/${mode}/${steps}`)
    const end = await dying.client
      .begin({ isPessimistic: steps % 2 === 0, mode })
      .then(async txn => {
        for (const key of keys) txn.put(key, 'new')
        return (await txn.commit()).kind
      })
      .catch((error: Error) => error.message)
    const values = await (await living.client.begin({ isPessimistic: false, mode })).get(keys)
    const isRight =
      end === 'committed'
        ? values.size === 2
        : end === 'failed'
          ? values.size === 0
          : values.size === 0 || values.size === 2
    t.ok(isRight, `${mode}, ${steps} steps: ${end}, and ${values.size} of 2 keys`)
    found.set(`${end} ${values.size}`, (found.get(`${end} ${values.size}`) ?? 0) + 1)
    dying.close()
  }
  await Promise.all(commitModes.flatMap(mode => Array.from({ length: 14 }, (_, steps) => one(mode, steps))))
  living.close()
  for (const kind of ['died 0', 'died 2', 'committed 2']) t.ok(found.get(kind)! > 0, `${kind}: ${found.get(kind)}`)
})
