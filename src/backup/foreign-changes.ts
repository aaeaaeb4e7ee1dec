/** Finds what clients have written to the target of a restore to a point. The restore writes nothing above that point. */
import { UnsupportedError } from '../client/errors.js'
import { compareBytes } from '../common/encoding/bytes.js'
import { endWithin } from '../common/cluster/region.js'
import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { tsMax, tsZero } from '../common/keys/ts-codec.js'
import type { ClusterLink, ReadTs } from './cluster-link.js'
import { sstFileBytes } from './format.js'
import { cutSections, expectedRanges, visitSections } from './sections.js'
import { describeKey } from './spaces.js'
import { Tasks, type WorkOptions } from './tasks.js'

interface Found {
  /** Describes a change that the restore has not made. */
  readonly change: string | undefined
  readonly keys: number
}

/**
 * @param pauseTs  the restore's GC pause, which is above all of its versions. The rows at that time are compared with the
 *   current ones, which also finds deletes. Without it, only rows that a client has put are found.
 */
export async function findChange(
  link: ClusterLink,
  toTs: Ts,
  pauseTs: Ts | undefined,
  options: WorkOptions,
): Promise<Found> {
  const sections = await cutSections(link)
  const tasks = new Tasks(options, expectedRanges(sections), await link.upStores())
  const check = async (range: KeyRange): Promise<Found> => {
    const keys = pauseTs === undefined ? undefined : await unchangedKeys(link, range, pauseTs)
    if (keys !== undefined) return { change: undefined, keys }
    const now = await scan(link, range, 'latest', toTs)
    if (now.change !== undefined || pauseTs === undefined) return now
    const lost = (await scan(link, range, pauseTs, toTs)).keys - now.keys
    return lost === 0 ? now : { ...now, change: `${lost} of its transactional keys were deleted` }
  }
  let all: Found = { change: undefined, keys: 0 }
  await visitSections(link, tasks, sections, ['txn'], async ranges => {
    for (const { change, keys } of await tasks.run(ranges, check, ({ storeId }) => storeId))
      all = { change: all.change ?? change, keys: all.keys + keys }
  })
  return all
}

/** The number of transactional keys in a range that no client writes to. */
export async function countKeys(link: ClusterLink, range: KeyRange, options: WorkOptions): Promise<number> {
  const tasks = new Tasks(options, 0, await link.upStores())
  const count = async (part: KeyRange): Promise<number> =>
    (await unchangedKeys(link, part, await link.pd.tso(1))) ?? (await scan(link, part, 'latest', tsMax)).keys
  let keys = 0
  let from = range.start
  const countUpTo = async (cuts: readonly Uint8Array[]): Promise<void> => {
    const parts = cuts.map((end, at) => ({ start: cuts[at - 1] ?? from, end }))
    tasks.expect(parts.length)
    for (const found of await tasks.run(parts, count)) keys += found
    from = cuts.at(-1) ?? from
  }
  const isInside = (key: Uint8Array): boolean => compareBytes(from, key) < 0 && compareBytes(key, range.end) < 0
  for await (const page of link.regionPages(range))
    await countUpTo(page.map(({ startKey }) => startKey).filter(isInside))
  await countUpTo([range.end])
  return keys
}

/**
 * Has the leaders compare the keys and commit timestamps of a range with those at `sinceTs`.
 * @returns the number of keys; undefined if they differ, or if a store cannot compute digests
 */
async function unchangedKeys(link: ClusterLink, { start, end }: KeyRange, sinceTs: Ts): Promise<number | undefined> {
  const send = link.exporter('latest')
  const spec = { isRaw: false, end, sinceTs, fileBytes: 2 * sstFileBytes, commitTs: tsZero }
  let keys = 0
  for (let from = start; compareBytes(from, end) < 0;) {
    const done = await send(undefined, { ...spec, start: from }).catch((error: unknown) => {
      if (!(error instanceof UnsupportedError)) throw error
    })
    if (done === undefined) return undefined
    const { value, route } = done
    const [, , , now, before] = value.digests
    if (now === undefined || now.keys !== before?.keys || now.sum !== before.sum) return undefined
    keys += now.keys
    from = value.resume ?? endWithin(end, route.region)
  }
  return keys
}

async function scan(link: ClusterLink, range: KeyRange, at: ReadTs, toTs: Ts): Promise<Found> {
  let keys = 0
  for await (const { rows, commitTs } of link.txnPages(range, at, { keysOnly: true, needCommitTs: true })) {
    const row = rows[commitTs.findIndex(ts => ts > toTs)]
    if (row !== undefined) return { change: `${describeKey('txn', row.key)} is not from the backup`, keys }
    keys += rows.length
  }
  return { change: undefined, keys }
}
