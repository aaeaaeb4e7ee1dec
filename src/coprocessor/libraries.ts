// Functions of Node and of libraries, and the system's zone files, for the pure modules below this folder.
// A library is loaded on first use.
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import type Iconv from 'iconv-lite'
import type * as Re2 from 're2js'

export { isUtf8 } from 'node:buffer'
export { brotliDecompressSync } from 'node:zlib'

const require = createRequire(import.meta.url)

export const loadIconv = (): typeof Iconv => require('iconv-lite') as typeof Iconv
export const loadRe2 = (): typeof Re2 => require('re2js') as typeof Re2

export const hexDigest = (algorithm: string, bytes: Uint8Array): string =>
  createHash(algorithm).update(bytes).digest('hex')

/** Where Go, and so TiDB, looks for zone files. */
const zoneFolders = [
  process.env['ZONEINFO'],
  '/usr/share/zoneinfo',
  '/usr/share/lib/zoneinfo',
  '/usr/lib/locale/TZ',
  '/etc/zoneinfo',
]

function readIfPresent(path: string): Buffer | undefined {
  try {
    return readFileSync(path)
  } catch (error) {
    if (['ENOENT', 'ENOTDIR', 'EISDIR', 'ENAMETOOLONG'].includes((error as NodeJS.ErrnoException).code ?? ''))
      return undefined
    throw error
  }
}

/** @param name  comes from a client, so it has no dots that could lead out of the folders. Undefined: the machine's own zone. */
export function readZoneFile(name = process.env['TZ']?.replace(/^:/, '')): Buffer | undefined {
  if (name === undefined) return readIfPresent('/etc/localtime')
  if (!/^[\w+-][\w+/-]{0,255}$/.test(name)) return undefined
  for (const folder of zoneFolders) {
    const file = folder === undefined || folder === '' ? undefined : readIfPresent(`${folder}/${name}`)
    if (file !== undefined) return file
  }
  return undefined
}
