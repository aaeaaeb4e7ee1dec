/** Exports a replica as BR's files, compares them with the model, and converts them back to staged rows. */
import { writeFileSync } from 'node:fs'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { physicalOf } from '../../../src/common/ids.js'
import { stagedRowLimits } from '../../../src/meta/files/staged-rows.js'
import { readTs, tsBytes } from '../../../src/common/keys/ts-codec.js'
import type { StagedFile } from '../../../src/engine/api.js'
import { readBatch, type BatchRecord } from '../../../src/engine/batch-writer.js'
import type { RocksEngine } from '../../../src/engine/rocks-engine.js'
import { FileSetBuilder, type BuiltFile } from '../../../src/engine/sst-export.js'
import { longValueKey } from '../../../src/mvcc/gc.js'
import { engineKeyOfVersion, userKey } from '../../../src/mvcc/keys.js'
import { isDeleteRecord, shortValueOf } from '../../../src/mvcc/write.js'
import { awaited } from '../helpers.js'
import { find, rowsOf, type Rows } from './model.js'
import { compare, describeFound, describeRow } from './reads.js'
import { keysPerRegion, rangeOf, tsOf } from './steps.js'

/** TiKV's limit, which its backup format has too. */
const shortValueBytesMax = 255

/** The rows of a backup, as the model has them and as a store stages them. Each of the two batches may be empty. */
export interface Backup {
  readonly rows: Rows
  readonly values: Uint8Array
  readonly records: Uint8Array
}

interface Page {
  readonly records: Uint8Array
  readonly next: Uint8Array | undefined
}

export interface BackupSpec {
  readonly region: number
  readonly ts: number
  readonly since: number
}

/** @returns undefined if the export failed, as the model says it must */
export async function checkedBackup(engine: RocksEngine, rows: Rows, spec: BackupSpec): Promise<Backup | undefined> {
  const { region, ts, since } = spec
  const found = Array.from({ length: keysPerRegion }, (_, key) => find(rows, key, ts) ?? [])
    .flat()
    .filter(({ commitTs, value }) => commitTs > since && (since > 0 || value !== 'deleted'))
  let backup: Backup | undefined
  await compare(`an export at ${ts} since ${since}`, describeFound(region, found), async () => {
    const files = await exported(engine, spec)
    const values = await converted(engine, files, 'default')
    const records = await converted(engine, files, 'write')
    backup = { rows: rowsOf(found, shortValueBytesMax), values, records }
    return [...readBatch(records)].map(record => describeRecord(record, [...readBatch(values)]))
  })
  return backup
}

function describeRecord(record: BatchRecord, values: readonly BatchRecord[]): string {
  const valueKey = longValueKey(record)
  const key = userKey(engineKeyOfVersion(record.key))
  const commitTs = physicalOf(readTs(record.key, record.key.length - tsBytes))
  if (isDeleteRecord(record.value)) return describeRow(key, commitTs, 'deleted')
  const value = valueKey
    ? values.find(one => Buffer.compare(one.key, valueKey) === 0)?.value
    : shortValueOf(record.value)
  return value === undefined ? 'a record whose value is in no file' : describeRow(key, commitTs, value)
}

async function exported(engine: RocksEngine, { region, ts, since }: BackupSpec): Promise<readonly BuiltFile[]> {
  const format = { layout: 'txn', compression: 'lz4', level: 0, isNative: false } as const
  const builder = new FileSetBuilder({ ...format, ts: tsOf(ts), sinceTs: tsOf(since), nowMs: 0, bytesMax: 1 << 30 })
  const snapshot = engine.snapshot()
  try {
    const range = rangeOf(region)
    for (let { start } = range; ;) {
      const { resume, built } = await builder.step(snapshot.shared, { ...range, start }, 4_096, false)
      if (built !== undefined) return built.files
      start = resume!
    }
  } finally {
    builder.close()
    snapshot.release()
  }
}

/** Converts a file as ImportSST's Download does. @returns its packed records */
async function converted(
  engine: RocksEngine,
  files: readonly BuiltFile[],
  part: 'default' | 'write',
): Promise<Uint8Array> {
  const built = files.find(file => file.part === part)
  if (built === undefined) return emptyBytes
  const writer = engine.ingestFiles.create()
  writeFileSync(writer.scratchPath!, built.bytes)
  const open = {
    oldPrefix: emptyBytes,
    newPrefix: emptyBytes,
    start: emptyBytes,
    end: emptyBytes,
    regionEnd: emptyBytes,
  }
  const keys = { isEndExclusive: true, hasPlainKeys: false, storedPrefix: emptyBytes, reservedPrefix: emptyBytes }
  const format = part === 'write' ? 'write' : 'longValues'
  await awaited(done => writer.convert({ ...open, ...keys, ...stagedRowLimits, format, newTs: 0n }, 1 << 30, done))
  const file = await awaited<StagedFile>(done => writer.seal(emptyBytes, done))
  const pages: Uint8Array[] = []
  for (let position: Uint8Array | undefined = emptyBytes; position !== undefined;) {
    const from = position
    const page: Page = await awaited<Page>(done => engine.ingestFiles.read(file, from, 1 << 30, done))
    pages.push(page.records)
    position = page.next
  }
  engine.ingestFiles.remove(file)
  return Buffer.concat(pages)
}
