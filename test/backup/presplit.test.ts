/** How long a large restore waits for PD to scatter its regions. */
import t from 'tap'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { fileBytes } from '../../src/backup/format.js'
import type { Piece } from '../../src/backup/pieces.js'
import { presplit } from '../../src/backup/presplit.js'
import { TimeoutError } from '../../src/client/errors.js'
import { PdRefusedError, PdUnavailableError } from '../../src/pd/api.js'

const batches = 5

/** Each file makes a region. Each poll of a request after its first takes a minute. */
async function run(statusOf: (regionId: number) => string, failing: object = {}) {
  const files = Array.from({ length: 1_024 * batches + 1 }, (_, at) => {
    const firstKey = `78000000${at.toString(16).padStart(4, '0')}`
    return { kind: 'put', firstKey, rows: 1, bytes: fileBytes, storedBytes: fileBytes }
  })
  const totals = { bytes: files.length * fileBytes, storedBytes: files.length * fileBytes }
  const piece = { groups: [{ ...files[0], ...totals }], read: async () => files } as unknown as Piece
  let regions = 0
  let polled = 0
  const router = {
    nowMs: 0,
    async call(_name: string, _place: unknown, make: (context: unknown, route: unknown) => { keys: unknown[] }) {
      const { keys } = make({}, { region: { startKey: new Uint8Array(), endKey: new Uint8Array() } })
      return { kind: 'done', value: { regions: keys.map(() => ({ regionId: ++regions })) } }
    },
  }
  const pd = {
    scatterRegions: async () => [],
    async getOperators(ids: readonly number[]) {
      if (polled === ids[0]) router.nowMs += 60_000
      polled = ids[0]!
      return ids.map(id => ({ status: statusOf(id) }))
    },
    ...failing,
  }
  const splitSizes = async () => ({ bytes: fileBytes, keys: 1e9 })
  const link = { pd, router, upStores: async () => 4, splitSizes, ...failing }
  const reported: number[] = []
  const onSplitProgress = ({ done }: { readonly done: number }): void => void reported.push(done)
  const warning = await presplit(link as unknown as ClusterLink, [piece], { onSplitProgress })
  return { minutes: router.nowMs / 60_000, regions, warning, reported }
}

t.test('a few regions that cannot move cost no wait, and progress is reported', async t => {
  t.strictSame(await run(id => (id % 100 === 0 ? 'waiting' : 'done')), {
    minutes: 0,
    regions: 1_024 * batches,
    warning: undefined,
    reported: [1_024, 2_048, 3_072, 4_096, 5_120],
  })
})

for (const step of ['upStores', 'splitSizes', 'scatterRegions', 'getOperators'])
  t.test(`a failure of ${step} is only a warning`, async t => {
    const refused = new PdRefusedError(step, { kind: 'InvalidArgument', reason: 'refused' })
    for (const error of [new TimeoutError(1, 'no response'), new PdUnavailableError('no leader'), refused]) {
      const { warning } = await run(() => 'done', { [step]: () => Promise.reject(error) })
      t.equal(warning, `regions were not split and scattered in advance: ${error.message}`)
    }
  })

t.test('splitting goes on while PD scatters slowly, and ends with a warning if it scatters nothing', async t => {
  t.has(await run(id => (id % 2 === 0 ? 'waiting' : 'done')), { regions: 1_024 * batches, warning: undefined })
  t.match(await run(() => 'waiting'), { minutes: 2, regions: 2_048, warning: /^only 2048 regions were split/ })
})
