/** Packs a folder into data/NAME.json.gz, and unpacks it. */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, readdirSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import { recordedFolder } from './releases.js'

/** Raft log segments are preallocated, so trailing zeroes are stored as a length. */
type Archive = Record<string, { readonly size: number; readonly base64: string; readonly mode?: number }>

const archivePath = (name: string): string => join(recordedFolder, 'data', `${name}.json.gz`)
/** RocksDB's text log, lock files and preallocated space hold no data. */
const isDisposable = (path: string): boolean =>
  /\/(LOCK|LOG(\.old\.\d+)?|space_placeholder_file|spare-\d+\.tmp)$/.test(path)

/** The recorder works below /srv (record-main.ts), so a path in one of these folders would be the recording machine's. */
const machinePath = /\/(home|root|tmp|Users)\/[\w.-]{3,}/

/** @param wanted  matches the paths below `home` to pack */
export function pack(name: string, home: string, wanted: RegExp): void {
  const archive: Archive = {}
  for (const path of readdirSync(home, { recursive: true, encoding: 'utf8' }).sort()) {
    const stats = statSync(join(home, path))
    if (!wanted.test(path) || isDisposable(path) || !stats.isFile()) continue
    const bytes = readFileSync(join(home, path))
    assert.equal(machinePath.exec(bytes.toString('latin1'))?.[0], undefined, `${path} has a path of this machine`)
    archive[path] = {
      size: bytes.length,
      base64: bytes.toString('base64', 0, bytes.findLastIndex(byte => byte !== 0) + 1),
      mode: stats.mode & 0o777,
    }
  }
  writeFileSync(archivePath(name), gzipSync(JSON.stringify(archive), { level: 9 }))
  console.log(`${archivePath(name)}: ${Object.keys(archive).length} files`)
}

export function unpack(name: string, home: string): void {
  for (const [path, { size, base64, mode = 0o644 }] of Object.entries(
    JSON.parse(gunzipSync(readFileSync(archivePath(name))).toString()) as Archive,
  )) {
    mkdirSync(dirname(join(home, path)), { recursive: true })
    // A key that others can read is refused, and the upgrade step is to change its mode.
    writeFileSync(join(home, path), Buffer.from(base64, 'base64'), { mode: path.endsWith('.key') ? 0o600 : mode })
    truncateSync(join(home, path), size)
  }
}
