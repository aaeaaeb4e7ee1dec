import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { ServerError } from '../../src/common/errors.js'
import { peerId, regionId, storeId, type RegionId, type StoreId } from '../../src/common/ids.js'
import { regionContains, type Region } from '../../src/common/cluster/region.js'
import type { Result } from '../../src/common/result.js'
import { BatchOp, Cf, type RaftLog } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { MemEngine } from '../../src/engine/mem-engine.js'
import { versionedRows, versionRules } from '../../src/mvcc/gc.js'
import { rawExpiring, storedLength, writeStored } from '../../src/rawkv/codec.js'
import { casOperandLength, rawEvaluator, writeCasOperand } from '../../src/rawkv/evaluator.js'
import type { DrawnKnobs } from '../../src/sim/drawn-knobs.js'
import {
  ApplyOp,
  type ApplyEvaluator,
  type StoreApi,
  type StoreConfig,
  type StorePd,
  type Topology,
} from '../../src/store/api.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { createStore } from '../../src/store/wiring/store.js'
import type {
  CallOptions,
  CallResult,
  RpcChannel,
  RpcHandler,
  RpcHandlerContext,
  RpcHandlers,
} from '../../src/transport/api.js'
import type {
  Operator,
  RaftEnvelope,
  ReceivedOperator,
  RegionBeat,
  RequestContext,
  RpcName,
  RpcResult,
  Requests,
  SplitIds,
} from '../../src/wire/messages.js'
import type { DiskSpace } from '../../src/store/health/disk-monitor.js'
import { TestDisk, TestEnv, World } from '../pd/kit.js'

/** A row as the raw API stores it. */
export const stored = (text: string): Uint8Array => {
  const bytes = new Uint8Array(storedLength(text.length, false))
  writeStored(bytes, 0, utf8(text))
  return bytes
}

/** Records of one compare-and-swap. */
export function swap(key: string, expected: string, value: string): Uint8Array {
  const operand = { expected: utf8(expected), value: utf8(value), ttlSeconds: 0 }
  const bytes = new Uint8Array(casOperandLength(operand))
  writeCasOperand(bytes, 0, operand)
  return new BatchWriter().add(ApplyOp.CompareAndSwap, Cf.Default, utf8(key), bytes).finish()
}

const small: Partial<StoreConfig> = {
  checksInvariants: true,
  reserveDiskBytes: 0,
  regionHeartbeatMs: 1_000,
  storeHeartbeatMs: 1_000,
  logGcTickMs: 200,
}

/** One machine: a log and an engine that outlive the store on it. */
export interface Machine {
  readonly id: StoreId
  readonly disk: TestDisk
  engine: MemEngine | undefined
  /** Of its latest start. */
  log?: RaftLog
  config?: StoreConfig
  /** Default: the cluster's `availableBytes`. */
  availableBytes?: number
  /** Replaces `availableBytes`, for a disk with more properties. */
  diskSpace?: DiskSpace
  env: TestEnv
  store: StoreApi | undefined
  /** The engine applies nothing more, until `release`. */
  isStalled: boolean
  /** While it is set, no row is cached, and the reads from the disk wait here. */
  heldReads?: (() => void)[] | undefined
  /** What the stalled engine owes, in order. */
  readonly waiting: (() => void)[]
}

/** Stores on virtual time, with links that can be cut and a PD that only hands out ids and operators. */
export class StoreCluster implements Pick<StorePd, 'askSplit'> {
  /** Replaces parts of PD for the stores that start from now on. */
  pdOverrides: Partial<StorePd> = {}
  /** How each call between stores fails when the store that has it is killed. */
  readonly #unanswered = new Map<() => void, StoreId>()
  readonly world: World
  readonly machines: Machine[]
  readonly cut = new Set<string>()
  readonly operators: ReceivedOperator[] = []
  /** The last of each region. */
  readonly beats = new Map<RegionId, RegionBeat>()
  readonly shapes = new Map<RegionId, Region>()
  /** PD says of no digest that it knows the same. */
  pdForgets = false
  failsRegionHeartbeats = false
  failedRegionHeartbeats = 0
  /** All regions of which PD was told, in order. */
  readonly reportedRegions: RegionId[] = []
  readonly fatal: string[] = []
  /** Sees every raft message that leaves a store. */
  onSend: ((envelope: RaftEnvelope) => void) | undefined
  /** The time that a Raft message takes. */
  latencyMs = (): number => 0.2 + this.world.random()
  /** Messages that do not arrive. */
  keeps: ((envelope: RaftEnvelope) => boolean) | undefined
  /** What arrives of a block of a raft snapshot; or the connection breaks, before it arrives or before its answer does. */
  onChunk: ((chunk: Requests['SnapshotChunk']) => Requests['SnapshotChunk'] | 'lost' | 'unanswered') | undefined
  /** Free bytes of every disk. */
  availableBytes = 1e9
  /** What decides conditional operations on a machine; to try a wrong one. */
  evaluatorOf: (machine: Machine) => ApplyEvaluator = () => rawEvaluator
  validateBoundary: ((key: Uint8Array) => string | undefined) | undefined
  boundaryOf: (row: Uint8Array) => Uint8Array | undefined = row => row
  /** For the stores that start from now on. */
  topology: Topology | undefined
  nextId = 1_000
  snapshots = 0
  /** The stores that PD counts as down. */
  readonly downStores = new Set<number>()

  constructor(
    count: number,
    seed = 1,
    readonly config: Partial<StoreConfig> = {},
    knobs?: DrawnKnobs,
  ) {
    this.world = new World(seed, knobs)
    this.machines = Array.from({ length: count }, (_, at) => ({
      id: storeId(at + 1),
      disk: new TestDisk(),
      engine: undefined,
      store: undefined,
      env: new TestEnv(this.world, `store-${at + 1}`),
      isStalled: false,
      waiting: [],
    }))
  }

  /** The first region, with a voter on each of the first `voters` stores; each is written as bootstrap would. */
  bootstrap(
    voters: number,
    range: Pick<Region, 'startKey' | 'endKey'> = { startKey: emptyBytes, endKey: emptyBytes },
  ): Region {
    const peers = Array.from({ length: voters }, (_, at) => ({
      peerId: peerId(at + 11),
      storeId: storeId(at + 1),
      role: 'voter' as const,
    }))
    const region: Region = { regionId: regionId(1), ...range, epoch: { confVer: 1, version: 1 }, peers }
    for (const machine of this.machines) this.start(machine, machine.id <= voters ? region : undefined)
    // A store that forgot that it is a voter would be another one's disk.
    this.world.runFor(10)
    return region
  }

  start(machine: Machine, first?: Region): StoreApi {
    const env = (machine.env = new TestEnv(this.world, `store-${machine.id}`))
    const later = (run: () => void): void => {
      if (machine.isStalled) machine.waiting.push(run)
      else env.defer(run)
    }
    const options = {
      versions: versionRules,
      defer: later,
      isCold: () => machine.heldReads !== undefined,
      deferRead: (run: () => void): void => {
        if (machine.heldReads === undefined) later(run)
        else machine.heldReads.push(run)
      },
      deferFlush: (run: () => void): void => {
        env.setTimer(3, run)
      },
      get inlineBytesMax() {
        return machine.isStalled ? -1 : 64 << 10
      },
    }
    if (machine.engine === undefined) machine.engine = new MemEngine(options)
    else machine.engine.reopen(options)
    machine.log = machine.disk.open(env)
    machine.config = { ...defaultStoreConfig, ...small, ...this.config }
    const store = createStore({
      env,
      storeId: machine.id,
      engine: machine.engine,
      raftLog: machine.log,
      evaluator: this.evaluatorOf(machine),
      expiring: rawExpiring,
      versions: versionedRows,
      config: machine.config,
      pd: { ...this.#pd(machine), ...this.pdOverrides },
      links: { send: (to, envelope) => this.#send(machine.id, to, envelope), flush: () => {} },
      bulkChannel: to => this.#channel(machine, to),
      ...(this.topology && { topology: this.topology }),
      isStoreDown: id => this.downStores.has(id),
      onFatal: error => {
        this.fatal.push(`store ${machine.id}: ${error.stack ?? error.message}`)
      },
      diskSpace: () =>
        machine.diskSpace ?? { capacityBytes: 1e9, availableBytes: machine.availableBytes ?? this.availableBytes },
      validateBoundary: key => this.validateBoundary?.(key),
      boundaryOf: row => this.boundaryOf(row),
    })
    machine.store = store
    if (first !== undefined) store.bootstrapRegion(first)
    store.start()
    return store
  }

  kill(machine: Machine, keep = 0): void {
    machine.env.isDead = true
    machine.store = undefined
    machine.disk.crash(keep)
    machine.engine?.crash()
    machine.isStalled = false
    machine.waiting.length = 0
    for (const [lose, to] of this.#unanswered) if (to === machine.id) lose()
    for (const other of this.machines) other.store?.onLinkDown(machine.id)
  }

  /** A stalled engine goes on with what it was given. */
  release(machine: Machine): void {
    machine.isStalled = false
    for (const run of machine.waiting.splice(0)) machine.env.defer(run)
  }

  isCut(from: number, to: number): boolean {
    return this.cut.has(`${from}>${to}`)
  }
  /** Reports a connection between all running stores. */
  link(): void {
    const running = this.machines.filter(({ store }) => store !== undefined)
    for (const one of running) for (const other of running) if (one !== other) one.store!.onLinkUp(other.id)
  }

  isolate(id: number): void {
    for (const { id: other } of this.machines)
      if (other !== id) for (const link of [`${id}>${other}`, `${other}>${id}`]) this.cut.add(link)
  }

  #send(from: StoreId, to: StoreId, envelope: RaftEnvelope): boolean {
    this.onSend?.(envelope)
    if (this.keeps?.(envelope) === true) return true
    this.world.at(this.world.nowMs + this.latencyMs(), () => {
      if (!this.isCut(from, to)) this.machines[to - 1]?.store?.onRaft(envelope)
    })
    return true
  }

  #channel(machine: Machine, to: StoreId): RpcChannel {
    let brokenUntilMs = 0
    const send = <N extends RpcName>(
      name: N,
      request: Requests[N],
      options: CallOptions,
      done: (result: CallResult<N>) => void,
    ): void => {
      const target = this.machines[to - 1]?.store
      const answer = (result: CallResult<N>): void => {
        if (!this.#unanswered.delete(lose)) return
        machine.env.setTimer(0.5, () => {
          done(result)
        })
      }
      const reply = (error: ServerError | undefined): void => {
        const result = (error === undefined ? { ok: true, value: {} } : { ok: false, error }) as RpcResult<N>
        answer({ answered: true, result })
      }
      const lose = (): void => {
        answer({ answered: false, failure: { kind: 'ConnectionLost', sent: true, reason: 'cut' } })
      }
      this.#unanswered.set(lose, to)
      if (target === undefined || this.isCut(machine.id, to) || this.world.nowMs < brokenUntilMs) return lose()
      if (name === 'WarmLog') {
        const { regionId: id, fromIndex } = request as Requests['WarmLog']
        machine.env.setTimer(options.timeoutMs, lose)
        return target.warmLog(id, fromIndex, () => {
          reply(undefined)
        })
      }
      if (name === 'GetLogNeeds') {
        const firstIndexes = target.logNeeds((request as Requests['GetLogNeeds']).regionIds)
        return answer({ answered: true, result: { ok: true, value: { firstIndexes } } as RpcResult<N> })
      }
      const handler = (target.ingests.handlers as RpcHandlers)[name] as RpcHandler<N> | undefined
      if (handler !== undefined) {
        machine.env.setTimer(options.timeoutMs, lose)
        return handler(
          request,
          result => {
            answer({ answered: true, result })
          },
          { nodeId: machine.id as number } as RpcHandlerContext,
        )
      }
      if (name === 'SnapshotBegin') this.snapshots++
      const asked = request as Requests['SnapshotBegin'] & Requests['SnapshotChunk'] & Requests['SnapshotEnd']
      if (name === 'SnapshotBegin') target.snapshots.begin(asked.snapshotId, asked.envelope, asked.totalBytes, reply)
      else if (name === 'SnapshotChunk') {
        const chunk = this.onChunk?.(asked) ?? asked
        if (typeof chunk !== 'string')
          return target.snapshots.chunk(chunk.snapshotId, chunk.sequence, chunk.rows, chunk.crc32c, reply)
        brokenUntilMs = this.world.nowMs + 1
        if (chunk === 'lost') lose()
        else target.snapshots.chunk(asked.snapshotId, asked.sequence, asked.rows, asked.crc32c, lose)
      } else target.snapshots.end(asked.snapshotId, asked.chunks, asked.crc32c, reply)
    }
    return {
      address: '',
      isConnected: true,
      send,
      close: () => {},
      call: () => Promise.reject(new Error('not used')),
    }
  }

  askSplit(region: Region, count: number, done: (ids: readonly SplitIds[] | undefined) => void): void {
    const ids = Array.from({ length: count }, () => ({
      regionId: regionId(this.nextId++),
      peerIds: region.peers.map(() => peerId(this.nextId++)),
    }))
    this.world.at(this.world.nowMs + 1, () => {
      done(ids)
    })
  }

  #pd(machine: Machine): StorePd {
    const later = (run: () => void): void => {
      machine.env.setTimer(1, run)
    }
    return {
      allocIds: (_count, done) => {
        later(() => {
          done(undefined)
        })
      },
      announceRecovery: done => {
        later(() => {
          done(undefined)
        })
      },
      askSplit: (region, count, done) => {
        this.askSplit(region, count, done)
      },
      reportSplit: () => {},
      storeHeartbeat: () => {},
      storeIds: () => this.machines.map(({ id }) => id),
      getRegionById: (id, done) => {
        later(() => {
          done(this.shapes.get(id))
        })
      },
      getRegion: (key, done) => {
        later(() => {
          done([...this.shapes.values()].find(region => regionContains(region, key)))
        })
      },
      regionHeartbeat: (beats, done, led) => {
        if (this.failsRegionHeartbeats) {
          this.failedRegionHeartbeats++
          return later(() => {
            done([], undefined, beats)
          })
        }
        for (const beat of beats) {
          this.shapes.set(beat.region.regionId, beat.region)
          this.beats.set(beat.region.regionId, beat)
          this.reportedRegions.push(beat.region.regionId)
        }
        // The operators of a region that sends no heartbeats come with the response to the digest.
        const wanted = this.operators.filter(
          one => led !== undefined || beats.some(beat => beat.region.regionId === one.regionId),
        )
        const isKnown = led && !this.pdForgets
        later(() => {
          done(wanted, isKnown)
        })
      },
    }
  }

  // --- asking -------------------------------------------------------------------------------------------------------

  leader(id = 1): Machine | undefined {
    const leaders = this.machines.filter(machine => machine.store?.peers(regionId(id))[0]?.role === 'leader')
    return leaders.sort((left, right) => this.term(right, id) - this.term(left, id))[0]
  }

  term(machine: Machine, id = 1): number {
    return machine.store?.peers(regionId(id))[0]?.term ?? 0
  }
  region(id = 1): Region {
    return this.leader(id)!.store!.peers(regionId(id))[0]!.region
  }
  context(region: Region): RequestContext {
    return { regionId: region.regionId, epoch: region.epoch, peerId: peerId(0), timeoutMs: 0 }
  }

  /** Waits for a leader that can serve. */
  elect(id = 1, msMax = 10_000): Machine {
    const found = this.world.until(() => {
      const leader = this.leader(id)
      const peer = leader?.store?.peers(regionId(id))[0]
      return peer !== undefined && peer.applied === peer.committed && peer.committed > 5
    }, msMax)
    if (!found) throw new Error(`region ${id} has no leader; ${this.fatal.join('; ')}`)
    return this.leader(id)!
  }

  put(
    machine: Machine,
    key: string,
    value: string,
    region = this.region(this.at(key)),
  ): { result?: Result<unknown, ServerError> } {
    return this.write(
      machine,
      key,
      new BatchWriter().add(BatchOp.Put, Cf.Default, utf8(key), utf8(value)).finish(),
      region,
    )
  }

  write(machine: Machine, key: string, records: Uint8Array, region: Region): { result?: Result<unknown, ServerError> } {
    const outcome: { result?: Result<unknown, ServerError> } = {}
    machine.store!.write(this.context(region), { start: utf8(key), end: emptyBytes, single: true }, records, result => {
      outcome.result = result
    })
    return outcome
  }

  /** The region that a key belongs to, by the newest shape that any store knows. */
  at(key: string): number {
    let newest: Region | undefined
    for (const machine of this.machines) {
      for (const { region } of machine.store?.peers(0) ?? []) {
        const isIn =
          region.peers.length > 0 &&
          Buffer.compare(utf8(key), region.startKey) >= 0 &&
          (region.endKey.length === 0 || Buffer.compare(utf8(key), region.endKey) < 0)
        if (isIn && (newest === undefined || region.epoch.version > newest.epoch.version)) newest = region
      }
    }
    return newest?.regionId ?? 1
  }

  mustPut(key: string, value: string): void {
    const outcome = this.put(this.elect(this.at(key)), key, value)
    if (!this.world.until(() => outcome.result !== undefined, 5_000)) throw new Error(`put ${key} has no answer`)
    if (!outcome.result!.ok) throw new Error(`put ${key}: ${JSON.stringify(outcome.result)}`)
  }

  get(
    machine: Machine,
    key: string,
    region = this.region(this.at(key)),
  ): { value?: string | undefined; error?: ServerError; done?: true } {
    const outcome: { value?: string | undefined; error?: ServerError; done?: true } = {}
    machine.store!.read(this.context(region), { start: utf8(key), end: emptyBytes, single: true }, result => {
      outcome.done = true
      if (!result.ok) outcome.error = result.error
      else {
        const bytes = result.value.reader.get(Cf.Default, utf8(key))
        outcome.value = bytes && Buffer.from(bytes).toString()
      }
    })
    return outcome
  }

  mustGet(key: string): string | undefined {
    const outcome = this.get(this.elect(this.at(key)), key)
    if (!this.world.until(() => outcome.done === true, 5_000)) throw new Error(`get ${key} has no answer`)
    if (outcome.error !== undefined) throw new Error(`get ${key}: ${JSON.stringify(outcome.error)}`)
    return outcome.value
  }

  /** Straight from one store's engine. */
  row(machine: Machine, key: string): string | undefined {
    const bytes = machine.engine?.get(Cf.Default, utf8(key))
    return bytes && Buffer.from(bytes).toString()
  }

  mustSplit(key: string): readonly Region[] {
    const id = this.at(key)
    const leader = this.elect(id)
    const outcome: { result?: Result<readonly Region[], ServerError> } = {}
    leader.store!.splitRegion(this.context(this.region(id)), [utf8(key)], result => {
      outcome.result = result
    })
    if (!this.world.until(() => outcome.result !== undefined, 5_000)) throw new Error(`split at ${key} has no answer`)
    if (!outcome.result!.ok) throw new Error(`split at ${key}: ${JSON.stringify(outcome.result)}`)
    return outcome.result!.value
  }

  /** Carries an operator out, however often it must be asked for. */
  mustOperate(operator: Operator, isDone: (region: Region) => boolean): void {
    this.operators.push(operator)
    const done = this.world.until(
      () => this.leader(operator.regionId) !== undefined && isDone(this.region(operator.regionId)),
      20_000,
    )
    this.operators.splice(this.operators.indexOf(operator), 1)
    if (!done) throw new Error(`operator ${operator.kind} did not come through; ${this.fatal.join('; ')}`)
  }
}
