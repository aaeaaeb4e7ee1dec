import { compareBytes, copyBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import { logIndex, peerId, regionId, term, type LogIndex, type Ts } from '../../common/ids.js'
import { noIngests, recoveredHistory, type IngestHistory } from '../../meta/files/ingest-history.js'
import { limits } from '../../common/flow/limits.js'
import { regionCovers, type Region } from '../../common/cluster/region.js'
import { err, ok } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { LogStateKind } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { decodeConfChange } from '../../raft/confchange/conf-change.js'
import { message } from '../../raft/message.js'
import { EntryType, MessageType } from '../../raft/types.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import type { ReplicaReport } from '../../wire/maintenance-messages.js'
import { deleteRecords, initialApplied, visibleState, writeNewRegion, type Applier } from '../replica/apply/applier.js'
import { storeLimits } from '../config.js'
import type { Quarantine } from '../health/quarantine.js'
import type { StoreLeases } from '../liveness/store-leases.js'
import { noMerges } from '../replica/apply/merge-records.js'
import { peerInfo } from '../replica/peer-info.js'
import type { Lifecycle } from '../membership/lifecycle.js'
import { Peer, type PeerContext } from '../replica/peer.js'
import { initialHardState } from '../replica/peer-storage.js'
import type { StoreShared } from '../context/shared.js'
import type { SnapshotInstaller } from '../snapshot/snapshot-installer.js'
import { encodeLogRecord } from '../replica/apply/state-records.js'
import type { Turn } from '../loop/turn.js'

const knobs = {
  reportsPerResponse: knob('store.unsafe-recovery.reports', { usual: 2_048, least: 1 }),
}

type Shared = Pick<
  StoreShared,
  | 'adopt'
  | 'applier'
  | 'counters'
  | 'deps'
  | 'engine'
  | 'env'
  | 'guarded'
  | 'log'
  | 'peers'
  | 'pins'
  | 'table'
  | 'timing'
>

interface UnsafeRecoveryPorts {
  readonly shared: Shared
  readonly turn: Turn
  readonly lifecycle: Lifecycle
  readonly leases: StoreLeases
  readonly context: PeerContext
  readonly installer: SnapshotInstaller
  readonly quarantine: Quarantine
  /** Whether the replica is stuck at an ingest whose file no replica could supply. */
  readonly lacksFile: (peer: Peer) => boolean
}

type Step = Requests['Salvage']
type Done = (result: RpcResult<'Salvage'>) => void

const actions = ['replay', 'drop', 'refound', 'fill']
const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 200 })

/** A store's part of unsafe recovery (docs/design/recovery.md): reports its replicas, and runs single steps on leaderless ones. */
export class UnsafeRecovery {
  readonly #limits: KnobValues<typeof knobs>
  readonly #ports: UnsafeRecoveryPorts
  readonly #shared: Shared
  /** Each replayed peer's last log index at the time of the replay. */
  readonly #replayed = new WeakMap<Peer, LogIndex>()
  #creating = 0

  constructor(ports: UnsafeRecoveryPorts) {
    this.#limits = knobValues(knobs, ports.shared.env.knobs)
    this.#ports = ports
    this.#shared = ports.shared
  }

  readonly survey: RpcHandler<'SurveyReplicas'> = ({ afterRegionId }, respond) => {
    const peers = [...this.#shared.peers.values()].filter(peer => peer.regionId > afterRegionId)
    // Rows that are being installed appear in no report, and would be considered lost.
    if (this.#creating > 0 || peers.some(peer => peer.isInstalling && !this.#hasLeader(peer))) {
      return respond(err(busy('a replica is being written')))
    }
    const replicas: ReplicaReport[] = []
    let bytes = 0
    for (const peer of peers.sort((left, right) => left.regionId - right.regionId)) {
      const report = this.#report(peer)
      bytes += report.region.startKey.length + report.region.endKey.length
      if (replicas.push(report) === this.#limits.reportsPerResponse || bytes > limits.responseBytesMax / 4) break
    }
    respond(ok({ storeId: this.#shared.deps.storeId, replicas }))
  }

  #report(peer: Peer): ReplicaReport {
    const { node, state } = peer
    const { lastIndex } = node
    const end = this.#replayed.get(peer) === lastIndex ? node.committed : lastIndex
    const isStuck = peer.isStuck || this.#ports.lacksFile(peer)
    return {
      region: peerInfo(peer, this.#shared.log).region,
      peerId: peer.peerId,
      lastTerm: node.termAt(lastIndex) ?? 0,
      lastIndex,
      hasTail: state !== undefined && !isStuck && state.visibleIndex < end,
      isLeader: peer.isEstablishedLeader,
      isDamaged: peer.isDamaged || isStuck,
      mergesInto: state?.merge.merging?.target ?? 0,
    }
  }

  #hasLeader({ isLeader, leaderlessTicks }: Peer): boolean {
    return isLeader || leaderlessTicks < this.#shared.timing.electionTicks
  }

  readonly carryOut: RpcHandler<'Salvage'> = (step, respond) => {
    const shared = this.#shared
    const reason = this.#validate(step)
    if (reason !== undefined) return respond(err({ kind: 'InvalidArgument', reason }))
    if (step.bounds.length === 0)
      return shared.guarded(() => {
        this.#act(step, [], tsZero, respond)
      })
    const bounds = step.bounds.map(copyBytes)
    shared.deps.pd.allocIds(bounds.length, first => {
      if (first === undefined) return respond(err(busy('PD did not allocate ids')))
      const regions = Array.from(
        { length: bounds.length / 2 },
        (_, at): Region => ({
          regionId: regionId(first + 2 * at),
          startKey: bounds[2 * at]!,
          endKey: bounds[2 * at + 1]!,
          epoch: { confVer: 1, version: step.version },
          peers: [{ peerId: peerId(first + 2 * at + 1), storeId: shared.deps.storeId, role: 'voter' }],
        }),
      )
      shared.deps.pd.announceRecovery(now => {
        if (now === undefined) return respond(err(busy('PD did not end the log backup: see `karst backup status`')))
        shared.guarded(() => {
          this.#act(step, regions, now, respond)
        })
      })
    })
  }

  #validate({ action, bounds, version }: Step): string | undefined {
    if (!actions.includes(action)) return `the action is one of ${actions.join(', ')}`
    if (action === 'replay' || action === 'drop') return bounds.length === 0 ? undefined : `${action} takes no bounds`
    const closed = bounds.at(-1)?.length === 0 ? bounds.slice(0, -1) : bounds
    const ascend = closed.every((key, at) => at === 0 || compareBytes(closed[at - 1]!, key) < 0)
    if (bounds.length === 0 || bounds.length % 2 !== 0 || !ascend) return 'bounds are pairs of start and end, ascending'
    if (version < 1 || version >= 2 ** 31) return 'the version is from 1 to 2^31 - 1'
    return bounds
      .filter(key => key.length > 0)
      .map(key => this.#shared.deps.validateBoundary?.(key))
      .find(text => text !== undefined)
  }

  /** @param now  the time of the recovery of `regions` */
  #act(step: Step, regions: readonly Region[], now: Ts, done: Done): void {
    const { peers, env } = this.#shared
    const peer = step.action === 'fill' ? undefined : peers.get(step.regionId)
    const refusal = step.action === 'fill' ? this.#fillRefusal(regions) : this.#refusal(peer, step, regions)
    if (refusal !== undefined) return done(err(refusal))
    env.log('warn', 'region.salvage', {
      region: step.regionId,
      action: step.action,
      new: regions.map(one => one.regionId).join(),
    })
    if (peer !== undefined) this.#ports.leases.beforeUnsafeRecovery(peer)
    if (peer === undefined || step.action === 'refound') return this.#createRegions(regions, peer, now, done)
    if (step.action === 'drop') this.#ports.lifecycle.destroy(peer, 'unsafe recovery')
    else this.#replay(peer)
    done(ok({ regions }))
  }

  #fillRefusal(regions: readonly Region[]): ServerError | undefined {
    const { installer, quarantine } = this.#ports
    const isTaken = (one: Region): boolean =>
      this.#shared.table.overlapping(one.startKey, one.endKey).length > 0 || installer.isBusyIn(one)
    if (regions.some(isTaken)) return busy('a replica on this store overlaps this range')
    return regions.some(one => quarantine.isDropping(one))
      ? busy('a damaged file in this range is being removed')
      : undefined
  }

  #refusal(peer: Peer | undefined, step: Step, regions: readonly Region[]): ServerError | undefined {
    if (peer === undefined) return { kind: 'RegionNotFound', regionId: step.regionId }
    // A frozen merge source is eligible even with a leader: it serves no requests, and cannot roll back without its target.
    if (this.#hasLeader(peer) && (!peer.isMerging || step.action === 'replay'))
      return busy(`region ${peer.regionId} has a leader`)
    if (!peer.isRunning || peer.logProgress.isSyncing) return busy(`region ${peer.regionId} is being written`)
    const { region } = peer
    const fits = (one: Region): boolean =>
      region !== undefined &&
      !this.#report(peer).hasTail &&
      regionCovers(region, one.startKey, one.endKey) &&
      one.epoch.version > region.epoch.version
    return peer.node.lastIndex === step.lastIndex && regions.every(fits) ? undefined : { kind: 'StaleCommand' }
  }

  /**
   * Applies a follower's uncommitted log tail, which may hold acknowledged writes because followers learn of commits after the client. It
   * steps a heartbeat from a fictitious leader of the next term that commits the tail. The rest is ordinary applying.
   */
  #replay(peer: Peer): void {
    const { node } = peer
    this.#replayed.set(peer, node.lastIndex)
    const from = peerId(2 ** 52)
    node.step(
      message({
        type: MessageType.Heartbeat,
        from,
        to: peer.peerId,
        term: term(node.term + 1),
        commit: this.#replayEnd(peer),
      }),
    )
    this.#ports.turn.markDirty(peer)
  }

  /** The last index to replay. It stops before the peer's own removal, which would delete what may be the last copy of the region. */
  #replayEnd({ node, regionId: id }: Peer): LogIndex {
    let end = node.committed
    while (end < node.lastIndex) {
      for (const entry of this.#shared.log.entries(
        id,
        logIndex(end + 1),
        logIndex(node.lastIndex + 1),
        storeLimits.replayBytes,
      )) {
        const changes = entry.type === EntryType.Normal ? [] : (decodeConfChange(entry.type, entry.data)?.changes ?? [])
        if (changes.some(change => change.type === 'removeNode' && change.nodeId === node.id)) return end
        end = entry.index
      }
    }
    return end
  }

  /**
   * Replaces a replica with new regions in one engine batch, so that a crash leaves either the old replica or all new regions.
   *
   *   flush ─► `ending` is durable ─► batch: replace the metadata ─► flush ─► create the new logs, tombstone the old peer
   */
  #createRegions(regions: readonly Region[], old: Peer | undefined, now: Ts, done: Done): void {
    const { table, log, engine, applier, env, pins } = this.#shared
    const { lifecycle } = this.#ports
    const ingests = old?.state?.ingests ?? noIngests
    const historyOf = (region: Region): IngestHistory => recoveredHistory(ingests, region, now)
    const after = (point: string, run: () => void) => (): void => {
      this.#shared.guarded(() => {
        env.failpoint(point)
        run()
      })
    }
    const serve = after('salvage.flushed', () => {
      if (old !== undefined) lifecycle.tombstone({ regionId: old.regionId, peerId: old.peerId, region: undefined })
      for (const region of regions) this.#createRegion(region, historyOf(region))
      this.#creating--
      done(ok({ regions }))
    })
    const write = after('salvage.before-batch', () => {
      if (old !== undefined) table.delete(old.regionId)
      for (const region of regions) table.set(region)
      applier.write(
        creationBatch(applier, regions, old?.region, historyOf),
        after('salvage.written', () => {
          engine.flush(serve)
        }),
      )
    })
    this.#creating++
    if (old?.region === undefined) return write()
    lifecycle.detach(old.regionId)
    // Keep the range reserved until the batch is submitted.
    table.set(old.region)
    pins.end({ start: old.region.startKey, end: old.region.endKey }, { kind: 'RegionNotFound', regionId: old.regionId })
    engine.flush(
      after('salvage.before-ending', () => {
        const batch = log.batch()
        batch.state(old.regionId, LogStateKind.Region, encodeLogRecord({ state: 'ending', peerId: old.peerId }))
        log.append(batch, true, write)
      }),
    )
  }

  #createRegion(region: Region, ingests: IngestHistory): void {
    const { shared, turn, context } = this.#ports
    const self = region.peers[0]!
    const batch = shared.log.batch()
    const hardState = initialHardState(shared.log, batch, region, self.peerId)
    const register = turn.createRegion(batch)
    const state = visibleState(region, initialApplied.index, initialApplied.term, noMerges, ingests)
    const peer = new Peer(context, { regionId: region.regionId, self, state, hardState, guardVotes: false })
    register(peer)
    shared.adopt(peer)
    shared.counters.unsafeRecoveries++
    peer.node.campaign()
    turn.markDirty(peer)
  }
}

/** Keeps the rows of `old` that the new regions cover. Without `old` they start empty, whatever a damaged replica left in their range. */
function creationBatch(
  applier: Applier,
  regions: readonly Region[],
  old: Region | undefined,
  historyOf: (region: Region) => IngestHistory,
): Uint8Array {
  const writer = new BatchWriter()
  if (old === undefined) for (const region of regions) applier.deleteRows(writer, region)
  else {
    deleteRecords(writer, old.regionId)
    const ends = [...regions.map(region => region.startKey), old.endKey]
    for (const [at, startKey] of [old.startKey, ...regions.map(region => region.endKey)].entries()) {
      if (!equalBytes(startKey, ends[at]!)) applier.deleteRows(writer, { startKey, endKey: ends[at]! })
    }
  }
  for (const region of regions) writeNewRegion(writer, region, noMerges, historyOf(region))
  return writer.finish()
}
