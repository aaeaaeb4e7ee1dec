import { loadIconv } from '../libraries.js'

/** Both directions between code points and two-byte GBK codes. Zero means that there is no counterpart. */
interface GbkTables {
  readonly codes: Uint16Array
  readonly points: Uint16Array
}
let tables: GbkTables | undefined

function load(): GbkTables {
  const iconv = loadIconv()
  const codes = new Uint16Array(0x10000)
  const points = new Uint16Array(0x10000)
  for (let code = 0x8140; code <= 0xfefe; code++) {
    const text = iconv.decode(Buffer.of(code >> 8, code & 0xff), 'gbk')
    const point = text.charCodeAt(0)
    // TiDB's GBK has no private-use characters, and lacks U+1E3F, which GB 18030 added.
    if (text.length !== 1 || point === 0xfffd || point === 0x1e3f || (point >= 0xe000 && point <= 0xf8ff)) continue
    points[code] = point
    codes[point] ||= code
  }
  // TiDB decodes the euro sign, but does not encode it.
  codes[0x20ac] = 0
  return { codes, points }
}

/** @returns the GBK bytes of a character, or undefined if GBK lacks it */
export function encodeGbk(point: number): string | undefined {
  if (point < 0x80) return String.fromCharCode(point)
  const code = (tables ??= load()).codes[point] ?? 0
  return code === 0 ? undefined : String.fromCharCode(code >> 8, code & 0xff)
}

/** @returns the code point of a two-byte GBK code, or 0 if the code is invalid */
export const decodeGbk = (code: number): number => (tables ??= load()).points[code] ?? 0
