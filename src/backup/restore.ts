import { setTimeout as sleep } from 'node:timers/promises'
import { KarstError } from '../client/errors.js'
import { fromUtf8, toHex } from '../common/bytes.js'
import type { Ts } from '../common/ids.js'
import { PackedRows } from '../common/rows.js'
import { PdRefusedError } from '../pd/api.js'
import { chainOf } from './catalog.js'
import type { Backup } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import { spaceOfFile } from './format.js'
import type { DataFile, Manifest } from './format.js'
import { ingestFile } from './ingest-file.js'
import { addKey, emptyDigest, sameDigest } from './key-digest.js'
import { presplit } from './presplit.js'
import { dependsOnView, describeSpace, prefixRange, restorePrefix } from './spaces.js'
import type { BackupStorage } from './storage/api.js'
import { Tasks } from './tasks.js'
import type { WorkOptions } from './tasks.js'

export interface RestoreOptions extends WorkOptions {
  /** Default: the newest finished backup. */
  readonly name?: string | undefined
  /** Also restore placement rules and etcd keys. */
  readonly withMetadata: boolean
}

export interface Restored {
  readonly name: string
  readonly ts: string
  readonly rows: number
  readonly bytes: number
  readonly isResumed: boolean
  readonly warnings: readonly string[]
}

interface Step extends Backup { readonly files: readonly DataFile[] }

const usualReplicas = 3
const noRows = PackedRows.of([])

/** Restores a backup, or finishes its interrupted restore. @throws BackupError, KarstError, PdUnavailableError, PdRefusedError */
export async function restoreBackup(link: ClusterLink, storage: BackupStorage, options: RestoreOptions): Promise<Restored> {
  const chain = await chainOf(storage, options.name)
  const { folder, manifest } = chain.at(-1)!
  // Every backup has all raw rows, so only those of the last one count.
  const steps = chain.map((backup): Step => ({
    ...backup, files: backup.manifest.files.filter(({ kind }) => kind !== 'etcd' && (kind !== 'raw' || backup.manifest === manifest)),
  }))
  const etcdFiles = options.withMetadata ? manifest.files.filter(({ kind }) => kind === 'etcd') : []
  for (const step of [...steps, { folder, files: etcdFiles }]) {
    const [problem] = await step.folder.checkSizes(step.files)
    if (problem !== undefined) throw problem
  }
  const files = steps.flatMap(step => step.files)
  const checkpoint = new Checkpoint(link, manifest)
  const { firstTs, isResumed } = await begin(link, checkpoint, steps)
  const stores = (await link.pd.getStores()).filter(({ state }) => state === 'up').length
  const splitWarning = await presplit(link, stores, [...steps[0]!.files, ...steps.slice(1).flatMap(step => step.files.filter(isRaw))])
  const tasks = new Tasks(options, files.length)
  const lanes = Math.max(1, Math.min(options.concurrency, Math.ceil(stores / usualReplicas)))
  for (const [stepIndex, step] of steps.entries()) {
    const ingest = { link, tasks, commitTs: firstTs + BigInt(stepIndex) as Ts }
    await tasks.run(interleaved(step.files, lanes), async file => {
      const mark = `${stepIndex}/${file.kind}/${file.sha256}`
      if (isResumed && await checkpoint.has(mark)) return
      await ingestFile(ingest, file.kind, await step.folder.readData(file))
      await checkpoint.add(mark)
    })
  }
  if (isResumed) await checkKeys(link, checkpoint, files, manifest)
  for (const file of etcdFiles) await link.callPd('PdIngest', { afterTs: firstTs, rows: await folder.readData(file) })
  const warnings = [splitWarning, ...options.withMetadata ? await restorePlacement(link, manifest) : []].filter(text => text !== undefined)
  await checkpoint.clear()
  const total = (field: 'rows' | 'bytes'): number => files.reduce((sum, file) => sum + file[field], 0)
  return { name: folder.name, ts: manifest.ts, rows: total('rows'), bytes: total('bytes'), isResumed, warnings }
}

const isRaw = ({ kind }: DataFile): boolean => kind === 'raw'

/**
 * Orders files as `lanes` ascending runs that advance together, in different regions. Use no more lanes than it takes to reach all stores:
 * a store that receives several runs gets overlapping table files, which it has to compact again and again.
 */
function interleaved(files: readonly DataFile[], lanes: number): DataFile[] {
  const laneLength = Math.ceil(files.length / lanes)
  return [...files.entries()].sort(([left], [right]) => left % laneLength - right % laneLength).map(([, file]) => file)
}

const spacesOf = (files: readonly DataFile[]): Uint8Array[] => [...new Map(files.map(spaceOfFile).map(one => [toHex(one), one])).values()]

/** Checks the target, and chooses the commit timestamps: new ones, above whatever the target once held and has deleted. */
async function begin(link: ClusterLink, checkpoint: Checkpoint, steps: readonly Step[]): Promise<{ firstTs: Ts; isResumed: boolean }> {
  const earlierTs = await checkpoint.firstTs()
  if (earlierTs !== undefined) return { firstTs: earlierTs, isResumed: true }
  const { ts, keyView } = steps.at(-1)!.manifest
  const files = steps.flatMap(step => step.files)
  const targetView = await link.keyView()
  if (targetView !== keyView && spacesOf(files).some(dependsOnView)) {
    throw new BackupError('TargetMismatch', `the backup's cluster served API version ${keyView} on its standard ports, and the target `
      + `serves ${targetView}, so clients would not find their keys. Create it with the same storage.api-version and storage.enable-ttl`)
  }
  await checkEmpty(link, files)
  const afterTs = BigInt(ts) as Ts
  // The request is repeated because a new PD leader forgets it.
  do {
    await link.callPd('PdIngest', { afterTs, rows: noRows })
    await sleep(10)
  } while (await link.pd.tso(1) <= afterTs)
  const firstTs = await link.pd.tso(steps.length)
  await checkpoint.start(firstTs)
  return { firstTs, isResumed: false }
}

async function checkEmpty(link: ClusterLink, files: readonly DataFile[]): Promise<void> {
  const now = await link.pd.tso(1)
  for (const kind of ['transactional', 'raw']) {
    for (const space of spacesOf(files.filter(file => isRaw(file) === (kind === 'raw')))) {
      const range = prefixRange(space)
      for await (const { rows: [row] } of kind === 'raw' ? link.rawPages(range) : link.txnPages(range, now, { keysOnly: true })) {
        if (row === undefined) continue
        throw new BackupError('TargetNotEmpty', `the target already has ${kind} data in ${describeSpace(space)} (key ${
          toHex(row.key.subarray(0, 48))}). Nothing was written. Restore into a new cluster, before TiDB or any application starts on it`)
      }
    }
  }
}

/** The target may have changed while the restore was interrupted. */
async function checkKeys(link: ClusterLink, checkpoint: Checkpoint, files: readonly DataFile[], manifest: Manifest): Promise<void> {
  const [digest, now] = [emptyDigest(), await link.pd.tso(1)]
  for (const space of spacesOf(files.filter(file => !isRaw(file)))) {
    for await (const { rows } of link.txnPages(prefixRange(space), now, { keysOnly: true })) for (const { key } of rows) addKey(digest, key)
  }
  if (sameDigest(digest, manifest.digest)) return
  await checkpoint.clear()
  throw new BackupError('TargetMismatch', `the target was changed while the restore was interrupted: its ${digest.keys} transactional keys `
    + `are not the backup's ${manifest.digest.keys}. Restore into a new cluster`)
}

interface RuleGroup { readonly group_id: string; readonly rules: readonly { readonly id: string }[] }

/** The target keeps its default rule, which has its own number of replicas. @returns warnings */
async function restorePlacement({ pd }: ClusterLink, { placement }: Manifest): Promise<string[]> {
  const warnings: string[] = []
  for (const group of JSON.parse(placement) as readonly RuleGroup[]) {
    for (const change of group.group_id === 'pd' ? group.rules.filter(({ id }) => id !== 'default') : [group]) {
      await pd.setPlacement(JSON.stringify(change)).catch((error: unknown) => {
        if (!(error instanceof PdRefusedError)) throw error
        warnings.push(`placement rules of group "${group.group_id}" were not restored: ${error.message}`)
      })
    }
  }
  return warnings
}

/** The progress of a restore. It is kept in the target, because the backup may be read-only. */
class Checkpoint {
  readonly #link: ClusterLink
  readonly #prefix: string

  constructor(link: ClusterLink, { clusterId, ts }: Manifest) {
    this.#link = link
    this.#prefix = `${restorePrefix}${clusterId}/${ts}/`
  }

  async firstTs(): Promise<Ts | undefined> {
    const text = await this.#link.metadata.get(`${this.#prefix}ts`)
    return text && BigInt(fromUtf8(text)) as Ts
  }

  /** Also discards the checkpoint of any other restore. */
  async start(firstTs: Ts): Promise<void> {
    await this.#link.metadata.deleteRange({ prefix: restorePrefix })
    await this.#link.metadata.put(`${this.#prefix}ts`, String(firstTs))
  }

  async has(mark: string): Promise<boolean> { return await this.#link.metadata.get(this.#prefix + mark) !== undefined }

  /** A lost mark only makes a resumed restore repeat that file. */
  async add(mark: string): Promise<void> {
    await this.#link.metadata.put(this.#prefix + mark, '').catch((error: unknown) => {
      if (!(error instanceof KarstError && error.isUndetermined)) throw error
    })
  }

  async clear(): Promise<void> { await this.#link.metadata.deleteRange({ prefix: this.#prefix }) }
}
