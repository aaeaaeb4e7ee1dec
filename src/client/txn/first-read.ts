import type { Ts } from '../../common/ids.js'
import type { Row } from '../../common/encoding/rows.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { Requests, Responses } from '../../wire/messages.js'
import type { ReadFrom } from '../arguments.js'
import { requestBytesMax, requestKeysMax } from '../batch.js'
import { explaining } from '../explain.js'
import { outcomeError } from '../raw-scan.js'
import type { Build } from '../routing/region-call.js'
import type { Route } from '../routing/route.js'
import type { Place } from '../routing/route-finder.js'
import type { Deadline, TxnCalls } from './calls.js'
import { valueOnly, type Found } from './get-options.js'
import {
  foundIn,
  pageOf,
  placeOf,
  scanRequest,
  valuesIn,
  type PageRange,
  type Reads,
  type SnapshotReads,
} from './snapshot-reads.js'

/** A snapshot or transaction that has no timestamp yet. */
export interface Unstarted {
  /** Adopts the timestamp unless the snapshot already has one. @returns the reads at the snapshot's timestamp */
  adopt(ts: Ts): SnapshotReads
  /** Starts with a timestamp that the client requests from PD. */
  start(deadline: Deadline): Promise<SnapshotReads>
}

/** With `obtainsTs`, the store replaces this timestamp with the one that it obtains. */
const at: Requests['KvGet']['at'] = {
  ts: tsMax,
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  needCommitTs: false,
  checksDestructions: true,
}

/** The outcome of the first read. `done` is its response, if that is complete and was read at the timestamp of `reads`. */
interface Tried<N extends 'KvGet' | 'KvScan'> {
  readonly reads: SnapshotReads
  readonly done?: { readonly value: Responses[N]; readonly route: Route }
}

/**
 * The first read of a snapshot whose client is far from PD. One request to one region lets the store obtain the timestamp. Everything
 * else, such as other regions, further pages and retries after a lock, is read at the adopted timestamp.
 */
export class FirstRead implements Reads {
  readonly #calls: TxnCalls
  readonly #from: ReadFrom | undefined
  readonly #owner: Unstarted

  constructor(calls: TxnCalls, readFrom: ReadFrom | undefined, owner: Unstarted) {
    this.#calls = calls
    this.#from = readFrom
    this.#owner = owner
  }

  async get(key: Uint8Array, deadline: Deadline, extras = valueOnly): Promise<Found> {
    const { isExplained, withCommitTs } = extras
    const { reads, done } = await this.#try('KvGet', { key: engineKeyOf(key), isBefore: false }, deadline, context => ({
      context: isExplained ? explaining(context) : context,
      at: withCommitTs ? { ...at, needCommitTs: true } : at,
      keys: [key],
      obtainsTs: true,
    }))
    return done === undefined ? await reads.get(key, deadline, extras) : foundIn(done.value, withCommitTs)
  }

  async batchGet(keys: readonly Uint8Array[], deadline: Deadline): Promise<(Uint8Array | undefined)[]> {
    const fits =
      keys.length > 0 &&
      keys.length <= requestKeysMax &&
      keys.reduce((sum, key) => sum + key.length, 0) <= requestBytesMax
    if (!fits) return await (await this.#owner.start(deadline)).batchGet(keys, deadline)
    const { reads, done } = await this.#try(
      'KvGet',
      { key: engineKeyOf(keys[0]!), isBefore: false },
      deadline,
      (context, route) => (keys.every(key => route.holds(key)) ? { context, at, keys, obtainsTs: true } : undefined),
    )
    const values = done === undefined ? [] : valuesIn(done.value, keys)
    return values.concat(await reads.batchGet(keys.slice(values.length), deadline))
  }

  async *pages(range: PageRange, deadline: () => Deadline): AsyncGenerator<Row[], void, undefined> {
    const first = deadline()
    const { reads, done }: Tried<'KvScan'> =
      compareBytes(range.start, range.end) >= 0
        ? { reads: await this.#owner.start(first) }
        : await this.#try('KvScan', placeOf(range), first, (context, route) => ({
            ...scanRequest(context, route, at, range),
            obtainsTs: true,
          }))
    let isFirst = done === undefined
    const next = (): Deadline => {
      const own = isFirst ? first : deadline()
      isFirst = false
      return own
    }
    yield* reads.pages(range, next, done && pageOf(done.value, done.route))
  }

  async #try<N extends 'KvGet' | 'KvScan'>(
    name: N,
    place: Place,
    deadline: Deadline,
    build: Build<N>,
  ): Promise<Tried<N>> {
    const calls = this.#calls
    const { leader } = await calls.router.locate(place, calls.settings('read', deadline))
    if (leader === undefined || !calls.isShortcut(leader.storeId)) return { reads: await this.#owner.start(deadline) }
    const outcome = await calls.router.call(name, place, build, calls.reading(deadline, this.#from))
    if (outcome.kind === 'failed') throw outcomeError(outcome)
    if (outcome.kind === 'reroute') return { reads: await this.#owner.start(deadline) }
    const { readTs, errors } = outcome.value
    if (readTs === undefined) {
      calls.router.pool.lacksPd(leader.storeId)
      return { reads: await this.#owner.start(deadline) }
    }
    calls.observe(readTs)
    calls.router.counts.add('client_store_timestamps_total')
    const reads = this.#owner.adopt(readTs)
    // A concurrent read may have set another timestamp meanwhile.
    return reads.ts === readTs && errors.length === 0 ? { reads, done: outcome } : { reads }
  }
}
