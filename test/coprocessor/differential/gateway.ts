/**
 * A small TiKV client: it routes by region, repeats a request after a region error, and sends commands on a BatchCommands stream.
 * Its callers use TiDB's keys, and it adds the keyspace prefix.
 */
import { inspect } from 'node:util'
import type { Region } from '../../../src/common/cluster/region.js'
import { compareBytes } from '../../../src/common/encoding/bytes.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import type { ImportSSTService } from '../../../src/kvproto/generated/import_sstpb.js'
import type { Context } from '../../../src/kvproto/generated/kvrpcpb.js'
import type * as tikvpb from '../../../src/kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../../src/kvproto/proto-codec.js'
import { patienceMs, sleep } from '../../../src/verify/waiting.js'
import { GrpcClient } from '../../gateway/grpc-client.js'
import type { View } from './plan.js'
import { bytesOf, textOf, type KeyRange } from './rows.js'

/** A region, with its bounds as TiDB's keys. */
export interface Route extends KeyRange {
  readonly context: Sent<Context>
}

type Command = Exclude<keyof tikvpb.BatchedRequest & keyof tikvpb.BatchedResponse, 'cmd'>
interface Waiter {
  readonly resolve: (response: tikvpb.BatchedResponse) => void
  readonly reject: (error: Error) => void
}

/** Above all keys of tables. */
export const lastKey = '\xff'

/** The parts of sorted ranges that lie within `bounds`. */
export const clip = (ranges: readonly KeyRange[], bounds: KeyRange): KeyRange[] =>
  ranges
    .map(({ start, end }) => ({
      start: start > bounds.start ? start : bounds.start,
      end: end < bounds.end ? end : bounds.end,
    }))
    .filter(({ start, end }) => start < end)

/** @throws Error if a response has one of these errors */
export function checkNoError(what: string, ...errors: unknown[]): void {
  const error = errors.find(one => one !== undefined && one !== '')
  if (error !== undefined) throw new Error(`${what} failed: ${inspect(error, { breakLength: Infinity })}`)
}

export class Gateway {
  readonly kv: GrpcClient<tikvpb.TikvService>
  readonly importer: GrpcClient<ImportSSTService>
  readonly #codec: KeyCodec
  readonly #prefix: string
  readonly #currentRegions: () => readonly Region[]
  readonly #stream: ReturnType<GrpcClient<tikvpb.TikvService>['stream']>
  readonly #waiters = new Map<bigint, Waiter>()
  #regions: readonly Region[] = []
  #lastId = 0n

  constructor(
    readonly view: View,
    address: string,
    currentRegions: () => readonly Region[],
  ) {
    this.kv = new GrpcClient(address, 'tikvpb.Tikv', 1 << 30)
    this.importer = new GrpcClient(address, 'import_sstpb.ImportSST')
    this.#codec = typeof view === 'number' ? KeyCodec.keyspace(view) : KeyCodec[view]
    this.#prefix = typeof view === 'number' ? textOf(this.#codec.layout.prefix) : ''
    this.#currentRegions = currentRegions
    this.#stream = this.kv.stream('BatchCommands')
    this.#stream.on('data', (bytes: Buffer) => {
      const { responses, requestIds } =
        codecOf<tikvpb.BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(bytes)
      requestIds.forEach((id, at) => {
        this.#waiters.get(id)!.resolve(responses[at]!)
        this.#waiters.delete(id)
      })
    })
    this.#stream.on('error', error => {
      for (const { reject } of this.#waiters.values()) reject(error)
    })
  }

  close(): void {
    this.#stream.cancel()
    this.kv.close()
    this.importer.close()
  }

  readonly wireKey = (key: string): Buffer => bytesOf(this.#prefix + key)
  readonly keyOf = (wireKey: Uint8Array): string => textOf(wireKey).slice(this.#prefix.length)
  readonly engineKey = (key: string): Uint8Array => this.#codec.toEngine(this.wireKey(key))

  async command<Name extends Command>(
    name: Name,
    request: Sent<NonNullable<tikvpb.BatchedRequest[Name]>>,
  ): Promise<NonNullable<tikvpb.BatchedResponse[Name]>> {
    const id = ++this.#lastId
    const response = new Promise<tikvpb.BatchedResponse>((resolve, reject) =>
      this.#waiters.set(id, { resolve, reject }),
    )
    const batch = { requests: [{ [name]: request }], requestIds: [id] }
    this.#stream.write(codecOf<object>('tikvpb.BatchCommandsRequest').encode(batch))
    return (await response)[name]!
  }

  /**
   * Sends a request to the region of `key`, until the response has no region error.
   * @param isBefore  take the region of the keys just below `key`
   */
  async inRegion<Response extends { readonly regionError?: unknown }>(
    key: string,
    isBefore: boolean,
    send: (route: Route) => Promise<Response>,
  ): Promise<{ readonly response: Response; readonly route: Route }> {
    const deadlineMs = performance.now() + patienceMs
    for (let attempts = 0; ; attempts++) {
      const route = this.#routeOf(key, isBefore)
      const response = route && (await send(route))
      if (response !== undefined && response.regionError === undefined) return { response, route: route! }
      if (performance.now() > deadlineMs) checkNoError('a request', response?.regionError ?? 'no region has its key')
      if (attempts > 0) await sleep(Math.min(attempts, 50))
      this.#regions = this.#currentRegions()
    }
  }

  /** Sends sorted items to their regions. @returns the responses in key order */
  async byRegion<Item extends { readonly key: string }, Response extends { readonly regionError?: unknown }>(
    items: readonly Item[],
    send: (context: Sent<Context>, part: readonly Item[]) => Promise<Response>,
  ): Promise<Response[]> {
    const responses: Response[] = []
    for (let rest = items; rest.length > 0;) {
      const { response, route } = await this.inRegion(rest[0]!.key, false, ({ context, end }) =>
        send(
          context,
          rest.filter(({ key }) => key < end),
        ),
      )
      responses.push(response)
      rest = rest.filter(({ key }) => key >= route.end)
    }
    return responses
  }

  #routeOf(key: string, isBefore: boolean): Route | undefined {
    const position = this.engineKey(key)
    const isAbove = (bound: Uint8Array): boolean => compareBytes(bound, position) > (isBefore ? -1 : 0)
    const region = this.#regions.find(
      ({ startKey, endKey }) => !isAbove(startKey) && (endKey.length === 0 || isAbove(endKey)),
    )
    if (region === undefined) return undefined
    const { regionId, epoch, peers, startKey, endKey } = region
    const isLast = endKey.length === 0 || compareBytes(endKey, this.#codec.space.end) >= 0
    return {
      start: this.keyOf(this.#codec.clientBound(startKey)),
      end: isLast ? lastKey : this.keyOf(this.#codec.clientBound(endKey)),
      context: {
        regionId: BigInt(regionId),
        regionEpoch: { confVer: BigInt(epoch.confVer), version: BigInt(epoch.version) },
        peer: { id: BigInt(peers[0]!.peerId), storeId: BigInt(peers[0]!.storeId) },
        maxExecutionDurationMs: BigInt(patienceMs),
        ...(typeof this.view === 'number' && { apiVersion: 2, keyspaceId: this.view }),
      },
    }
  }
}
