import { createHash } from 'node:crypto'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { dataRanges } from '../../src/backup/spaces.js'
import { withLink } from '../../src/cli/backup/link.js'
import type { Ts } from '../../src/common/ids.js'
import { Closure } from '../../src/meta/closure.js'
import { PackedRows } from '../../src/common/encoding/rows.js'

interface Addressed {
  readonly pdAddresses: readonly string[]
}

export const onCluster = <T>({ pdAddresses: pd }: Addressed, run: (link: ClusterLink) => Promise<T>): Promise<T> =>
  withLink({ pd, timeout: 60_000 }, run)

const { has, overlaps } = Closure.prototype
let passing = 0

/** Lets clients use the keyspaces of an unfinished restore, as does a store that has not learnt of it. The stores must be in this process. */
export async function pastClosure<T>(run: () => Promise<T>): Promise<T> {
  passing++
  Object.assign(Closure.prototype, { has: () => false, overlaps: () => false })
  try {
    return await run()
  } finally {
    if (--passing === 0) Object.assign(Closure.prototype, { has, overlaps })
  }
}

/** A hash of all transactional rows at `ts`, and of all raw rows with their expiry times. */
export const checksumOf = (cluster: Addressed, ts?: bigint): Promise<string> =>
  onCluster(cluster, async link => {
    const at = (ts as Ts | undefined) ?? (await link.pd.tso(1))
    const hash = createHash('sha256')
    let count = 0
    for (const pages of [
      ...dataRanges.txn.map(range => link.txnPages(range, at)),
      ...dataRanges.raw.map(range => link.rawPages(range)),
    ]) {
      for await (const { rows } of pages) {
        hash.update(PackedRows.of(rows).bytes)
        count += rows.length
      }
    }
    return `${count} rows, ${hash.digest('hex')}`
  })
