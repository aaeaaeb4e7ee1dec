/** A node's snapshot rate, from its setting to a store's process. */
import t from 'tap'
import { RateLender } from '../../src/common/flow/shared-rate.js'
import { loadConfig } from '../../src/config/load.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { snapshotRateKey } from '../../src/supervisor/messages.js'
import { snapshotRateLimit } from '../../src/supervisor/resources.js'
import { StoreProcess } from '../../src/supervisor/store-process.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'

const kib = 1 << 10
const mib = 1 << 20
const all = { bytesPerSecond: Number.MAX_SAFE_INTEGER, isUrgent: true }

/** The lender of a node with 32 stores. */
function lenderOf(limit: number, grant: (store: number, bytesPerSecond: number) => void): RateLender<number> {
  const loaded = loadConfig(storeSchema, { flags: {}, keys: { [snapshotRateKey]: limit } })
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.mistakes))
  return new RateLender(() => snapshotRateLimit(loaded.values, 32), grant)
}

t.test("a store borrows no more than the node's limit, and no grant is 0, which would mean no limit", async t => {
  const rates: number[] = []
  const lender = lenderOf(256 * kib, (store, rate) => (rates[store] = rate))
  lender.request(0, all, 0)
  t.same(rates, [256 * kib])
  for (let store = 1; store < 32; store++) lender.request(store, { bytesPerSecond: 0, isUrgent: false }, 0)
  t.same(rates, Array<number>(32).fill(64 * kib))
  lenderOf(0, (store, rate) => (rates[store] = rate)).request(0, all, 0)
  t.equal(rates[0], 64 * 2 ** 30, "a setting of 0 is TiKV's for no limit, and counts as the maximum")
})

t.test('the grant of a store that has died or hangs returns to the others', async t => {
  const rates: number[] = []
  const lender = lenderOf(100 * mib, (store, rate) => (rates[store] = rate))
  for (const store of [0, 1]) lender.request(store, all, 0)
  t.equal(rates[1], 50 * mib)
  lender.request(1, all, 3_001)
  t.equal(rates[1], 100 * mib)
})

t.test("a store's process gets its grant, and ignores it after the rate is set online", async t => {
  const nodeLink = new URL('../../src/supervisor/node-link.js', import.meta.url).href
  // On `reopenLog` the script reports its rates, in place of an address.
  const script = `import(${JSON.stringify(nodeLink)}).then(async ({ NodeLink }) => {
    const link = await NodeLink.open()
    const reopenLog = () => {
      const granted = link.snapshotRate.bytesPerSecond
      link.config.set({ '${snapshotRateKey}': '5MiB' }, false)
      process.send({ kind: 'serving', store: { address: granted + ' ' + link.snapshotRate.bytesPerSecond } })
    }
    link.attach({ stop: () => process.exit(), reopenLog })
    link.snapshotRate.raise('urgent')
  })`
  const lender = lenderOf(100 * mib, (_store, bytesPerSecond) => {
    store.send({ kind: 'snapshotRate', bytesPerSecond })
    store.send({ kind: 'reopenLog' })
  })
  const demands: unknown[] = []
  const start = { nodePid: process.pid, values: {}, stated: {}, files: [], storeId: 0, cores: 1, failpoints: [] }
  const store: StoreProcess = new StoreProcess({
    folder: '/mnt/a',
    log: () => {},
    args: ['-e', script],
    startMessage: () => ({ kind: 'start', ...start }),
    onServing: () => {},
    onFailure: () => {},
    onSnapshotDemand: demand => {
      demands.push(demand)
      lender.request(0, demand, 0)
    },
  })
  t.teardown(() => store.stop())
  t.equal(await waitFor('its report', patienceMs, () => store.serving?.address), `${100 * mib} undefined`)
  t.same(demands, [all])
})
