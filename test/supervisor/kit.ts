/** A node's layout on real folders, with a stand-in for PD. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Test } from 'tap'
import { storeId } from '../../src/common/ids.js'
import { mustLoadConfig, type ConfigValues } from '../../src/config/load.js'
import { nodeSchema } from '../../src/config/node-schema.js'
import { LiveConfig } from '../../src/config/live.js'
import { nodePages, type NodeFace } from '../../src/supervisor/node-pages.js'
import { Layout } from '../../src/supervisor/layout.js'
import type { StoreMeta } from '../../src/wire/messages.js'
import { folder } from '../cli/kit.js'

export const mib = 2 ** 20
export const gib = 2 ** 30
export type Keys = Record<string, unknown>
export const valuesOf = (keys: Keys): ConfigValues =>
  mustLoadConfig(nodeSchema, { flags: {}, keys, machine: { memoryBytes: 64 * gib, memoryLimitBytes: Infinity } })

export function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text)
}

export function fillStore(path: string, id: number, clusterId = '7'): void {
  write(join(path, 'STORE.json'), JSON.stringify({ format: 1, clusterId, storeId: id }))
  for (const part of ['raft/1.seg', 'db/CURRENT']) write(join(path, part), 'data')
}

export const metaOf = (id: number, address: string, more: Partial<StoreMeta> = {}): StoreMeta => ({
  storeId: storeId(id),
  address,
  statusAddress: '',
  labels: {},
  version: '',
  state: 'up',
  startedAtWallMs: 0,
  ...more,
})

/** Opens one node after another in a folder. Each `open` closes the previous one. */
export class Host {
  readonly root: string
  stores: StoreMeta[] = []
  /** The addresses of the stores that run on another host, by id. */
  readonly elsewhere = new Map<number, string>()
  diskMsMax = 60_000
  #layout: Layout | undefined

  constructor(t: Test) {
    this.root = folder(t)
    t.teardown(() => this.#layout?.close())
  }

  path(...names: string[]): string {
    return join(this.root, ...names)
  }

  layout(dirs: readonly string[], keys: Keys = { 'server.addr': '127.0.0.1:0' }, crashAt = ''): Layout {
    const cluster = () => Promise.resolve({ clusterId: '7', stores: this.stores })
    return new Layout({
      values: valuesOf({ 'storage.data-dir': dirs.map(dir => this.path(dir)), ...keys }),
      log: () => {},
      diskMsMax: this.diskMsMax,
      pd: {
        cluster,
        peek: cluster,
        runningAt: (_cluster, id) => Promise.resolve(this.elsewhere.get(id)),
        addresses: 'pd',
      },
      failpoint: name => {
        if (name === crashAt) throw new Error('crash')
      },
    })
  }

  async open(...args: Parameters<Host['layout']>): Promise<Layout> {
    await this.#layout?.close()
    this.#layout = this.layout(...args)
    await this.#layout.open()
    return this.#layout
  }

  /** A node whose stores have the ids 101, 102, … */
  async running(dirs: readonly string[], count: number): Promise<Layout> {
    const first = await this.open(dirs)
    await first.resize(count)
    for (const store of first.usable) fillStore(first.folderOf(store), 100 + store.number)
    this.stores = first.usable.map(store => metaOf(100 + store.number, store.listeners.address))
    const layout = await this.open(dirs)
    await layout.confirm()
    return layout
  }

  folders(layout: Layout): string[] {
    return layout.usable.map(store => layout.folderOf(store).substring(this.root.length + 1))
  }
}

/** The `/metrics` page of a node with one disk and one store, without the store's own series. */
export async function nodeMetricsPage(problem = '', restarts = 0): Promise<string> {
  const face = {
    config: new LiveConfig(valuesOf({})),
    disks: [{ dataDir: '/mnt/a', problem }],
    stores: [{ number: 1, storeId: 4, address: 'h:1', state: 'serving', restarts }],
    processOf: () => undefined,
  } as unknown as NodeFace
  return await nodePages(face).metrics.text()
}
