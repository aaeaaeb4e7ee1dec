/**
 * The keys that stores refuse while the restore of the cluster fills them (docs/design/keyspaces.md#restoring-a-cluster).
 *
 * The command lists them in its mark. PD copies that to the registry's table `closure`, which every store has, and which survives a
 * rebuild of PD.
 */
import { compareBytes, fromHex, toHex, utf8 } from '../common/encoding/bytes.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { isBeforeEnd, type KeyRange } from '../common/keys/key-range.js'
import { parseRestoreRecord, type ClosedRanges, type RestoreRecord } from './files/restore-record.js'
import { keyspaceIdOf } from './keyspaces.js'
import type { Registry, RegistryChange, RegistrySource } from './registry.js'

/** With more runs of consecutive keyspaces than this, those between them are closed too. Stores check each key against each run. */
const closedRunsMax = 100
/** The raw keys of this keyspace include the cluster's own records, so they are never closed. */
const lastId = 0xff_ffff
const key = 'cluster'

const boundOf = (mode: string, id: number): string =>
  toHex(Uint8Array.of(mode.charCodeAt(0) + (id >>> 24), id >>> 16, id >>> 8, id))
const rangeOf = (mode: string, first: number, last: number): [string, string] => [
  boundOf(mode, first),
  boundOf(mode, last + 1),
]

/**
 * The ranges of a restore: both kinds of keys in each keyspace that has rows in the backup.
 * @param prefixes  of the backup's spaces
 * @param hasLog  the log may write to any transactional key
 */
export function rangesToClose(prefixes: readonly Uint8Array[], hasLog: boolean): ClosedRanges {
  let runs: [first: number, last: number][] = []
  for (const id of prefixes.flatMap(prefix => keyspaceIdOf(prefix) ?? []).sort((left, right) => left - right)) {
    const run = runs.at(-1)
    if (run !== undefined && id <= run[1] + 1) run[1] = id
    else runs.push([id, id])
  }
  if (runs.length > closedRunsMax) runs = [[runs[0]![0], runs.at(-1)![1]]]
  const hasTidb = hasLog || prefixes.some(prefix => keyspaceIdOf(prefix) === undefined)
  return [
    // TiDB's `m` and `t` keys, which have no keyspace in API V2.
    ...(hasTidb
      ? ([
          ['6d', '6e'],
          ['74', '75'],
        ] as const)
      : []),
    ...runs.flatMap(([first, last]) => (first === lastId ? [] : [rangeOf('r', first, Math.min(last, lastId - 1))])),
    ...(hasLog ? [['78', '79'] as const] : runs.map(([first, last]) => rangeOf('x', first, last))),
  ]
}

/** The mark that has closed keyspaces, without its run and its progress. */
export const closingMarkOf = (registry: Registry): RestoreRecord | undefined =>
  parseRestoreRecord(utf8(registry.table('closure').get(key) ?? ''))

/** No change if the table has that mark already. @param mark  undefined opens the keyspaces */
export function closureChanges(registry: Registry, mark: RestoreRecord | undefined): RegistryChange[] {
  const lasting = mark && { ...mark, run: '', point: mark.point && {} }
  const value = lasting && JSON.stringify(lasting)
  return value === registry.table('closure').get(key) ? [] : [{ table: 'closure', key, value }]
}

export class Closure {
  /** A bound has at most four bytes, with which a key's wire form and its engine form both begin. */
  readonly #ranges: readonly KeyRange[]
  readonly #engineRanges: readonly KeyRange[]

  private constructor(ranges: ClosedRanges) {
    this.#ranges = ranges.map(([start, end]) => ({ start: fromHex(start)!, end: fromHex(end)! }))
    this.#engineRanges = this.#ranges.map(({ start, end }) => ({ start: encodeBytes(start), end: encodeBytes(end) }))
  }

  /** @returns undefined if nothing is closed */
  static of({ registry, isClosureKept = true }: RegistrySource): Closure | undefined {
    const closes = isClosureKept && registry.table('closure').size > 0 ? closingMarkOf(registry)?.closes : undefined
    return closes && new Closure(closes)
  }

  has(one: Uint8Array): boolean {
    return this.#ranges.some(({ start, end }) => compareBytes(start, one) <= 0 && compareBytes(one, end) < 0)
  }

  /** For engine keys. An empty end is unbounded. */
  overlaps(start: Uint8Array, end: Uint8Array): boolean {
    return this.#engineRanges.some(range => compareBytes(start, range.end) < 0 && isBeforeEnd(range.start, end))
  }
}

export const closureText =
  'the cluster is being restored, and this keyspace is closed until that is complete. `karst ctl status` shows the restore'
