import { brotliDecompressSync } from '../libraries.js'

/** A list of numbers for each code point below `count`. That of code point `c` is `values[starts[c]]` up to `values[starts[c + 1]]`. */
export interface CharacterTable {
  readonly count: number
  readonly starts: Uint32Array
  readonly values: Uint32Array
}

/**
 * @param packed  Brotli in base64. Per code point it holds the length of the list, then each number as a zig-zag varint: its difference
 *   from the latest number at the same position of a list.
 * @returns a function that unpacks the table on its first call
 */
export function lazyTable(packed: string): () => CharacterTable {
  let table: CharacterTable | undefined
  return () => (table ??= unpack(brotliDecompressSync(Buffer.from(packed, 'base64'))))
}

function unpack(bytes: Uint8Array): CharacterTable {
  const starts = [0]
  const values: number[] = []
  const previous: number[] = []
  for (let at = 0; at < bytes.length; starts.push(values.length)) {
    const length = bytes[at++]!
    for (let position = 0; position < length; position++) {
      let zigzag = 0
      for (let shift = 0, byte = 128; byte >= 128; shift += 7) zigzag |= ((byte = bytes[at++]!) & 127) << shift
      values.push((previous[position] = (previous[position] ?? 0) + ((zigzag >>> 1) ^ -(zigzag & 1))))
    }
  }
  return { count: starts.length - 1, starts: Uint32Array.from(starts), values: Uint32Array.from(values) }
}
