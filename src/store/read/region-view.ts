import type { ServerError, StorageError } from '../../common/errors.js'
import type { LogIndex, RegionId, Term, Ts } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import type { RequestTrace } from '../../common/metrics/request-trace.js'
import type { Result } from '../../common/result.js'
import type { TrafficMeter } from '../../common/cluster/traffic.js'
import type { Engine, EngineReader, Hot } from '../../engine/api.js'
import type { RequestContext } from '../../wire/messages.js'
import type { Pin, PinRequest, RegionView, TtlClock } from '../api.js'
import type { Peer } from '../replica/peer.js'
import { maySkipTry, missesAfter, missesAfterHit } from './cache-misses.js'
import type { Pins } from '../context/pins.js'

/** The store's state that all region views share. */
export interface ViewSource {
  readonly reader: EngineReader
  readonly shared: {
    readonly pins: Pins
    readonly traffic: TrafficMeter
    readonly ttlClock: TtlClock
    readonly engine: Pick<Engine, 'stats'>
  }
  readonly markDirty: (peer: Peer) => void
  readonly failed: (regionId: RegionId, error: StorageError) => ServerError
}

export type ViewOf = (peer: Peer, context: RequestContext) => RegionView

/** One request's view of a replica. */
// Hot path: measure changes with bench get.
export class PeerView implements RegionView {
  readonly #source: ViewSource
  readonly #peer: Peer
  readonly #era: number
  readonly #timeoutMs: number
  readonly #isExplained: boolean
  readonly region: Region
  readonly term: Term
  readonly nowMs: number
  readonly trace: RequestTrace | undefined

  constructor(source: ViewSource, peer: Peer, { timeoutMs, trace, extras }: RequestContext, nowMs: number) {
    this.#source = source
    this.#peer = peer
    this.#era = source.shared.pins.era
    this.#timeoutMs = timeoutMs
    this.#isExplained = extras?.explain === true
    this.region = peer.region!
    this.term = peer.node.term
    this.nowMs = nowMs
    this.trace = trace
  }

  get reader(): EngineReader {
    return this.#source.reader
  }
  get floorMs(): number {
    return this.#peer.floorMs
  }
  get visibleIndex(): LogIndex {
    return this.#peer.state!.visibleIndex
  }

  indexForReplica(): LogIndex {
    this.#peer.load?.onReplicaRead()
    this.#peer.node.deferCommits(false)
    if (this.#peer.promises !== undefined) {
      // The follower would otherwise wait for the notice of the next tick.
      this.#peer.node.sendCommit()
      if (this.#peer.hasWork) this.#source.markDirty(this.#peer)
    }
    return this.visibleIndex
  }

  pin(request: PinRequest): Result<Pin, ServerError> {
    const { pins } = this.#source.shared
    return pins.take(
      this.region,
      this.visibleIndex,
      this.#timeoutMs === 0 ? request : { forMs: this.#timeoutMs, ...request },
    )
  }

  ended(readTs?: Ts): ServerError | undefined {
    return this.#source.shared.pins.endedSince(this.#era, this.region, readTs)
  }

  countRead(bytes: number): void {
    this.#source.shared.traffic.read(this.region.regionId, bytes)
  }

  tryCaches<T>(read: () => Hot<T>): Hot<T> {
    const peer = this.#peer
    if (maySkipTry(peer.cacheMisses)) {
      peer.cacheMisses--
      return 'cold'
    }
    const found = this.#isExplained ? this.#countingBlocks(read) : read()
    if (found !== 'cold') peer.cacheMisses = missesAfterHit(peer.cacheMisses)
    return found
  }

  /** Adds the blocks that the event loop takes from the page cache to the trace. That is too slow for every request. */
  #countingBlocks<T>(read: () => T): T {
    const blocks = (): number => this.#source.shared.engine.stats().tableReads?.residentOnLoop ?? 0
    const before = blocks()
    const found = read()
    this.trace?.addBlocks(blocks() - before)
    return found
  }

  countColdRead(blocksRead = 0, wasResident = false): void {
    this.trace?.addBlocks(blocksRead)
    const tookMs = this.#source.shared.ttlClock.nowMs() - this.nowMs
    this.#peer.cacheMisses = missesAfter(this.#peer.cacheMisses, wasResident ? 0 : blocksRead, tookMs)
  }

  failed(regionId: RegionId, error: StorageError): ServerError {
    return this.#source.failed(regionId, error)
  }
}
