import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { logIndex, regionId } from '../../../src/common/ids.js'
import { Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import type { EncryptionSettings, MasterKeySource } from '../../../src/config/encryption-fields.js'
import { openStoreOnDisk, type StoreStorage } from '../../../src/datadir/storage.js'
import type { EncryptionReport } from '../../../src/security/encryption/report.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { durable, entry, flushed, key, text } from '../../engine/helpers.js'

export function newKeyFile(path: string): MasterKeySource {
  writeFileSync(path, `${randomBytes(32).toString('hex')}\n`, { mode: 0o600 })
  return { type: 'file', path }
}

export const encrypted = (
  masterKey: MasterKeySource | undefined,
  more: Partial<EncryptionSettings> = {},
): EncryptionSettings => ({
  method: 'aes256-ctr',
  rotationMs: 1e9,
  masterKey,
  previousMasterKey: undefined,
  ...more,
})

export function openFolder(folder: string, encryption?: EncryptionSettings): Promise<StoreStorage> {
  const sizes = { blockCacheBytes: 1 << 20, memtableBytes: 1 << 20, backgroundJobs: 2, logSegmentBytes: 16 << 10 }
  return openStoreOnDisk(folder, { ...sizes, ...(encryption && { encryption }) }, error => {
    throw error
  })
}

export const rowMarker = 'row of a client'
const rowOf = (number: number): string => `${rowMarker} ${number}`

/** Adds a row to the Raft log and then to the engine, both durably. @returns its number */
export async function addRow({ raftLog, engine }: StoreStorage): Promise<number> {
  const number = (raftLog.region(regionId(1))?.lastIndex ?? 0) + 1
  await durable(raftLog, batch => batch.entries(regionId(1), [entry(number, 1, rowOf(number))]))
  engine.write(new BatchWriter().put(Cf.Default, key(rowOf(number)), key(rowOf(number))).finish())
  await flushed(engine)
  return number
}

/** How many rows, from the first on, are in both the log and the engine; -1 if a file is damaged. */
export function rowsIn({ raftLog, engine }: StoreStorage): number {
  const last = raftLog.region(regionId(1))?.lastIndex ?? 0
  const entries = last === 0 ? [] : raftLog.entries(regionId(1), logIndex(1), logIndex(last + 1), Infinity)
  const gap = entries.findIndex(
    ({ data }, at) => text(data) !== rowOf(at + 1) || text(engine.get(Cf.Default, data)) !== rowOf(at + 1),
  )
  return engine.damages().length > 0 ? -1 : gap < 0 ? last : gap
}

export async function rewrite({ encryption }: StoreStorage, bytesPerSecond = 1 << 30): Promise<EncryptionReport> {
  await encryption!.run({ action: 'rewrite', bytesPerSecond })
  return await waitFor('the end of the rewrite', patienceMs, async () => {
    const report = await encryption!.run({ action: 'status' })
    return report.rewrite.state === 'running' ? undefined : report
  })
}

/** The contents of all files below a folder, by relative path. Nothing may change them meanwhile. */
export const filesIn = (folder: string): Map<string, Buffer> =>
  new Map(
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter(name => statSync(join(folder, name)).isFile())
      .sort()
      .map(name => [name, readFileSync(join(folder, name))]),
  )

/** The files below a folder that have one of the markers, plain or in hex. */
export function filesWith(folder: string, ...markers: readonly string[]): string[] {
  const hex = markers.map(marker => Buffer.from(marker).toString('hex'))
  const forms = [...markers, ...hex, ...hex.map(one => one.toUpperCase())]
  return [...filesIn(folder)].filter(([, bytes]) => forms.some(form => bytes.includes(form))).map(([name]) => name)
}
