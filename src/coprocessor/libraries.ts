// Deterministic functions of Node and of libraries, for the pure modules below this folder. A library is loaded on first use.
import { createHash } from 'node:crypto'
import { createRequire } from 'node:module'
import type Iconv from 'iconv-lite'
import type * as Re2 from 're2js'

export { isUtf8 } from 'node:buffer'
export { brotliDecompressSync } from 'node:zlib'

const require = createRequire(import.meta.url)

export const loadIconv = (): typeof Iconv => require('iconv-lite') as typeof Iconv
export const loadRe2 = (): typeof Re2 => require('re2js') as typeof Re2

export const hexDigest = (algorithm: 'md5' | 'sha1', bytes: Uint8Array): string => createHash(algorithm).update(bytes).digest('hex')
