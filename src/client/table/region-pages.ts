/** Runs a plan over key ranges, one request at a time. Each response covers a part of the ranges, and only that part is then dropped. */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { Region } from '../../common/cluster/region.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { decodeResult, encodePlan } from '../../wire/query-codec.js'
import { resultBytesMax, type QueryPlan, type QueryResult, type ResultChunk } from '../../wire/query-messages.js'
import { InvalidArgumentError, RefusedError } from '../errors.js'
import { outcomeError } from '../raw-scan.js'
import { RangeQueue } from '../routing/range-queue.js'
import type { Place } from '../routing/route-finder.js'
import type { Deadline } from '../txn/calls.js'
import type { SnapshotReads } from '../txn/snapshot-reads.js'
import { fanOut } from './fan-out.js'

/** What all requests of one run of a query share. */
export interface Run {
  readonly reads: SnapshotReads
  readonly keyspace: number
  /** The deadline of a request that starts now. */
  readonly deadline: () => Deadline
  readonly concurrency: number
  readonly skipsCache: boolean
  /** That of the statement. */
  readonly onFetched?: ((bytes: number) => void) | undefined
}

export const rowCountOf = (chunks: readonly ResultChunk[]): number => chunks.reduce((sum, { rows }) => sum + rows, 0)

const noRows = PackedRows.of([])

/** Splits the ranges by the regions that hold them now, in scan order. It looks up a region only when asked for the next part. */
export async function* regionParts(
  run: Run,
  ranges: readonly KeyRange[],
  descending: boolean,
): AsyncGenerator<KeyRange[], void> {
  const { calls } = run.reads
  for (const queue = new RangeQueue(ranges, descending); !queue.isEmpty;) {
    const part = queue.within((await calls.router.locate(queue.place, run.reads.reading(run.deadline()))).region)
    queue.drop(part)
    yield part
  }
}

/** The results for the ranges in scan order, however their regions split and merge meanwhile. A final limit holds for all together. */
export async function* pagesOf(
  run: Run,
  given: QueryPlan,
  ranges: readonly KeyRange[],
): AsyncGenerator<readonly ResultChunk[], void> {
  let plan = given
  for (const queue = new RangeQueue(ranges, plan.descending); !queue.isEmpty;) {
    let part: KeyRange[] = []
    const { result, resume } = await request(run, plan, queue.place, region => (part = queue.within(region)), noRows)
    const { chunks, tooLargeAt, splitKeys } = result
    if (splitKeys !== undefined) {
      yield* pagesOfParts(run, plan, part, splitKeys)
      queue.drop(part)
    } else if (tooLargeAt === undefined) {
      queue.drop(part, resume)
      yield chunks
      const last = plan.steps.at(-1)
      if (last?.kind !== 'limit') continue
      const limit = last.limit - rowCountOf(chunks)
      if (limit <= 0) return
      plan = { ...plan, steps: plan.steps.with(-1, { ...last, limit }) }
    } else {
      if (tooLargeAt <= 1) throw tooLarge()
      plan = { ...plan, scanRowsMax: Math.ceil(tooLargeAt / 4) }
    }
  }
}

/** Reads the parts into which a store has divided a range, all at once and in no particular order. */
function pagesOfParts(
  run: Run,
  { partsMax = 1, ...plan }: QueryPlan,
  [range, ...others]: readonly KeyRange[],
  splitKeys: readonly Uint8Array[],
): AsyncGenerator<readonly ResultChunk[], void> {
  const parts = [range!.start, ...splitKeys].map((start, at) => ({ start, end: splitKeys[at] ?? range!.end }))
  if (
    others.length > 0 ||
    parts.length < 2 ||
    parts.length > partsMax ||
    parts.some(({ start, end }) => compareBytes(start, end) >= 0)
  ) {
    throw new RefusedError('its split keys do not divide the range of the request')
  }
  const open = (part: KeyRange) => pagesOf(run, { ...plan, isPart: true }, [part])
  return fanOut(parts.values(), open, { concurrency: parts.length, keepsOrder: false, startsSmall: false })
}

/** The result for rows that are not stored. Any store can compute it; `place` chooses one. */
export async function resultOfRows(
  run: Run,
  plan: QueryPlan,
  place: Place,
  rows: PackedRows,
): Promise<readonly ResultChunk[]> {
  const { chunks, tooLargeAt } = (await request(run, plan, place, () => [], rows)).result
  if (tooLargeAt !== undefined) throw tooLarge()
  return chunks
}

const tooLarge = (): Error =>
  new InvalidArgumentError(`a result exceeds ${resultBytesMax} bytes and cannot be split: select fewer columns`)

/** Retries until a store responds with a result, and resolves the locks in the way. */
async function request(
  run: Run,
  plan: QueryPlan,
  place: Place,
  rangesIn: (region: Region) => readonly KeyRange[],
  rows: PackedRows,
): Promise<{ readonly result: QueryResult; readonly resume: Uint8Array | undefined }> {
  const { reads, keyspace, skipsCache } = run
  const deadline = run.deadline()
  const encoded = encodePlan(plan)
  for (const backoff = reads.calls.backoff(); ;) {
    const settings = reads.reading(deadline)
    // Give an attempt more time: a busy store runs scans at a low priority, and another attempt would start from the beginning.
    const attemptMs = Math.max(settings.attemptMs ?? 0, Math.ceil(deadline.timeoutMs / 2))
    const outcome = await reads.calls.router.call(
      'Query',
      place,
      (context, { region }) => ({
        context,
        at: reads.readAt(),
        keyspace,
        plan: encoded,
        rows,
        skipsCache,
        bounds: rangesIn(region).flatMap(({ start, end }) => [start, end]),
      }),
      { ...settings, attemptMs },
    )
    if (outcome.kind !== 'done') throw outcomeError(outcome)
    const { errors, result, resume } = outcome.value
    if (errors.length > 0) {
      await reads.pass(errors, deadline, backoff)
      continue
    }
    run.onFetched?.(result.length)
    const decoded = decodeResult(result)
    if (!decoded.ok) throw new RefusedError(`its result is malformed: ${decoded.error}`)
    if (decoded.value.failure !== undefined)
      throw new InvalidArgumentError(`an expression of the query failed: ${decoded.value.failure}`)
    return { result: decoded.value, resume }
  }
}
