import type { KeyRange } from '../../common/keys/key-range.js'
import type { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import type { ReadFrom } from '../../client/arguments.js'
import { openRouter, type Router } from '../../client/routing/router.js'
import type { StorePool } from '../../client/routing/store-pool.js'
import { assert } from '../../common/assert.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { regionContains } from '../../common/cluster/region.js'
import type { PdClient } from '../../pd/api.js'
import type { RpcChannel } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import type { TxnRequests } from '../../wire/txn-messages.js'
import { engineKeyOf } from './txn-keys.js'

export interface Place {
  readonly env: Env
  readonly pd: PdClient
  readonly openChannel: (address: string) => RpcChannel
  readonly aborts: AbortListeners
  readonly timeoutMs: number
  /** Called before and after each request. It may throw, to simulate a client crash at that point. */
  readonly step: () => void
  /** Awaited before each request, to simulate a paused client. */
  readonly nap?: () => Promise<void>
  /** Receives protocol violations from background work that continues after the caller has its result. */
  readonly onBroken: (error: unknown) => void
}

type Name = keyof TxnRequests

export interface RequestSpec<N extends Name> {
  readonly name: N
  readonly isRead: boolean
  /** Which replicas serve reads. Default: leaders and followers in turn. */
  readonly readFrom?: ReadFrom
  /** Called before the request for each region. It may throw. */
  readonly before?: (part: readonly string[]) => void
  /**
   * @param part  the keys of one region
   * @param isAgain  an earlier copy of the request may still be in flight
   */
  readonly request: (part: readonly string[], isAgain: boolean) => Omit<Requests[N], 'context'>
}

/** A region's response, and whether the request may have been sent more than once. */
export interface RegionResponse<N extends Name> {
  readonly part: readonly string[]
  readonly value: Responses[N]
  readonly wasRepeated: boolean
}

interface Page {
  readonly value: Responses['KvScan']
  readonly rest: KeyRange | undefined
}

const greater = (left: Uint8Array, right: Uint8Array): Uint8Array => (compareBytes(left, right) < 0 ? right : left)

/** Sends requests for keys in several regions, one region at a time, and regroups the keys when regions change. */
export class RegionRequests {
  readonly #place: Place
  readonly #router: Router
  readonly #pool: StorePool
  #reads = 0

  constructor(place: Place) {
    const { pool, router } = openRouter(place)
    this.#place = place
    this.#pool = pool
    this.#router = router
  }

  close(): void {
    this.#pool.close()
  }

  /** Alternates between followers and leaders, because the result must not depend on the replica. */
  get #anybody(): ReadFrom {
    return this.#reads++ % 2 === 0 ? 'follower' : 'leader'
  }

  /**
   * @param take  receives each region's response, and returns the keys to request again, or 'stop' to end early
   * @throws KarstError
   */
  async each<N extends Name>(
    keys: readonly string[],
    spec: RequestSpec<N>,
    take: (response: RegionResponse<N>) => readonly string[] | 'stop',
  ): Promise<void> {
    let open = keys
    const sent = { copies: 0 }
    while (open.length > 0) {
      const part = await this.#sameRegion(open)
      spec.before?.(part)
      const value = await this.#send(part, spec, sent)
      if (value === undefined) continue
      const rest = take({ part, value, wasRepeated: sent.copies > 1 })
      if (rest === 'stop') return
      open = open.filter(key => !part.includes(key) || rest.includes(key))
      sent.copies = 0
    }
  }

  /** Scans one page of a range within one region. `rest` is the remaining range, or undefined at the end. */
  async page(range: KeyRange, isReverse: boolean, how: Pick<Requests['KvScan'], 'at' | 'rowsMax'>): Promise<Page> {
    const { step, timeoutMs } = this.#place
    const { start, end } = range
    const place = { key: isReverse ? end : start, isBefore: isReverse }
    step()
    const outcome = await this.#router.call(
      'KvScan',
      place,
      (context, { region }) => ({
        context,
        ...how,
        start: isReverse ? greater(start, region.startKey) : start,
        end,
        isReverse,
        keysOnly: false,
        sampleStep: 0,
      }),
      { kind: 'read', timeoutMs, signal: undefined, readFrom: this.#anybody },
    )
    step()
    if (outcome.kind === 'failed') throw outcome.error
    assert(outcome.kind === 'done', 'no region is refused')
    const {
      value,
      route: { region },
    } = outcome
    const border = value.resume ?? (isReverse ? region.startKey : region.endKey)
    const isOver = isReverse ? compareBytes(border, start) <= 0 : border.length === 0 || compareBytes(border, end) >= 0
    return { value, rest: isOver ? undefined : isReverse ? { start, end: border } : { start: border, end } }
  }

  /** The keys that are in the same region as the first. */
  async #sameRegion(keys: readonly string[]): Promise<readonly string[]> {
    const place = { key: engineKeyOf(keys[0]!), isBefore: false }
    const { timeoutMs } = this.#place
    const route = await this.#router.locate(place, { kind: 'read', timeoutMs, signal: undefined })
    return keys.filter(key => regionContains(route.region, engineKeyOf(key)))
  }

  /** @returns undefined if the region no longer holds all the keys */
  async #send<N extends Name>(
    part: readonly string[],
    { name, isRead, request, readFrom }: RequestSpec<N>,
    sent: { copies: number },
  ): Promise<Responses[N] | undefined> {
    const { step, nap, timeoutMs } = this.#place
    const engineKeys = part.map(engineKeyOf)
    step()
    await nap?.()
    const outcome = this.#router.call(
      name,
      { key: engineKeys[0]!, isBefore: false },
      (context, { region }) => {
        if (!engineKeys.every(key => regionContains(region, key))) return undefined
        return { ...request(part, sent.copies++ > 0), context } as unknown as Requests[N]
      },
      {
        kind: isRead ? 'read' : 'idempotentWrite',
        timeoutMs,
        signal: undefined,
        ...(name === 'KvGet' && { readFrom: readFrom ?? this.#anybody }),
      },
    )
    step()
    const ended = await outcome
    step()
    if (ended.kind === 'failed') throw ended.error
    return ended.kind === 'done' ? ended.value : undefined
  }
}
