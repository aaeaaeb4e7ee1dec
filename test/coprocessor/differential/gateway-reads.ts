/** Reads through the gateway as TiDB does: region by region and page by page, and again after a lock. */
import type { Response } from '../../../src/kvproto/generated/coprocessor.js'
import type { Context, KeyError, KvPair, LockInfo } from '../../../src/kvproto/generated/kvrpcpb.js'
import type { Sent } from '../../../src/kvproto/proto-codec.js'
import { checkNoError, clip, lastKey, type Gateway, type Route } from './gateway.js'
import { combine, type Result } from './model.js'
import type { Read } from './plan.js'
import { textOf, type Cell, type KeyRange, type Table } from './rows.js'
import { decodeResponse, encodeRequest } from './tipb.js'

/** What the reads of one run of a plan share. */
export interface GatewayState {
  readonly gateway: Gateway
  readonly commitTimes: ReadonlyMap<bigint, bigint>
  /** TiDB's cache of responses, by request. */
  readonly responses: Map<string, { readonly ts: bigint; readonly response: Response }>
  readonly count: (what: string) => void
}

/** The rows of one response. `resume` is where the next request starts, if the region has more. */
interface Page {
  readonly regionError?: unknown
  readonly locks: readonly LockInfo[]
  readonly rows: readonly Cell[][]
  readonly resume?: string | undefined
}

const dagRequestType = 103n

export class GatewayRead {
  readonly #state: GatewayState
  readonly #resolvedLocks: bigint[] = []
  readonly #committedLocks: bigint[] = []

  constructor(
    state: GatewayState,
    readonly table: Table,
    readonly read: Read,
    readonly ts: bigint,
  ) {
    this.#state = state
  }

  async query(): Promise<Result> {
    const { query } = this.read
    const plan = encodeRequest(this.table, this.read)
    const limit = query.result === 'rows' ? query.limit : undefined
    return combine(this.read, await this.#pages(limit, (route, ranges) => this.#queryPage(plan, route, ranges)))
  }

  async scan(): Promise<Result> {
    const { limit } = this.read.query
    return (await this.#pages(limit, (route, ranges) => this.#scanPage(route, ranges))).slice(0, limit)
  }

  /** @param keys  ascending @returns the pairs that exist */
  async get(keys: readonly string[]): Promise<Result> {
    const { gateway } = this.#state
    const pages = await gateway.byRegion(
      keys.map(key => ({ key })),
      async (given, part): Promise<Page> => {
        const context = this.#context(given)
        const wireKeys = part.map(({ key }) => gateway.wireKey(key))
        if (part.length > 1)
          return this.#pageOf(await gateway.command('BatchGet', { context, keys: wireKeys, version: this.ts }))
        const { regionError, error, notFound, value } = await gateway.command('Get', {
          context,
          key: wireKeys[0]!,
          version: this.ts,
        })
        return { regionError, locks: locksOf([error]), rows: notFound ? [] : [[part[0]!.key, textOf(value)]] }
      },
    )
    return this.#pass(pages.flatMap(({ locks }) => locks)) ? await this.get(keys) : pages.flatMap(({ rows }) => rows)
  }

  async #pages(limit = Infinity, readPage: (route: Route, ranges: KeyRange[]) => Promise<Page>): Promise<Cell[][]> {
    const { descending, query } = this.read
    let rows: Cell[][] = []
    for (let rest = this.table.keyRanges(query); rest.length > 0 && rows.length < limit;) {
      const from = descending ? rest.at(-1)!.end : rest[0]!.start
      const { response: page, route } = await this.#state.gateway.inRegion(from, descending, region =>
        readPage(region, clip(rest, region)),
      )
      if (this.#pass(page.locks)) continue
      const to = page.resume ?? (descending ? route.start : route.end)
      if (descending ? to >= from : to <= from) throw new Error('a page ends where it started, or before that')
      rows = rows.concat(page.rows)
      rest = clip(rest, descending ? { start: '', end: to } : { start: to, end: lastKey })
    }
    return rows
  }

  async #queryPage(plan: Uint8Array, route: Route, ranges: readonly KeyRange[]): Promise<Page> {
    const { gateway, responses, count } = this.#state
    const { front, page, descending, cachesResponses } = this.read
    const cacheKey = JSON.stringify([String(route.context.regionId), textOf(plan), ranges, page])
    const known = cachesResponses ? responses.get(cacheKey) : undefined
    const cached = known !== undefined && known.ts <= this.ts ? known.response : undefined
    const request = {
      context: this.#context(route.context),
      tp: dagRequestType,
      data: plan,
      ranges: ranges.map(({ start, end }) => ({ start: gateway.wireKey(start), end: gateway.wireKey(end) })),
      startTs: this.ts,
      pagingSize: BigInt(page),
      isCacheEnabled: cachesResponses,
      cacheIfMatchVersion: cached?.cacheLastVersion ?? 0n,
    }
    const response = await (front === 'tipb-batch'
      ? gateway.command('Coprocessor', request)
      : gateway.kv.call('Coprocessor', request))
    const { regionError, locked, otherError, isCacheHit, canBeCached } = response
    checkNoError('Coprocessor', otherError)
    if (canBeCached) responses.set(cacheKey, { ts: this.ts, response })
    if (isCacheHit) count('cached responses')
    const { data, range } = isCacheHit ? cached! : response
    const resume = range && gateway.keyOf(descending ? range.start : range.end)
    return { regionError, locks: locked ? [locked] : [], rows: decodeResponse(this.read, data), resume }
  }

  /** A scan has one range. */
  async #scanPage(route: Route, ranges: readonly KeyRange[]): Promise<Page> {
    const { gateway } = this.#state
    const { descending } = this.read
    const { start, end } = ranges.at(descending ? -1 : 0)!
    const [from, to] = descending ? [end, start] : [start, end]
    const limit = this.read.page || this.table.shape.rowCount
    const request = { startKey: gateway.wireKey(from), endKey: gateway.wireKey(to), reverse: descending, limit }
    const page = this.#pageOf(
      await gateway.command('Scan', { ...request, context: this.#context(route.context), version: this.ts }),
    )
    return { ...page, resume: page.rows.length < limit ? to : `${page.rows.at(-1)![0]}${descending ? '' : '\0'}` }
  }

  #pageOf({
    regionError,
    error,
    pairs,
  }: {
    regionError?: unknown
    error?: KeyError | undefined
    pairs: readonly KvPair[]
  }): Page {
    const rows = pairs.map(({ key, value }) => [this.#state.gateway.keyOf(key), textOf(value)])
    return { regionError, locks: locksOf([error, ...pairs.map(pair => pair.error)]), rows }
  }

  #context(context: Sent<Context>): Sent<Context> {
    return { ...context, resolvedLocks: this.#resolvedLocks, committedLocks: this.#committedLocks }
  }

  /**
   * Tells later requests what became of the locks' transactions, and leaves the locks standing. An undecided transaction will commit
   * above this read, because it takes its commit timestamp later.
   * @returns whether there were any
   */
  #pass(locks: readonly LockInfo[]): boolean {
    for (const startTs of new Set(locks.map(lock => lock.lockVersion))) {
      if (startTs > this.ts || this.#resolvedLocks.includes(startTs) || this.#committedLocks.includes(startTs))
        throw new Error(`the read at ${this.ts} was blocked by a lock of ${startTs}, which it may pass`)
      const commitTs = this.#state.commitTimes.get(startTs)
      if (commitTs !== undefined && commitTs <= this.ts) this.#committedLocks.push(startTs)
      else this.#resolvedLocks.push(startTs)
      this.#state.count('locks met')
    }
    return locks.length > 0
  }
}

/** @throws Error for any other error */
function locksOf(errors: readonly (KeyError | undefined)[]): LockInfo[] {
  checkNoError('a read', ...errors.filter(error => error?.locked === undefined))
  return errors.flatMap(error => error?.locked ?? [])
}
