import { contain, undetermined } from '../../common/containment.js'
import type { ServerError } from '../../common/errors.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { err } from '../../common/result.js'
import type { RequestContext } from '../../wire/messages.js'
import { containOptions } from '../context/contained-callbacks.js'
import { isAllDeletes, type DiskMonitor } from '../health/disk-monitor.js'
import type { Peer } from '../replica/peer.js'
import { leaderFor, stoppedError, stuckError, type PeerLookup } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import type { LoadSplits } from '../split/load-splits.js'
import { noOptions, type QueuedWrite, type WriteDone } from '../replica/propose/write-ledger.js'
import type { WritePressure } from './write-pressure.js'

type Shared = PeerLookup &
  Pick<StoreShared, 'backlog' | 'config' | 'counters' | 'env' | 'group' | 'isStopped' | 'ledger'>

/** Admits a client's write to its leader's queue, or rejects it because of its route, an overload or a full disk. */
export class WriteAdmission {
  readonly #shared: Shared
  readonly #pressure: WritePressure
  readonly #disk: DiskMonitor
  readonly #loads: LoadSplits

  constructor(shared: Shared, pressure: WritePressure, disk: DiskMonitor, loads: LoadSplits) {
    this.#shared = shared
    this.#pressure = pressure
    this.#disk = disk
    this.#loads = loads
  }

  /** Whether writes are being rejected because of an overload. */
  get isBusy(): boolean {
    return this.busyReason !== undefined
  }
  get busyReason(): string | undefined {
    return this.#tooMuchUnderWay(0, 1) ?? this.#pressure.refusal?.reason
  }

  write(
    context: RequestContext,
    range: RequestRange,
    records: Uint8Array,
    callback: WriteDone,
    given = noOptions,
  ): void {
    const shared = this.#shared
    const done = contain(shared.env, callback, undetermined)
    const options = given === noOptions ? given : containOptions(shared.env, given)
    const found = leaderFor(shared, context, range)
    if (!found.ok) {
      shared.counters.redirects++
      return done(found)
    }
    const peer = found.value
    const share = context.extras?.priority === 'low' ? 0.5 : 1
    const refusal = this.#refusal(peer, records, options.mayUseReserve === true, share)
    if (refusal !== undefined) return done(err(refusal))
    shared.counters.writes++
    this.#loads.count(peer, range, records.length)
    context.trace?.continueAs(Stage.propose)
    const write: QueuedWrite = {
      records,
      bytes: records.length,
      version: peer.region!.epoch.version,
      done,
      options,
      trace: context.trace,
    }
    shared.ledger.begin(write)
    peer.queue.push(write)
    shared.group.add(peer, write.bytes)
  }

  #refusal(peer: Peer, records: Uint8Array, mayUseReserve: boolean, share: number): ServerError | undefined {
    if (this.#shared.isStopped) return stoppedError
    if (peer.isStuck) return stuckError
    const reason = this.#tooMuchUnderWay(records.length, share)
    if (reason !== undefined) return { kind: 'ServerIsBusy', reason, backoffMs: 20 }
    const lack = this.#disk.isAmple ? undefined : this.#disk.refusal(peer.region!, records, mayUseReserve)
    // Other leaders can keep the queue of a slowed store full for ever, and its disk may be short.
    const isExempt = this.#shared.backlog.slowsApplying && (mayUseReserve || isAllDeletes(records))
    return lack ?? (isExempt ? undefined : this.#pressure.refusal)
  }

  /** @param share  the fraction of the limits that this write may use */
  #tooMuchUnderWay(bytes: number, share: number): string | undefined {
    const { ledger, config } = this.#shared
    if (ledger.count >= config.proposalsPendingMax * share) return 'too many writes are in progress'
    // A write that exceeds the byte limit by itself is admitted if no other is in progress.
    const isFull = ledger.count > 0 && ledger.bytes + bytes > config.writesPendingBytesMax * share
    return isFull ? 'too many bytes of writes are in progress' : undefined
  }
}
