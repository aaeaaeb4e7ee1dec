import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { err, ok } from '../../common/result.js'
import { laterTs, readTs, tsBytes, writeTs } from '../../common/keys/ts-codec.js'
import type { Entry } from '../../raft/types.js'
import type { RequestContext } from '../../wire/messages.js'
import type { CheckPoint, DueCheck, StoreChecks, SuspectReplica } from '../api.js'
import { entryHeaderBytes, EntryKind, readEntryHeader, writeEntryHeader } from '../replica/apply/entry.js'
import { CheckSchedule } from './check-schedule.js'
import type { Quarantine } from './quarantine.js'
import { leaderFor, type PeerLookup } from '../context/requests.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'

type Shared = PeerLookup &
  Pick<
    StoreShared,
    'config' | 'env' | 'guarded' | 'isStopped' | 'isStopping' | 'log' | 'pins' | 'safePoint' | 'ttlClock'
  >

/** The store's part of a consistency check: it proposes a no-op entry, at which each replica pins its rows for comparison. */
export class CheckPoints implements StoreChecks {
  readonly #shared: Shared
  readonly #turn: Turn
  readonly #quarantine: Quarantine
  #onPending: () => void = () => {}
  #onBadRecord: (suspect: SuspectReplica) => void = () => {}
  #onPoint: ((point: CheckPoint) => void) | undefined
  readonly schedule: CheckSchedule

  constructor(shared: Shared, turn: Turn, quarantine: Quarantine) {
    this.#shared = shared
    this.#turn = turn
    this.#quarantine = quarantine
    this.schedule = new CheckSchedule(shared)
  }

  poll(nowMs: number): void {
    this.schedule.poll(nowMs)
    if (this.schedule.hasPending && !this.#shared.isStopping) this.#onPending()
  }

  onPending(listener: () => void): void {
    this.#onPending = listener
  }

  takeDue(): DueCheck | undefined {
    return this.schedule.takeDue()
  }

  conclude(...outcome: Parameters<StoreChecks['conclude']>): void {
    this.schedule.conclude(...outcome)
  }

  onBadRecord(listener: (suspect: SuspectReplica) => void): void {
    this.#onBadRecord = listener
  }

  reportBadRecord(suspect: SuspectReplica): void {
    this.#onBadRecord(suspect)
  }

  markDamaged({ region, peerId, reason }: SuspectReplica): void {
    const peer = this.#shared.peers.get(region.regionId)
    if (peer?.peerId === peerId)
      this.#shared.guarded(() => {
        this.#quarantine.take(peer, reason)
      })
  }

  propose(context: RequestContext, safePoint: Ts, done: Parameters<StoreChecks['propose']>[2]): void {
    const shared = this.#shared
    const found = leaderFor(shared, context, { start: emptyBytes, end: emptyBytes, single: false, isWhole: true })
    if (!found.ok) return done(found)
    const peer = found.value
    if (shared.isStopped || peer.isHandingOver)
      return done(err({ kind: 'ServerIsBusy', reason: 'a leader transfer is in progress', backoffMs: 100 }))
    const data = new Uint8Array(entryHeaderBytes + tsBytes)
    writeEntryHeader(data, {
      kind: EntryKind.Check,
      flags: 0,
      requests: 1,
      epoch: peer.region!.epoch,
      wallMs: shared.ttlClock.nowMs(),
    })
    writeTs(data, entryHeaderBytes, laterTs(safePoint, shared.safePoint.ts))
    const isProposed = peer.proposeAdmin(data, outcome => {
      if (!outcome.ok) done(outcome)
      else
        done(
          outcome.value.kind === 'check' ? ok({ region: outcome.value.region, index }) : err({ kind: 'StaleCommand' }),
        )
    })
    const index = peer.node.lastIndex
    if (isProposed) this.#turn.markDirty(peer)
    else done(err(peer.dropReason()))
  }

  listen(listener: (point: CheckPoint) => void): void {
    this.#onPoint = listener
  }

  /** Pins the region's rows at a check's entry. Without a listener nothing would release the pin, so none is taken. */
  onApplied(region: Region, { index, data }: Entry): void {
    if (this.#onPoint === undefined) return
    const { safePoint, pins } = this.#shared
    const horizon = readTs(data, entryHeaderBytes)
    const pin: CheckPoint['pin'] =
      safePoint.ts > horizon
        ? err({ kind: 'BelowSafePoint', safeTs: safePoint.ts })
        : pins.take(region, index, { readTs: horizon })
    this.#onPoint({ region, index, horizon, wallMs: readEntryHeader(data).wallMs, pin })
  }
}
