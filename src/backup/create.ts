import { createHash } from 'node:crypto'
import { ignore } from '../common/assert.js'
import { compareBytes, toHex } from '../common/bytes.js'
import type { Ts } from '../common/ids.js'
import { PdRefusedError } from '../pd/api.js'
import { backupFolders, chainOf, manifestPath, nameOf, summaryOf } from './catalog.js'
import type { Backup, Summary } from './catalog.js'
import type { ClusterLink, LedRegion } from './cluster-link.js'
import { copyAll, copyChanges, copyRaw } from './copy-range.js'
import { BackupError } from './errors.js'
import { BackupFolder, dataName } from './format.js'
import type { DataFile, Manifest, Part, Plan } from './format.js'
import { sameDigest, sumDigests } from './key-digest.js'
import { cutRange, dataRanges } from './spaces.js'
import type { BackupStorage } from './storage/api.js'
import { Tasks } from './tasks.js'
import type { WorkOptions } from './tasks.js'

export interface CreateOptions extends WorkOptions {
  readonly isIncremental: boolean
  /** How long GC keeps the versions that the next incremental backup needs. 0: it does not. */
  readonly holdMs: number
  readonly karstVersion: string
}

export interface Created extends Summary { readonly isResumed: boolean }

/** An interrupted backup is resumed for this long. After that its timestamp is too old for a new request. */
const barrierTtlMs = 3_600_000
const renewMs = 60_000
const planPath = 'plan.json'

const tsOf = (text: string): Ts => BigInt(text) as Ts
const fullAdvice = 'Take a full backup'

/** Takes a backup, or finishes the one that was interrupted. @throws BackupError, KarstError, PdUnavailableError, PdRefusedError */
export async function createBackup(link: ClusterLink, storage: BackupStorage, options: CreateOptions): Promise<Created> {
  const now = await link.pd.tso(1)
  const clusterId = String(link.pd.clusterId)
  // The etcd keys are read last. Without the role for that, fail before any work or GC barrier.
  await link.callPd('PdExport', { after: new Uint8Array() })
  const base = options.isIncremental ? await baseOf(storage, clusterId) : undefined
  const barrier = new Barrier(link, storage)
  try {
    const unfinished = await unfinishedPlan(storage, clusterId, base)
    const isResumed = unfinished !== undefined && await barrier.exists() && await barrier.set(unfinished)
    const plan = isResumed ? unfinished : await newPlan(link, now, base)
    if (!isResumed && !await barrier.set(plan)) {
      throw new BackupError('BaseUnusable', `GC has passed the timestamp ${(plan.base ?? plan).ts}, so the changes since are unknown. `
        + `${fullAdvice}, with --hold for as long as it takes until the next incremental one`)
    }
    const folder = new BackupFolder(storage, nameOf(tsOf(plan.ts)))
    if (!isResumed) await folder.writeDocument(planPath, plan).catch((error: unknown) => barrier.dropAndThrow(error))
    const parts = await copyRanges(link, folder, plan, options)
    if (base !== undefined && !sameDigest(sumDigests(parts.map(part => part.baseDigest)), base.manifest.digest)) {
      await barrier.dropAndThrow(new BackupError('BaseUnusable', `keys were destroyed or ingested outside transactions since backup ${
        base.folder.name}, for example when GC removed a dropped table. ${fullAdvice}`))
    }
    const manifest: Manifest = {
      ts: plan.ts, clusterId, ...(plan.base && { base: plan.base }), karstVersion: options.karstVersion, keyView: await link.keyView(),
      placement: await link.pd.getPlacement(), digest: sumDigests(parts.map(part => part.digest)),
      files: [...parts.flatMap(part => part.files), ...await copyEtcdKeys(link, folder)],
    }
    const [problem] = await folder.checkSizes(manifest.files)
    if (problem !== undefined) throw problem
    if (options.holdMs > 0) await barrier.hold(tsOf(plan.ts), options.holdMs)
    await folder.writeDocument(manifestPath, manifest)
    await barrier.drop()
    return { ...summaryOf({ folder, manifest }), isResumed }
  } finally {
    barrier.stopRenewing()
  }
}

async function baseOf(storage: BackupStorage, clusterId: string): Promise<Backup> {
  try {
    const chain = await chainOf(storage, undefined)
    const { folder, manifest } = chain.at(-1)!
    if (manifest.clusterId !== clusterId) throw new BackupError('NoBackup', `backup ${folder.name} is of another cluster`)
    for (const one of chain) {
      const [problem] = await one.folder.checkSizes(one.manifest.files)
      if (problem !== undefined) throw problem
    }
    return { folder, manifest }
  } catch (cause) {
    if (!(cause instanceof BackupError) || cause.code.startsWith('Storage')) throw cause
    const reason = cause.message.replace(/(\. |: give).*/, '')
    throw new BackupError('BaseUnusable', `an incremental backup needs a base, but ${reason}. ${fullAdvice}`, { cause })
  }
}

/** The plan of the newest backup, if that is unfinished and of the kind that is wanted now. */
async function unfinishedPlan(storage: BackupStorage, clusterId: string, base: Backup | undefined): Promise<Plan | undefined> {
  const [folder] = await backupFolders(storage)
  if (folder === undefined || await storage.read(`${folder.name}/${manifestPath}`) !== undefined) return undefined
  const plan = await folder.readDocument<Plan>(planPath).catch(undefinedIfDamaged)
  return plan?.clusterId === clusterId && plan.base?.name === base?.folder.name ? plan : undefined
}

function undefinedIfDamaged(error: unknown): undefined {
  if (error instanceof BackupError && error.code === 'ChecksumMismatch') return undefined
  throw error
}

async function newPlan(link: ClusterLink, ts: Ts, base: Backup | undefined): Promise<Plan> {
  const boundaries = (await link.regions()).map(({ endKey }) => endKey).filter(key => key.length > 0)
  const ranges = (['txn', 'raw'] as const).flatMap(kind => dataRanges[kind].flatMap(range => cutRange(range, boundaries))
    .map(({ start, end }) => ({ kind, start: toHex(start), end: toHex(end) })))
  const plan = { ts: String(ts), clusterId: String(link.pd.clusterId), ranges }
  return base === undefined ? plan : { ...plan, base: { name: base.folder.name, ts: base.manifest.ts } }
}

async function copyRanges(link: ClusterLink, folder: BackupFolder, plan: Plan, options: WorkOptions): Promise<Part[]> {
  const tasks = new Tasks(options, plan.ranges.length)
  const copy = { link, folder, tasks, ts: tsOf(plan.ts) }
  const [finished, stored] = [await folder.storage.sizes(`${folder.name}/parts`), await folder.storage.sizes(`${folder.name}/data`)]
  const regions = await link.regions()
  return await tasks.run(plan.ranges, async ({ kind, start, end }, index) => {
    const name = `${index}.json`
    const earlier = finished.has(name) ? await folder.readDocument<Part>(`parts/${name}`).catch(undefinedIfDamaged) : undefined
    if (earlier?.files.every(file => stored.get(dataName(file)) === file.storedBytes) === true) return earlier
    const range = { start: Buffer.from(start, 'hex'), end: Buffer.from(end, 'hex') }
    const part = await (kind === 'raw' ? copyRaw(copy, range)
      : plan.base === undefined ? copyAll(copy, range) : copyChanges(copy, range, tsOf(plan.base.ts)))
    // An empty range is quicker to read again than to record.
    if (part.files.length + part.digest.keys > 0) await folder.writeDocument(`parts/${name}`, part)
    return part
  }, ({ start }) => leaderAt(regions, Buffer.from(start, 'hex')))
}

function leaderAt(regions: readonly LedRegion[], key: Uint8Array): number {
  let [low, high] = [0, regions.length - 1]
  while (low < high) {
    const middle = (low + high) >> 1
    if (compareBytes(key, regions[middle]!.endKey) < 0) high = middle
    else low = middle + 1
  }
  return regions[low]?.storeId ?? 0
}

/** The GC barriers of one location. A store refuses reads below the safe point, so losing one fails the backup and cannot falsify it. */
class Barrier {
  readonly #link: ClusterLink
  readonly #location: string
  readonly #owner: string
  #timer: NodeJS.Timeout | undefined

  constructor(link: ClusterLink, storage: BackupStorage) {
    this.#link = link
    this.#location = storage.describe('').slice(0, 100)
    this.#owner = `backup-${createHash('sha256').update(storage.describe('')).digest('hex').slice(0, 12)}`
  }

  async exists(): Promise<boolean> { return (await this.#link.pd.getGcStatus()).barriers.some(({ owner }) => owner === this.#owner) }

  /** Sets the barrier of a running backup, and keeps renewing it. @returns false if GC has passed the plan's timestamps */
  async set({ ts, base }: Plan): Promise<boolean> {
    const barrier = { owner: this.#owner, ts: tsOf(base?.ts ?? ts), ttlMs: barrierTtlMs, reason: `backup to ${this.#location}` }
    try {
      await this.#link.pd.setGcBarrier(barrier)
    } catch (error) {
      if (error instanceof PdRefusedError && error.error.kind === 'BelowSafePoint') return false
      throw error
    }
    this.#timer = setInterval(() => {
      this.#link.pd.setGcBarrier(barrier).catch((error: unknown) => { ignore(error, 'the next renewal comes in time') })
    }, renewMs)
    return true
  }

  async hold(ts: Ts, ttlMs: number): Promise<void> {
    await this.#link.pd.setGcBarrier({ owner: `${this.#owner}-hold`, ts, ttlMs, reason: `next incremental backup to ${this.#location}` })
  }

  stopRenewing(): void { clearInterval(this.#timer) }

  async drop(): Promise<void> {
    this.stopRenewing()
    await this.#link.pd.dropGcBarrier(this.#owner).catch((error: unknown) => { ignore(error, 'it expires') })
  }

  /** For a failure that leaves nothing to resume. */
  async dropAndThrow(error: unknown): Promise<never> {
    await this.drop()
    throw error
  }
}

async function copyEtcdKeys(link: ClusterLink, folder: BackupFolder): Promise<DataFile[]> {
  const files: DataFile[] = []
  for (let after: Uint8Array = new Uint8Array(); ;) {
    const rows = (await link.callPd('PdExport', { after })).rows.unpack()
    if (rows.length === 0) return files
    files.push(await folder.writeData('etcd', rows))
    after = rows.at(-1)!.key
  }
}
