import { loadIconv } from '../libraries.js'

/** Both directions between code points and two-byte GBK codes. Zero means that there is no counterpart. */
interface GbkTables {
  readonly codes: Uint16Array
  readonly points: Uint16Array
}
let tables: GbkTables | undefined

/** TiDB's GBK has neither the characters that GB 18030 added, nor those for private use. U+FFFD stands for an invalid code. */
const lacking = [
  [0x1e3f, 0x1e3f],
  [0x9fb4, 0x9fbb],
  [0xe000, 0xf8ff],
  [0xfe10, 0xfe19],
  [0xfffd, 0xfffd],
] as const

function load(): GbkTables {
  const iconv = loadIconv()
  const codes = new Uint16Array(0x10000)
  const points = new Uint16Array(0x10000)
  for (let code = 0x8140; code <= 0xfefe; code++) {
    const text = iconv.decode(Buffer.of(code >> 8, code & 0xff), 'gbk')
    const point = text.charCodeAt(0)
    if (text.length !== 1 || lacking.some(([first, last]) => point >= first && point <= last)) continue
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
