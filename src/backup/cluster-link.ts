/** The cluster as backup and restore use it: all keyspaces at once, and the bulk requests. */
import { InvalidArgumentError, PdUnreachableError, UndeterminedError } from '../client/errors.js'
import { addressOf } from '../client/pd-leader.js'
import { PdWrites } from '../client/pd-writes.js'
import { RawClient } from '../client/raw-client.js'
import { outcomeError } from '../client/raw-scan.js'
import type { Build, CallKind, CallSettings, Outcome } from '../client/routing/region-call.js'
import { openRouter, type Router } from '../client/routing/router.js'
import { Background } from '../client/txn/background.js'
import { TxnCalls, type Deadline } from '../client/txn/calls.js'
import { LockResolver, type Passes } from '../client/txn/lock-resolver.js'
import { compareBytes, copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import type { Env } from '../common/env.js'
import { isRegionError, type RefusalCode } from '../common/errors.js'
import type { StoreId, Ts } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import type { Region } from '../common/cluster/region.js'
import { PackedRows, type Row } from '../common/encoding/rows.js'
import { type KeyRange, isBeforeEnd } from '../common/keys/key-range.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { viewOf } from '../gateway/keys/key-view.js'
import { PdRefusedError, type PdClient } from '../pd/api.js'
import { keyspaceMax } from '../rawkv/codec.js'
import { defaultStoreConfig } from '../store/config.js'
import { AbortListeners } from '../transport/outgoing/abort-listeners.js'
import { anyMember, expecting, storeRef, type RpcChannel } from '../transport/api.js'
import type { ExportRange, ExportTarget } from '../wire/bulk-messages.js'
import type { Requests, Responses, RpcName, RpcResult, StoreMeta } from '../wire/messages.js'
import { restorePdWrites } from '../wire/restore-writes.js'
import { isInternal } from './spaces.js'

export interface LinkParts {
  readonly env: Env
  readonly pd: PdClient
  /** Opens a new channel to a store or a PD member. */
  readonly openChannel: (address: string) => RpcChannel
  /** The time limit for one request with its retries. */
  readonly timeoutMs: number
}

interface RestoreParts {
  /** The link whose connections are used. */
  readonly base: ClusterLink
  /** Returns the present `restoreRun`; undefined until the command has claimed the restore. */
  readonly run: () => number | undefined
}

export interface Page {
  readonly rows: readonly Row[]
  readonly commitTs: readonly Ts[]
  readonly bytes: number
}

/** `latest`: each page is read at a new timestamp, so that GC cannot overtake a long read. */
export type ReadTs = Ts | 'latest'

/** `storeId` is that of the leader, or 0 if PD knows none. */
export interface LedRegion {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly storeId: number
}

/** The size on disk and the number of keys into which stores split a region. */
export interface SplitSizes {
  readonly bytes: number
  readonly keys: number
}

export interface Leader {
  readonly region: Region
  readonly storeId: StoreId
}

type Done<N extends RpcName> = Outcome<N> & { kind: 'done' }
type RequestedRange = Omit<ExportRange, 'context' | 'ts' | 'resolvedLocks'>
type ReadAt = Requests['KvGet']['at']
interface ReadResult {
  readonly value: Pick<Responses['KvGet'], 'errors'>
}

const pageRows = 512
const leaderPageRegions = 512
/** A store that is silent for this long may be dead, so the request goes to another replica. */
export const attemptMs = 10_000

/** The store that leads an engine key. */
export function leaderAt(regions: readonly LedRegion[], key: Uint8Array): number {
  let low = 0
  let high = regions.length - 1
  while (low < high) {
    const middle = (low + high) >> 1
    if (compareBytes(key, regions[middle]!.endKey) < 0) high = middle
    else low = middle + 1
  }
  return regions[low]?.storeId ?? 0
}

/** The code with which a store or PD refused the last attempt of a call. An earlier attempt may have been applied. */
export function refusalCodeOf(error: unknown): RefusalCode | undefined {
  if (error instanceof PdRefusedError) return error.error.kind === 'InvalidArgument' ? error.error.code : undefined
  const refusal = error instanceof UndeterminedError ? error.cause : error
  return refusal instanceof InvalidArgumentError ? (refusal.cause as RefusalCode | undefined) : undefined
}

/** Whether a command failed because another has taken over or ended its restore, or its removal of a keyspace. */
export const isFenceRefusal = (error: unknown): boolean =>
  error instanceof Error && (refusalCodeOf(error) === 'RestoreLost' || isFenceRefusal(error.cause))

export class ClusterLink {
  readonly env: Env
  readonly pd: PdClient
  /** Like the methods of `pd`, through `callPd`. */
  readonly pdWrites = new PdWrites((name, request) => this.callPd(name, request))
  readonly router: Router
  /** The last raw keyspace, which holds the cluster's own records. */
  readonly metadata: RawClient
  /** The time limit for one request with its retries. */
  readonly timeoutMs: number
  readonly close: () => void
  readonly #parts: LinkParts
  readonly #calls: TxnCalls
  readonly #resolver: LockResolver
  readonly #restoreRun: RestoreParts['run'] | undefined

  constructor(parts: LinkParts, restore?: RestoreParts) {
    const { env, pd, timeoutMs } = (this.#parts = parts)
    this.env = env
    this.pd = pd
    this.timeoutMs = timeoutMs
    this.#restoreRun = restore?.run
    if (restore !== undefined) {
      const { base, run } = restore
      this.router = base.router.forRestore(run)
      this.metadata = base.metadata
      this.#calls = base.#calls
      this.#resolver = base.#resolver
      this.close = base.close
      return
    }
    const aborts = new AbortListeners()
    const background = new Background()
    const { pool, router } = openRouter({ ...parts, aborts, isMaintenance: true })
    this.router = router
    this.metadata = new RawClient(router, keyspaceMax, timeoutMs)
    this.#calls = new TxnCalls({ env, router, pd, aborts })
    this.#resolver = new LockResolver(this.#calls, background)
    this.close = () => {
      background.interrupt()
      pool.close()
    }
  }

  /**
   * A link with the same connections, whose writes take effect only while this command has the restore. That covers `call`, `router`,
   * `callPd` and `pdWrites`, and not `pd` or `metadata`.
   */
  forRestore(run: RestoreParts['run']): ClusterLink {
    return new ClusterLink(this.#parts, { base: this, run })
  }

  #deadline(): Deadline {
    return this.#calls.deadline(this.#parts.timeoutMs)
  }

  /** Sends a request that may be repeated to the region of an engine key. @throws KarstError */
  async call<N extends RpcName>(
    name: N,
    kind: CallKind,
    key: Uint8Array,
    build: Build<N>,
    patience: Pick<CallSettings, 'attemptMs' | 'waitMs'> = { attemptMs },
  ): Promise<Done<N>> {
    const settings = { kind, timeoutMs: this.#parts.timeoutMs, signal: undefined, ...patience }
    const outcome = await this.router.call(name, { key, isBefore: false }, build, settings)
    if (outcome.kind !== 'done') throw outcomeError(outcome)
    return outcome
  }

  /** Sends a request to one store, once. undefined: it did not respond. */
  callStore<N extends RpcName>(
    { storeId, address }: Pick<StoreMeta, 'storeId' | 'address'>,
    name: N,
    request: Requests[N],
  ): Promise<RpcResult<N> | undefined> {
    return this.#callOnce(expecting(storeRef(storeId), this.#parts.openChannel(address)), name, request)
  }

  /** The same for a PD member, which need not be the leader. */
  callMember<N extends RpcName>(address: string, name: N, request: Requests[N]): Promise<RpcResult<N> | undefined> {
    return this.#callOnce(expecting(anyMember, this.#parts.openChannel(address)), name, request)
  }

  async #callOnce<N extends RpcName>(
    channel: RpcChannel,
    name: N,
    request: Requests[N],
  ): Promise<RpcResult<N> | undefined> {
    const called = await channel.call(name, request, { timeoutMs: Math.min(this.timeoutMs, attemptMs) }).finally(() => {
      channel.close()
    })
    return called.answered ? called.result : undefined
  }

  /** Like `callStore`, over the store's standing connection and with the whole time limit, or else `waitMs`. */
  async callStoreById<N extends RpcName>(
    storeId: StoreId,
    name: N,
    request: Requests[N],
    waitMs = this.timeoutMs,
  ): Promise<RpcResult<N> | undefined> {
    const channel = await this.router.pool.reach(storeId)
    const called = await channel?.call(name, request, { timeoutMs: waitMs })
    return called?.answered === true ? called.result : undefined
  }

  /** The region of an engine key, as its leader has just confirmed it. @throws KarstError */
  async leaderOf(key: Uint8Array): Promise<Leader> {
    let leaderId = 0
    const {
      route: { region },
    } = await this.call('KvIngest', 'read', key, context => {
      leaderId = context.peerId
      return { context, commitTs: tsZero, rows: PackedRows.of([]), deletes: [] }
    })
    return { region, storeId: (region.peers.find(({ peerId }) => peerId === leaderId) ?? region.peers[0]!).storeId }
  }

  /**
   * Returns a function that has the leader write the next files of a range, and resolves the locks that it meets. Without a target the
   * leader only computes their digests.
   */
  exporter(ts: ReadTs): (target: ExportTarget | undefined, range: RequestedRange) => Promise<Done<'Export'>> {
    const read = this.#reader(ts, true)
    // Allow a longer silence, because the request includes an upload.
    const silentMs = Math.max(attemptMs, Math.ceil(this.timeoutMs / 2))
    return (target, range) =>
      read(({ ts: at, resolvedLocks }) =>
        this.call(
          'Export',
          'read',
          range.start,
          context => ({ target, range: { ...range, context, ts: at, resolvedLocks } }),
          { attemptMs: silentMs, waitMs: target?.waitMs },
        ),
      )
  }

  /** Sends a request that may be repeated to the PD leader. */
  async callPd<N extends RpcName>(name: N, given: Requests[N]): Promise<Responses[N]> {
    const isFenced = restorePdWrites.some(one => one === name)
    const request = isFenced ? { ...given, restoreRun: this.#restoreRun?.() } : given
    const { timeoutMs, atMs } = this.#deadline()
    let problem = `did not respond to ${name} within ${timeoutMs} ms`
    while (this.router.nowMs < atMs) {
      const url = (await this.pd.getMembers()).find(({ isLeader }) => isLeader)?.clientUrls[0]
      const channel = url === undefined ? undefined : expecting(anyMember, this.#parts.openChannel(addressOf(url)))
      const options = { timeoutMs: Math.min(timeoutMs, attemptMs), limitMs: atMs - this.router.nowMs }
      const called = await channel?.call(name, request, options).finally(() => {
        channel.close()
      })
      if (called?.answered === true) {
        const { result } = called
        if (result.ok) return result.value
        const { error } = result
        if (!isRegionError(error) && error.kind !== 'Undetermined' && error.kind !== 'DeadlineExceeded')
          throw new PdRefusedError(name, error)
        if (error.kind === 'ServerIsBusy') problem = `could not finish ${name} within ${timeoutMs} ms: ${error.reason}`
      }
      await this.router.sleep(200, undefined)
    }
    throw new PdUnreachableError(`the PD leader ${problem}`)
  }

  async keyView(): Promise<string> {
    return viewOf('standard', await this.pd.getStores())
  }

  async upStores(): Promise<number> {
    return (await this.pd.getStores()).filter(({ state }) => state === 'up').length
  }

  /** The smallest sizes that the stores report, or else their defaults. */
  async splitSizes(): Promise<SplitSizes> {
    const { stores } = await this.pd.getHealth()
    const least = (field: 'regionSplitBytes' | 'regionSplitKeys'): number => {
      const reported = stores.map(({ stats }) => stats[field]).filter(size => size > 0)
      return reported.length === 0 ? defaultStoreConfig[field] : Math.min(...reported)
    }
    return { bytes: least('regionSplitBytes'), keys: least('regionSplitKeys') }
  }

  /** The regions of a range, in key order. */
  async *regionPages({ start, end }: KeyRange): AsyncGenerator<LedRegion[], void> {
    for (let from = start; isBeforeEnd(from, end);) {
      const page = await this.pd.scanRegions(from, end, 0)
      yield page.map(({ region: { startKey, endKey }, leader }) => ({
        startKey,
        endKey,
        storeId: leader?.storeId ?? 0,
      }))
      if (!page.at(-1)?.region.endKey.length) return
      from = page.at(-1)!.region.endKey
    }
  }

  /** The store that leads each of some ascending engine keys, or 0. It skips long runs of regions between them. */
  async leadersOf(keys: readonly Uint8Array[]): Promise<number[]> {
    const storeIds: number[] = []
    while (storeIds.length < keys.length) {
      const known = storeIds.length
      const limit = Math.min(leaderPageRegions, keys.length - known)
      for (const { region, leader } of await this.pd.scanRegions(keys[known]!, emptyBytes, limit))
        while (storeIds.length < keys.length && isBeforeEnd(keys[storeIds.length]!, region.endKey))
          storeIds.push(leader?.storeId ?? 0)
      if (storeIds.length === known) break
    }
    return keys.map((_key, at) => storeIds[at] ?? 0)
  }

  /** The transactional rows of a range, with wire keys. A page may be empty. */
  async *txnPages(
    { start, end }: KeyRange,
    ts: ReadTs,
    { keysOnly = false, needCommitTs = false } = {},
  ): AsyncGenerator<Page, void> {
    const read = this.#reader(ts, needCommitTs)
    for (let from = start; compareBytes(from, end) < 0;) {
      const scan = { start: from, end, isReverse: false, rowsMax: pageRows, keysOnly, sampleStep: 0 }
      const {
        value: { rows, commitTs, resume },
        route,
      } = await read(at => this.call('KvScan', 'read', scan.start, context => ({ context, at, ...scan })))
      yield { rows: rows.unpack(), commitTs, bytes: rows.bytes.length }
      from = resume ?? (route.region.endKey.length > 0 ? route.region.endKey : end)
    }
  }

  /** The transactional rows that exist among ascending wire keys. A store ends a page at `responseBytesMax`, or after one larger row. */
  async *txnRows(keys: readonly Uint8Array[], ts: ReadTs): AsyncGenerator<Page, void> {
    const read = this.#reader(ts, true)
    for (let from = 0; from < keys.length;) {
      const wanted = keys.slice(from, from + pageRows)
      const below = (end: Uint8Array): Uint8Array[] => wanted.filter(key => isBeforeEnd(encodeBytes(key), end))
      const {
        value: { rows, commitTs, keysRead },
      } = await read(at =>
        this.call('KvGet', 'read', encodeBytes(wanted[0]!), (context, { region }) => ({
          context,
          at,
          keys: below(region.endKey),
        })),
      )
      // Copy the rows, so that a few of them do not keep a larger receive buffer alive.
      yield { rows: new PackedRows(copyBytes(rows.bytes), rows.length).unpack(), commitTs, bytes: rows.bytes.length }
      from += keysRead
    }
  }

  /** Returns a function that sends one read, and sends it again after resolving the locks that it met. */
  #reader(
    ts: ReadTs,
    needCommitTs: boolean,
  ): <Sent extends ReadResult>(send: (at: ReadAt) => Promise<Sent>) => Promise<Sent> {
    const fixed: Passes | undefined = ts === 'latest' ? undefined : { ts, resolved: [], committed: [] }
    return async send => {
      const passes: Passes = fixed ?? { ts: await this.pd.tso(1), resolved: [], committed: [] }
      for (const [deadline, backoff] = [this.#deadline(), this.#calls.backoff()]; ;) {
        const { resolved: resolvedLocks, committed: committedLocks } = passes
        const sent = await send({
          ts: passes.ts,
          isolation: 'SI',
          resolvedLocks,
          committedLocks,
          isReplicaRead: false,
          needCommitTs,
          isIssued: fixed === undefined,
        })
        if (sent.value.errors.length === 0) return sent
        await this.#resolver.pass(sent.value.errors, passes, deadline, backoff)
      }
    }
  }

  /** Pages through the etcd keys that belong in a backup, starting above `after`. No page is empty. */
  async *etcdPages(after: Uint8Array = emptyBytes): AsyncGenerator<readonly Row[], void> {
    for (
      let rows;
      (rows = (await this.callPd('PdExport', { after })).rows.unpack()).length > 0;
      after = rows.at(-1)!.key
    )
      yield rows
  }

  /** The live raw rows in their stored form, with wire keys. A page may be empty. */
  async *rawPages({ start, end }: KeyRange): AsyncGenerator<Page, void> {
    for (let from = start; compareBytes(from, end) < 0;) {
      const page = { start: from, end }
      const {
        value: { rows, resume },
        route,
      } = await this.call('RawExport', 'read', from, context => ({ context, ...page }))
      yield { rows: rows.unpack().filter(({ key }) => !isInternal(key)), commitTs: [], bytes: rows.bytes.length }
      from = resume ?? (route.region.endKey.length > 0 ? route.region.endKey : end)
    }
  }
}
