// No write makes an older copy of a log's directory look current, and no prune makes the location look like one.
import t, { type Test } from 'tap'
import { ByteWriter } from '../../src/common/encoding/byte-codec.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ts } from '../../src/common/ids.js'
import { encodeCheckpoint, parseMetaName, type LogCheckpoint } from '../../src/logbackup/format/continuous.js'
import { decodeMetadata } from '../../src/logbackup/format/metadata.js'
import {
  Batch,
  brLayout,
  ContinuousLayout,
  type LogFile,
  type LogLayout,
  type LogReader,
} from '../../src/logbackup/store/log-layouts.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { plainCodec } from '../../src/sim/log-backup/bucket.js'
import { SimRandom } from '../../src/sim/random.js'
import type { Cluster } from '../pd/cluster-kit.js'
import { contextOf } from '../txn/test-client.js'
import { folder } from './kit.js'
import { backupmeta, directory, put, restart, startBrTask, withMounts, type Files, type Mounts } from './mounts.js'

type Kind = 'karst backup' | 'br log'

const isCheckpoint = (path: string): boolean => /checkpoints?\//.test(path)
const isFlushed = (path: string): boolean => /\.(log|meta)$/.test(path)
const truncatedPath = 'v1_stream_trancate_safepoint.txt'
const migrationPath = 'v1/migrations/BASE'
const layoutPorts = { storeId: 1, clusterId: 1n, codec: plainCodec, random: new SimRandom(1, 'layout') }

/** `brpb.Migration` with an edit, `truncated_to` and a prefix to delete. */
function migration(untilTs: bigint): Uint8Array {
  const writer = new ByteWriter('varint').u8(0x0a).text('\n\x01m').u8(0x10)
  for (let rest = untilTs; rest > 0n; rest >>= 7n) writer.u8(Number(rest & 0x7fn) | (rest > 0x7fn ? 0x80 : 0))
  return writer.u8(0x22).text('v1/compactions/a').finish()
}

/** A task on three stores. The one that flushes is not among the two that write the checkpoint. */
class Scene {
  #rows = 0

  constructor(
    readonly c: Cluster,
    readonly mounts: Mounts,
    readonly kind: Kind,
  ) {}

  get files(): Map<string, Uint8Array> {
    return this.mounts.log.bucket.files
  }

  async start(): Promise<void> {
    const { c, mounts } = this
    await c.whole()
    mounts.log.settings.maxFlushIntervalMs = 2_500
    this.files.set('backupmeta', backupmeta(c.pd.clusterId!))
    await (this.kind === 'br log' ? startBrTask(c) : mounts.log.start(c, directory))
    await this.lead('no writer')
    await this.put()
    await this.catchUp()
  }

  /** Moves all leaders to one store. The two with the lowest ids write the checkpoint. @returns its id */
  async lead(role: 'a writer' | 'no writer'): Promise<number> {
    const { c } = this
    const to = [...c.storeIds.values()].sort((left, right) => left - right).at(role === 'a writer' ? 0 : -1)!
    await c.until('the transfers', async () => {
      const others = (await c.routes()).filter(({ leader }) => leader?.storeId !== to)
      for (const route of others)
        if (route.leader) c.stores.get(c.nameOf(route.leader.storeId))!.transferLeader(contextOf(route), to, () => {})
      return others.length === 0
    })
    return to
  }

  async put(): Promise<void> {
    const key = `t${this.#rows++}`
    if (this.kind === 'karst backup') return void (await put(this.c, key))
    const client = connectFrom(this.c.env, ['pd-1:2379'], {
      pdTimeoutMs: 10_000,
      keyspace: 0xfffffe,
      allowV1Keys: true,
    })
    await client.transact(txn => Promise.resolve(txn.put(encodeBytes(utf8(key)), 'v')))
  }

  async catchUp(): Promise<void> {
    const { c } = this
    const now = await c.pd.tso(1)
    await c.until('the checkpoint', async () => (await c.pd.controlLogBackup({})).task!.storedTs >= now, 40_000)
  }

  /**
   * Puts a row, and acts just before the first write of a checkpoint after its flush.
   * @param act  gets the files as they were just before that flush
   */
  async atCheckpoint(act: (beforeFlush: Files) => void): Promise<void> {
    const { c, mounts } = this
    let beforeFlush: Files | undefined
    const metaFiles = (files: Files): number => [...files.keys()].filter(path => path.endsWith('.meta')).length
    mounts.beforeWrite = path => {
      if (isFlushed(path)) beforeFlush ??= new Map(this.files)
      if (!isCheckpoint(path) || beforeFlush === undefined || metaFiles(this.files) === metaFiles(beforeFlush)) return
      mounts.beforeWrite = undefined
      act(beforeFlush)
    }
    await this.put()
    await c.until('a checkpoint', () => mounts.beforeWrite === undefined)
  }

  async problems(): Promise<string> {
    return (await this.c.pd.controlLogBackup({})).problems.join()
  }

  /** The number of rows that were put, and that the location lacks. */
  async lostRows(): Promise<number> {
    if (this.kind === 'karst backup') return this.#rows - Object.keys(await this.mounts.log.rows()).length
    const logs = [...this.files]
      .flatMap(([path, bytes]) => (path.endsWith('.meta') ? decodeMetadata(bytes).fileGroups : []))
      .map(({ path }) => Buffer.from(this.files.get(path)!))
    const keys = Array.from({ length: this.#rows }, (_, row) => encodeBytes(utf8(`t${row}`)))
    return keys.filter(key => !logs.some(log => log.includes(Buffer.from(key)))).length
  }
}

const withScene = (t: Test, kind: Kind, script: (scene: Scene) => Promise<void>): Promise<void> =>
  withMounts(t, {}, async (c, mounts) => {
    const scene = new Scene(c, mounts, kind)
    await scene.start()
    await script(scene)
  })

for (const kind of ['karst backup', 'br log'] as const) {
  t.test(`${kind}: a copy that is mounted just as a checkpoint is written gets no file`, t =>
    withScene(t, kind, async scene => {
      const { c, mounts } = scene
      const oldest = new Map(scene.files)
      for (const copy of ['with the last checkpoint', 'older', 'older, and reads fail']) {
        await scene.atCheckpoint(beforeFlush => {
          mounts.mount(copy === 'with the last checkpoint' ? beforeFlush : oldest)
          if (copy.endsWith('fail')) mounts.failUntil(c.now + 100)
        })
        await c.sleep(3_000)
        if (copy === 'older') await restart(c, ...c.stores.keys())
        await scene.put()
        await c.sleep(6_000)
        t.match(await scene.problems(), /is not the location of the task/, copy)
        t.equal(mounts.strayWrites, 0, copy)
        mounts.restore()
        await scene.catchUp()
        t.equal(await scene.lostRows(), 0, copy)
      }
    }),
  )

  t.test(`${kind}: a prune during a checkpoint's write does not stall the log, nor after a failed read`, t =>
    withScene(t, kind, async scene => {
      const { c, mounts } = scene
      const writerId = await scene.lead('a writer')
      for (const readsFail of [false, true]) {
        await scene.put()
        await scene.catchUp()
        // A checkpoint covers all files by now. Like a prune of 0.6.0, this leaves no record.
        mounts.beforeWrite = path => {
          if (!isCheckpoint(path) || !path.includes(`/${writerId}.`)) return
          mounts.beforeWrite = undefined
          for (const name of [...scene.files.keys()].filter(isFlushed)) scene.files.delete(name)
          if (readsFail) c.scheduler.after(0, () => mounts.failUntil(c.now + 200))
        }
        await c.until('the prune', () => mounts.beforeWrite === undefined)
        await scene.put()
        await scene.catchUp()
        t.equal(await scene.problems(), '')
      }
    }),
  )
}

for (const command of ['truncate', 'truncate --clean-up-compactions'])
  t.test(`br log ${command} past the checkpoint does not stall the log`, t =>
    withScene(t, 'br log', async scene => {
      const { c, files } = scene
      const untilTs = ts((await c.pd.tso(1)) + (60_000n << 18n))
      await scene.atCheckpoint(() => {
        if (command === 'truncate') files.set(truncatedPath, utf8(String(untilTs)))
        else files.set(migrationPath, migration(untilTs))
        for (const name of [...files.keys()].filter(isFlushed)) files.delete(name)
      })
      await scene.catchUp()
      await restart(c, ...c.stores.keys())
      await scene.put()
      await scene.catchUp()
      t.equal(await scene.problems(), '')
    }),
  )

t.test("a copy that is mounted just as a flush's .meta file is written does not get it", t =>
  withScene(t, 'br log', async scene => {
    const { c, mounts } = scene
    const copy = new Map(scene.files)
    mounts.beforeWrite = path => {
      if (path.endsWith('.meta')) mounts.mount(copy)
    }
    await scene.put()
    await c.until('the problem', async () => (await scene.problems()).includes('is not the location'))
    t.notOk(mounts.strayPaths.some(path => path.endsWith('.meta')))
  }),
)

t.test('a checkpoint does not name a change of the registry that went to another directory', t =>
  withScene(t, 'karst backup', async scene => {
    const { c, mounts } = scene
    const steps = (): string[] => [...scene.files.keys()].filter(path => path.includes('/registry/'))
    let lost: string[] = []
    // The location is rolled back to just before these files.
    mounts.beforeWrite = path => {
      if (!isCheckpoint(path) || steps().length === 0) return
      lost = steps()
      for (const name of lost) scene.files.delete(name)
      mounts.beforeWrite = undefined
    }
    await c.pd.changeKeyspace({ action: 'create', name: 'shop' })
    await c.until('the rollback', () => lost.length > 0)
    await scene.catchUp()
    t.same(
      lost.filter(path => !scene.files.has(path)),
      [],
    )
  }),
)

t.test("a store does not put its checkpoint back into a clone's copy, which lacks the files", t =>
  withScene(t, 'karst backup', async scene => {
    const { c, mounts } = scene
    const writerId = await scene.lead('a writer')
    const copy = new Map(scene.files)
    const copied = mounts.log.checkpoint!
    await scene.put()
    await scene.catchUp()
    // The other writer may have been first.
    await c.sleep(2_000)
    const ofClone = encodeCheckpoint({ ...copied, checkpointTs: ts(copied.checkpointTs + 1n) }, plainCodec)
    copy.set(`${folder}/checkpoints/${writerId}.json`, ofClone)
    mounts.mount(copy)
    await c.until('the end', async () => (await c.pd.controlLogBackup({})).task!.isPaused)
    await c.sleep(1_000)
    t.equal(mounts.strayWrites, 0)
  }),
)

/** Lets the checkpoint move on twice. @returns a writer's file as a clone would write it, with the checkpoint before that */
async function fallBehind(scene: Scene, writerId: number, fields: Partial<LogCheckpoint> = {}): Promise<LogFile> {
  const { c, mounts, kind } = scene
  const checkpointTs = ts((await c.pd.controlLogBackup({})).task!.storedTs + 1n)
  await scene.catchUp()
  await scene.catchUp()
  // The other writer may have been first.
  await c.sleep(1_000)
  if (kind === 'karst backup') {
    const bytes = encodeCheckpoint({ ...mounts.log.checkpoint!, ...fields, checkpointTs }, plainCodec)
    return { path: `${folder}/checkpoints/${writerId}.json`, bytes }
  }
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(checkpointTs)
  return { path: `v1/global_checkpoint/${writerId}.ts`, bytes }
}

async function strayPathsAtEnd({ c, mounts }: Scene): Promise<string[]> {
  await c.until('the end', async () => (await c.pd.controlLogBackup({})).task!.endReason !== undefined)
  await c.sleep(1_000)
  return mounts.strayPaths
}

for (const kind of ['karst backup', 'br log'] as const) {
  for (const isExchanged of [false, true])
    t.test(`${kind}: a replaced checkpoint is put back ${isExchanged ? 'into no older copy' : 'in the location'}`, t =>
      withScene(t, kind, async scene => {
        const { mounts, files } = scene
        const writerId = await scene.lead('a writer')
        const copy = new Map(files)
        await scene.put()
        const { path, bytes } = await fallBehind(scene, writerId)
        const own = files.get(path)
        files.set(path, bytes)
        mounts.beforeWrite = written => {
          if (isExchanged && written === path) mounts.mount(copy)
        }
        t.strictSame(await strayPathsAtEnd(scene), [])
        t.same(files.get(path), isExchanged ? bytes : own)
      }),
    )

  t.test(`${kind}: a clone's checkpoint that has passed a file does not stand in for it`, t =>
    withScene(t, kind, async scene => {
      const writerId = await scene.lead('a writer')
      const copy = new Map(scene.files)
      await scene.put()
      await scene.catchUp()
      const heads = (scene.mounts.log.checkpoint?.heads ?? []).map(async head => {
        const chain = new ContinuousLayout({ ...layoutPorts, storeId: parseMetaName(head)!.storeId }, folder, head)
        await flush(chain, 10n)
        return chain.head
      })
      const { path, bytes } = await fallBehind(scene, writerId, { heads: await Promise.all(heads) })
      scene.mounts.mount(copy.set(path, bytes))
      t.strictSame(await strayPathsAtEnd(scene), [])
    }),
  )
}

t.test("a checkpoint is not put back into a clone's copy that lacks a change of the registry", t =>
  withScene(t, 'karst backup', async scene => {
    const { c, mounts } = scene
    const writerId = await scene.lead('a writer')
    await scene.catchUp()
    const copy = new Map(scene.files)
    const copied = mounts.log.checkpoint!
    await c.pd.changeKeyspace({ action: 'create', name: 'shop' })
    const { path, bytes } = await fallBehind(scene, writerId, { registryTs: copied.registryTs })
    t.strictSame(mounts.log.checkpoint!.heads, copied.heads)
    mounts.mount(copy.set(path, bytes))
    t.strictSame(await strayPathsAtEnd(scene), [])
  }),
)

t.test('a mount that is lost just as a new log gets its marker leaves the mount point without files', t =>
  withMounts(t, {}, async (c, mounts) => {
    mounts.beforeWrite = () => {
      mounts.beforeWrite = undefined
      mounts.mount(new Map())
      c.scheduler.after(5_000, () => mounts.restore())
    }
    await mounts.log.start(c, directory)
    t.strictSame(mounts.strayPaths, [])
  }),
)

function flush(layout: LogLayout, commitTs: bigint): Promise<LogFile[]> {
  const batch = new Batch(1 << 20)
  const change = {
    key: encodeBytes(utf8('t')),
    startTs: ts(1n),
    commitTs: ts(commitTs),
    isDelete: false,
    value: utf8('v'),
  }
  batch.rows.add({ id: 'a', regionId: 7, tableId: 9n, isMeta: false }, change)
  return layout.filesOf(batch, ts(1n))
}

function readerOf(files: Readonly<Record<string, string | Uint8Array>>): LogReader {
  const read = (path: string): Promise<Uint8Array | undefined> =>
    Promise.resolve(path in files ? Buffer.from(files[path]!) : undefined)
  return { read, peek: read }
}

t.test('br log: a file with older rows than its predecessor is needed, and kept, as long as that', async t => {
  const first = brLayout(layoutPorts, '')
  await flush(first, 90n)
  const restarted = brLayout(layoutPorts, first.head)
  const meta = (await flush(restarted, 50n)).at(-1)!
  t.equal(decodeMetadata(meta.bytes).fileGroups[0]!.maxTs, 90n)
  const missing = (checkpointTs: bigint, files = {}): Promise<string | undefined> =>
    first.missingHead(restarted.head, [{ checkpointTs: ts(checkpointTs), heads: [] }], readerOf(files))
  t.strictSame(
    [await missing(89n), await missing(90n), await missing(1n, { [meta.path]: '' })],
    [meta.path, undefined, undefined],
  )
  for (const until of ['89', '', '9x']) t.equal(await missing(1n, { [truncatedPath]: until }), meta.path, until)
  t.equal(await missing(1n, { [truncatedPath]: '90' }), undefined)
  for (const bytes of [migration(89n), migration(90n).subarray(0, -1), ''])
    t.equal(await missing(1n, { [migrationPath]: bytes }), meta.path)
  t.equal(await missing(1n, { [truncatedPath]: '89', [migrationPath]: migration(90n) }), undefined)
  t.equal(await missing(1n, { [truncatedPath]: '90', [migrationPath]: migration(89n) }), undefined)
})

t.test(
  'karst backup: a checkpoint that was retried for long does not wait for files that later ones let go',
  async t => {
    const layout = new ContinuousLayout(layoutPorts, folder, '')
    await flush(layout, 10n)
    const earlier = layout.head
    const meta = (await flush(layout, 20n)).at(-1)!
    const missing = (head: string, named: string): Promise<string | undefined> =>
      layout.missingHead(head, [{ checkpointTs: ts(30n), heads: [named] }], readerOf({}))
    t.strictSame([await missing(earlier, layout.head), await missing(layout.head, earlier)], [undefined, meta.path])
  },
)
