/** Estimates the sizes and the split keys of ranges. The engine does that on a read thread, because it may wait for the disk. */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { Region } from '../../common/cluster/region.js'
import type { StorageError } from '../../common/errors.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { ok, type Result } from '../../common/result.js'
import { Cf, type Engine, type FamilyRange, type ReadDone } from '../../engine/api.js'
import type { StoreDependencies } from '../api.js'

export interface RegionSize {
  /** On disk. */
  readonly bytes: number
  readonly keys: number
  /**
   * The size by which regions split and merge: `bytes`, or half the uncompressed size if that is more. TiDB may request all rows of a
   * region in one response, which is limited to 1 GiB.
   */
  readonly countedBytes: number
}

const compressionRatioMax = 2
/** The uncompressed size errs high, because a file that only overlaps the range can count whole. */
const countedFactorMax = 8

export const dataFamilies = [Cf.Default, Cf.Write] as const

type Range = Pick<Region, 'startKey' | 'endKey'>
type Done<T> = (result: Result<T, StorageError>) => void

export interface SizePorts {
  readonly engine: Engine
  guarded(run: () => void): void
}

interface BorderPorts extends SizePorts {
  readonly deps: Pick<StoreDependencies, 'boundaryOf'>
}

export const dataRangesOf = ({ startKey: start, endKey: end }: Range): FamilyRange[] =>
  dataFamilies.map(cf => ({ cf, start, end }))

/** A callback for the engine that runs `next` with the value, and passes an error to `done`. */
const andThen =
  <T>(ports: SizePorts, done: Done<never>, next: (value: T) => void): ReadDone<T> =>
  result => {
    ports.guarded(() => {
      if (result.ok) next(result.value)
      else done(result)
    })
  }

/** The sizes include old versions. A long transactional value has a row in both families, so key counts are not added. */
export function estimateSizes(ports: SizePorts, ranges: readonly Range[], done: Done<readonly RegionSize[]>): void {
  ports.engine.estimateLater(
    ranges.flatMap(dataRangesOf),
    andThen(ports, done, found => {
      const sizes = ranges.map((_, at) => {
        const values = found[2 * at]!
        const records = found[2 * at + 1]!
        const bytes = Math.round(values.bytes + records.bytes)
        const rawShare = Math.round((values.rawBytes + records.rawBytes) / compressionRatioMax)
        return {
          bytes,
          countedBytes: Math.max(bytes, Math.min(rawShare, countedFactorMax * bytes)),
          keys: Math.round(Math.max(values.rows, records.rows)),
        }
      })
      done(ok(sizes))
    }),
  )
}

/** Like `estimateSizes`, for one range. Only a closed engine fails to estimate, and `done` then does not run. */
export function estimateSize(ports: SizePorts, range: Range, done: (size: RegionSize) => void): void {
  estimateSizes(ports, [range], result => {
    if (result.ok) done(result.value[0]!)
  })
}

/** Finds ascending split keys that divide a range into `parts` of similar size, or fewer if that is impossible. It bisects recursively. */
export function findBorders(ports: BorderPorts, range: Range, parts: number, done: Done<readonly Uint8Array[]>): void {
  if (parts < 2) return done(ok([]))
  findMiddle(ports, range, middle => {
    if (!middle.ok) return done(middle)
    const border = middle.value
    if (border === undefined) return done(ok([]))
    findBorders(ports, { startKey: range.startKey, endKey: border }, Math.floor(parts / 2), left => {
      if (!left.ok) return done(left)
      findBorders(ports, { startKey: border, endKey: range.endKey }, Math.ceil(parts / 2), right => {
        done(right.ok ? ok([...left.value, border, ...right.value]) : right)
      })
    })
  })
}

/** Finds a split key near the middle of a range; undefined if there is none, as when the range holds only versions of one key. */
function findMiddle(ports: BorderPorts, range: Range, done: Done<Uint8Array | undefined>): void {
  const { engine } = ports
  const { boundaryOf = row => row } = ports.deps
  const { startKey: start, endKey: end } = range
  const onRow = (cf: Cf, row: Uint8Array | undefined): void => {
    const border = row && boundaryOf(row)
    if (border === undefined || compareBytes(border, start) <= 0 || !isBeforeEnd(border, end))
      return done(ok(undefined))
    engine.estimateLater(
      [{ cf, start, end: border }],
      andThen(ports, done, ([left]) => done(ok(left!.bytes > 0 ? border : undefined))),
    )
  }
  engine.estimateLater(
    dataRangesOf(range),
    andThen(ports, done, ([values, records]) => {
      const cf = values!.bytes > records!.bytes ? Cf.Default : Cf.Write
      engine.middleKeyLater(
        { cf, start, end },
        andThen(ports, done, row => onRow(cf, row)),
      )
    }),
  )
}
