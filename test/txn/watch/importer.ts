/** A cluster in virtual time, with ways to ingest rows, move its regions and follow its changes. */
import t, { type Test } from 'tap'
import type { KarstClient } from '../../../src/client/client.js'
import { KarstError } from '../../../src/client/errors.js'
import type { WatchOptions } from '../../../src/client/txn/watch.js'
import { fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import type { Ts } from '../../../src/common/ids.js'
import type { IngestHistory } from '../../../src/meta/files/ingest-history.js'
import { PackedRows } from '../../../src/common/encoding/rows.js'
import type { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import type { RequestContext, Requests, RpcName } from '../../../src/wire/messages.js'
import { engineKey, play, refusalOf, type Cluster, type Shape } from '../../pd/cluster-kit.js'
import { key } from '../stores.js'
import { Consumer, type Received } from '../stream/consumer.js'

const options = { timeoutMs: 10_000 }
export const ways = ['file', 'deletes in a file', 'KvIngest', 'direct KvIngest', 'KvIngest of deletes'] as const
export type Way = (typeof ways)[number]

export class Importer {
  readonly client: KarstClient
  #files = 0

  constructor(readonly c: Cluster) {
    this.client = c.client()
  }

  now(): Promise<Ts> {
    return this.c.pd.tso(1)
  }

  /** Waits for the leader of the key's region. */
  async leader(name: string): Promise<{ readonly store: string; readonly context: RequestContext }> {
    for (;;) {
      for (const [store, api] of this.c.stores) {
        const region = api.regionAt(engineKey(name, 'x'))
        const info = region && api.peers(region.regionId)[0]
        if (info?.role !== 'leader') continue
        await this.c.sleep(50)
        return { store, context: { ...options, regionId: region!.regionId, epoch: region!.epoch, peerId: info.peerId } }
      }
      await this.c.sleep(50)
    }
  }

  async history(name: string): Promise<IngestHistory> {
    const { store, context } = await this.leader(name)
    return this.c.stores.get(store)!.ingestHistory(context.regionId)
  }

  async transfer(name: string, to?: string): Promise<void> {
    to ??= (await this.leader(name)).store === 'store-1' ? 'store-2' : 'store-1'
    await this.c.until(`${to} leads`, async () => {
      const { store, context } = await this.leader(name)
      if (store !== to) this.c.stores.get(store)!.transferLeader(context, this.c.storeIds.get(to)!, () => {})
      return store === to
    })
  }

  split(name: string): Promise<void> {
    return this.splitAll([name])
  }

  /** @param names  ascending keys of one region */
  async splitAll(names: readonly string[]): Promise<void> {
    const { store, context } = await this.leader(names[0]!)
    const result = await new Promise<{ readonly ok: boolean }>(resolve => {
      this.c.stores.get(store)!.splitRegion(
        context,
        names.map(name => engineKey(name, 'x')),
        resolve,
      )
    })
    if (!result.ok) throw new Error(JSON.stringify(result))
    await this.c.sleep(1_000)
  }

  async #channel(store: string): Promise<ReturnType<Cluster['channel']>> {
    const stores = await this.c.pd.getStores()
    return this.c.channel(stores.find(({ storeId }) => storeId === this.c.storeIds.get(store))!.address)
  }

  /** Sends a request to the leader of a key's region. @returns the response or the error, as JSON */
  async call<N extends RpcName>(name: N, at: string, request: Omit<Requests[N], 'context'>): Promise<string> {
    const { store, context } = await this.leader(at)
    const call = await (await this.#channel(store)).call(
      name,
      { ...request, context } as unknown as Requests[N],
      options,
    )
    return JSON.stringify(call, (_name, value: unknown) => (typeof value === 'bigint' ? `${value}` : value))
  }

  /** Subscribes to the keys from `start` to `end`, as far as they are in the region of `start`. */
  async subscribe(start: string, end: string, from: Ts): Promise<Received> {
    const { store } = await this.leader(start)
    const range = { start: engineKey(start, 'x'), end: engineKey(end, 'x') }
    const region = this.c.stores.get(store)!.regionAt(range.start)!
    return new Consumer(this.c.txns.get(store)!.changes).subscribe(region, from, range)
  }

  async ingest(names: readonly string[], commitTs: Ts, way: Way = 'file', value = 'ingested'): Promise<void> {
    const { store, context } = await this.leader(names[0]!)
    const channel = await this.#channel(store)
    const rows = PackedRows.of(names.map(name => ({ key: key(name), value: utf8(value) })))
    if (way.includes('KvIngest')) {
      const changes = way.includes('deletes')
        ? { rows: PackedRows.of([]), deletes: names.map(key) }
        : { rows, deletes: [] }
      const request = { context, commitTs, ...changes, isRangeUnused: way.includes('direct') }
      return must(await channel.call('KvIngest', request, options))
    }
    const fileId = new Uint8Array(16).fill(++this.#files)
    const isDelete = new Uint8Array(names.length).fill(Number(way.includes('deletes')))
    must(
      await channel.call(
        'StageRows',
        { context, fileId, sequence: 0, commitTs, rows, isDelete, isLast: true },
        options,
      ),
    )
    must(await channel.call('IngestFiles', { context, fileIds: [fileId] }, options))
  }

  /** Ingests a file of one engine row for each key, as BR's files of one column family are. */
  async ingestRow(name: string | readonly string[], cf: Cf, at: Ts, value: Uint8Array): Promise<void> {
    const names = [name].flat()
    const { store, context } = await this.leader(names[0]!)
    const records = new BatchWriter()
    for (const one of names) records.put(cf, versionKey(engineKey(one, 'x'), at), value)
    const fileId = new Uint8Array(16).fill(++this.#files)
    const opened = this.c.stores.get(store)!.ingests.open(fileId, { ...context, version: context.epoch.version })
    if (!opened.ok) throw new Error(opened.error.kind)
    await new Promise(resolve => {
      opened.value.add(records.finish(), () => {
        opened.value.seal(resolve)
      })
    })
    must(await (await this.#channel(store)).call('IngestFiles', { context, fileIds: [fileId] }, options))
  }

  /** Watches until the present. @returns the keys that were delivered, and last the code of an error */
  async watch(watched: WatchOptions): Promise<string[]> {
    const untilTs = await this.now()
    const stop = new AbortController()
    const seen = [] as string[]
    const watch = this.client.watch({ ...watched, signal: stop.signal })
    const follow = async (): Promise<void> => {
      try {
        for await (const change of watch) seen.push(fromUtf8(change.key))
      } catch (error) {
        if (!(error instanceof KarstError)) throw error
        if (!stop.signal.aborted) seen.push(error.code)
        stop.abort()
      }
    }
    const following = follow()
    await this.c.until('the watch is at the present', () => stop.signal.aborted || watch.resolvedTs >= untilTs)
    stop.abort()
    await following
    return seen
  }

  /** Lets a watch of `k` pass a timestamp, and ingests at that timestamp on another leader. */
  async ingestBehindWatch(way: Way = 'file'): Promise<Record<'before' | 'passed' | 'after', Ts>> {
    const before = await this.now()
    const commitTs = await this.now()
    const passed = await this.now()
    await this.watch({ prefix: 'k', from: before })
    await this.transfer('k')
    await this.ingest(['k1', 'k3'], commitTs, way)
    return { before, passed, after: await this.now() }
  }

  async check(t: Test, { before, passed, after }: Record<'before' | 'passed' | 'after', Ts>): Promise<void> {
    t.same(await this.watch({ key: 'k1', from: passed }), ['MissedIngest'])
    t.same(await this.watch({ key: 'k3', from: passed }), ['MissedIngest'])
    t.same(await this.watch({ start: 'a', end: 'k1', from: passed }), [], 'the keys below')
    t.same(await this.watch({ start: 'k3\0', end: 'z', from: passed }), [], 'the keys above')
    t.same(await this.watch({ prefix: 'k', from: after }), [], 'from after the ingest')
    t.same(await this.watch({ prefix: 'k', from: before }), ['k1', 'k3'], 'from before its timestamp')
  }
}

function must(call: { readonly answered: boolean; readonly result?: { readonly ok: boolean } }): void {
  if (call.result?.ok !== true) throw new Error(JSON.stringify(call))
}

export function scenario(
  name: string,
  script: (t: Test, one: Importer) => Promise<void>,
  shape: Partial<Shape> = {},
): void {
  void t.test(name, t =>
    play(t, { members: 1, stores: 3, ...shape }, async c => {
      await c.whole()
      const pause = (): Promise<string> => refusalOf(c.pd.changeScheduling({ action: 'pause', scheduler: 'all' }))
      await c.until('the schedulers pause', async () => (await pause()) === '')
      await script(t, new Importer(c))
    }),
  )
}
