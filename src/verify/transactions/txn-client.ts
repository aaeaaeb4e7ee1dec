import type { ReadFrom } from '../../client/arguments.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { backoffMs } from '../../common/flow/backoffs.js'
import { tsLogicalBits, type Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { ReadAt } from '../../mvcc/read.js'
import { TxnFailed, TxnRuleBroken, type CheckedTxn, type TxnOptions, type TxnSource } from './api.js'
import { LockResolver } from './lock-resolver.js'
import { RegionRequests } from './region-requests.js'
import { engineKeyOf, textOfKey, wireKeyOf } from './txn-keys.js'
import { certain, locksOf, type ClientPlace, type Since, type TextRange } from './txn-tools.js'
import { Txn } from './txn.js'

const pauseMsMax = 100
/** Every sixth snapshot read is repeated later, once it is old enough for a follower to serve it locally. */
const againEach = 6
const agoMin = 2_500n << tsLogicalBits

interface Past {
  readonly keys: readonly string[]
  readonly ts: Ts
  readonly values: ReadonlyMap<string, string>
}

const textOf = (values: ReadonlyMap<string, string>): string => JSON.stringify([...values])

const readAt = (ts: Ts, resolvedLocks: readonly Ts[]): ReadAt => ({
  ts,
  isolation: 'SI',
  resolvedLocks,
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: false,
  isIssued: true,
})

/**
 * A minimal transaction client on the wire protocol, so that the history checkers do not depend on the library they check. It
 * implements Percolator with async commit, 1PC and pessimistic locks, as TiKV's clients do.
 */
export class TxnClient implements TxnSource {
  readonly #place: ClientPlace
  readonly #regions: RegionRequests
  readonly resolver: LockResolver
  readonly #past: Past[] = []
  #reads = 0

  constructor(place: ClientPlace) {
    this.#place = place
    this.#regions = new RegionRequests(place)
    this.resolver = new LockResolver(this.#regions, place.pd)
  }

  close(): void {
    this.#regions.close()
  }

  begin(options: TxnOptions): Promise<CheckedTxn> {
    return certain(async () => {
      const startTs = await this.#now()
      return new Txn(startTs, options, {
        place: this.#place,
        regions: this.#regions,
        now: () => this.#now(),
        snapshot: (keys, ts) => this.snapshot(keys, ts),
        scan: (range, ts) => this.#scan(range, ts),
        end: (ts, primary, keys) => this.resolver.end(ts, primary, keys),
        makeWay: (locks, readTs, since) => this.#makeWay(locks, readTs, since),
      })
    })
  }

  async #now(): Promise<Ts> {
    this.#place.step()
    return await this.#place.pd.tso(1)
  }

  /** Reads at `ts`, resolving locks as needed. Some earlier reads are repeated on a follower, and must give the same result. */
  async snapshot(keys: readonly string[], ts: Ts): Promise<ReadonlyMap<string, string>> {
    const values = await this.#read(keys, ts)
    if (this.#reads++ % againEach === 0) {
      this.#past.push({ keys, ts, values })
      const [oldest] = this.#past
      if (oldest !== undefined && ts - oldest.ts > agoMin) await this.#readAgain(this.#past.shift()!)
    }
    return values
  }

  async #readAgain({ keys, ts, values }: Past): Promise<void> {
    const again = await this.#read(keys, ts, 'follower')
    const isSame = again.size === values.size && [...values].every(([key, value]) => again.get(key) === value)
    if (!isSame) throw new TxnRuleBroken(`at ${ts} there was ${textOf(values)}, and later ${textOf(again)}`)
  }

  async #read(keys: readonly string[], ts: Ts, readFrom?: ReadFrom): Promise<ReadonlyMap<string, string>> {
    const since = this.#since()
    const passed: Ts[] = []
    const at = readAt(ts, passed)
    const values = new Map<string, string>()
    let open = keys
    while (open.length > 0) {
      const locks: LockInfo[] = []
      const locked = new Set<string>()
      await this.#regions.each(
        open,
        {
          name: 'KvGet',
          isRead: true,
          ...(readFrom && { readFrom }),
          request: part => ({ at, keys: part.map(wireKeyOf) }),
        },
        ({ part, value: { rows, errors, keysRead } }) => {
          for (const lock of locksOf(errors)) {
            locks.push(lock)
            locked.add(textOfKey(lock.key))
          }
          for (const { key, value } of rows.unpack()) values.set(textOfKey(key), fromUtf8(value))
          return part.slice(keysRead)
        },
      )
      open = open.filter(key => locked.has(key))
      if (locks.length > 0) passed.push(...(await this.#makeWay(locks, ts, since)))
    }
    return values
  }

  /** Scans page by page. A page that hits a lock is read again. */
  async #scan({ start, end, isReverse }: TextRange, ts: Ts): Promise<ReadonlyMap<string, string>> {
    const since = this.#since()
    const passed: Ts[] = []
    const values = new Map<string, string>()
    let open: KeyRange | undefined = { start: engineKeyOf(start), end: engineKeyOf(end) }
    while (open !== undefined) {
      const rowsMax = Math.max(3, values.size)
      const {
        value: { rows, errors },
        rest,
      } = await this.#regions.page(open, isReverse, { at: readAt(ts, passed), rowsMax })
      if (errors.length > 0) {
        passed.push(...(await this.#makeWay(locksOf(errors), ts, since)))
        continue
      }
      for (const { key, value } of rows.unpack()) {
        if (values.has(textOfKey(key))) throw new TxnRuleBroken(`a scan at ${ts} gave ${textOfKey(key)} twice`)
        values.set(textOfKey(key), fromUtf8(value))
      }
      open = rest
    }
    return values
  }

  /** Resolves the locks, and backs off if one is alive. @returns the start timestamps of locks that the reader may bypass */
  async #makeWay(locks: readonly LockInfo[], readTs: Ts, since: Since): Promise<readonly Ts[]> {
    const { env, timeoutMs } = this.#place
    if (env.clock.monotonicMs() > since.startedMs + timeoutMs)
      throw new TxnFailed('others were in the way for too long')
    const pushed: Ts[] = []
    let mustWait = false
    for (const lock of locks) {
      const state = await this.resolver.resolve(lock, readTs)
      if (state === 'pushed' && readTs !== tsZero) pushed.push(lock.lockVersion)
      else if (state !== 'gone') mustWait = true
    }
    if (!mustWait) return pushed
    const pauseMs = backoffMs(1, pauseMsMax, since.tries++) * (0.5 + env.random.float())
    await new Promise<void>(resolve => {
      env.setTimer(pauseMs, resolve)
    })
    return pushed
  }

  #since(): Since {
    return { startedMs: this.#place.env.clock.monotonicMs(), tries: 0 }
  }
}
