/**
 * `kv scan` lists typed keys without `--typed`, but a deletion leaves them, because a plain key or prefix may look the same and must not
 * delete more than it names. So a deletion reports a typed key that the user may have meant.
 */
import { shellWord } from '../../common/shell.js'
import { printJson, printLine, printNote } from '../output.js'
import { isHex, typedRangesOf, type Keys, type KvOptions, type RangeOptions } from './kv-keys.js'
import { parseTypedKey, showTypedKey } from './typed-spelling.js'

export interface Leftover {
  readonly key: string
  readonly advice: string
}

export async function leftOfKeys(
  keys: Keys,
  texts: readonly string[],
  options: KvOptions,
): Promise<Leftover | undefined> {
  if (options.typed || isHex(options)) return undefined
  for (const key of texts) {
    const typed = parseTypedKey(key)
    if (typed !== undefined && (await keys.getTtl(typed)) !== undefined) return { key, advice: 'add --typed' }
  }
  return undefined
}

export async function leftOfPrefix(keys: Keys, options: RangeOptions): Promise<Leftover | undefined> {
  const { prefix = '' } = options
  for (const range of typedRangesOf(options)) {
    for await (const row of keys.scan(range, { limit: 1, keysOnly: true, isReverse: false })) {
      const key = showTypedKey(row.key)
      if (key === undefined) continue
      const head = parseTypedKey(prefix) === undefined ? `${key.slice(0, key.indexOf('('))}()` : prefix
      return { key, advice: `repeat the command with --typed --prefix ${shellWord(head)}` }
    }
  }
  return undefined
}

export function printDeleted(options: KvOptions, line: string, fields: object, left: Leftover | undefined): void {
  if (options.json) return printJson({ ok: true, ...fields, typedKeyLeft: left?.key })
  printLine(line)
  if (left !== undefined) printNote(`typed keys were not deleted, such as ${left.key}: ${left.advice}`)
}
