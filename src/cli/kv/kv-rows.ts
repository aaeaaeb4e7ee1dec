/** `kv scan` and `kv batch-get`. Both print each row as it arrives, so their memory does not grow with the output. */
import type { Command } from 'commander'
import { exitCodes } from '../../runtime/process/command-error.js'
import { integerOption } from '../arguments.js'
import { bytesJson, rowKey, rowValue } from '../bytes-text.js'
import { failureOf } from '../failures.js'
import { dataModes, scopeText } from '../key-modes.js'
import { jsonText, padded, printNote, widthOf, writeSlowly } from '../output.js'
import { isHex, keyOf, rangeOf, typedRangesOf, withKeys, type KvOptions, type RangeOptions } from './kv-keys.js'
import { showTypedKey } from './typed-spelling.js'

/** Maximum number of keys in one request. Their values are in memory at the same time. */
const batchKeysMax = 16

const withRange = (command: Command): Command =>
  command
    .option('--start <key>', 'start key (inclusive)')
    .option('--end <key>', 'end key (exclusive); "" means no upper bound')
    .option('--prefix <key>', 'all keys with this prefix, and the typed keys whose name has it')

/**
 * Streams `{"rows":[…],…}`. If a failure occurs after the first row, the object ends with an `error` field.
 * @param produce  resolves to the fields that follow the rows. Its `add` returns false once the reader has closed the output.
 */
async function printJsonRows(produce: (add: (row: object) => Promise<boolean>) => Promise<object>): Promise<void> {
  let count = 0
  const rest = await produce(row => writeSlowly(`${count++ === 0 ? '{"rows":[' : ','}${jsonText(row)}`)).catch(
    (error: unknown) => {
      if (count === 0) throw error
      const { exitCode, ...failure } = failureOf(error)
      process.exitCode = exitCode
      return { error: failure }
    },
  )
  await writeSlowly(
    `${count === 0 ? '{"rows":[' : ''}]${jsonText(rest)
      .replace(/^\{(?=")/, ',')
      .replace(/^\{/, '')}\n`,
  )
}

export function addScan(kv: Command): void {
  withRange(kv.command('scan').description('list keys and values in key order'))
    .option('--limit <rows>', 'maximum number of rows', integerOption(1, 1e9), 100)
    .option('--reverse', 'scan in descending order')
    .option('--keys-only', 'omit the values')
    .action(
      async (options: RangeOptions & { readonly limit: number; readonly reverse?: true; readonly keysOnly?: true }) => {
        const [{ limit, keysOnly = false }, range, hex] = [options, rangeOf(options), isHex(options)]
        const ranges = [...typedRangesOf(options), range]
        const isReverse = options.reverse === true
        const typedOf = (key: Uint8Array): string | undefined => (hex ? undefined : showTypedKey(key))
        const scan = (
          print: (key: Uint8Array, value: Uint8Array) => Promise<boolean>,
        ): Promise<{ count: number; more: boolean }> =>
          withKeys(options, async keys => {
            let count = 0
            for (const part of isReverse ? ranges.toReversed() : ranges) {
              // One row beyond the limit shows whether there are more.
              for await (const { key, value } of keys.scan(part, { limit: limit + 1 - count, keysOnly, isReverse })) {
                if (count === limit) return { count, more: true }
                count++
                if (!(await print(key, value))) return { count, more: false }
              }
            }
            return { count, more: false }
          })
        if (options.json) {
          return await printJsonRows(add =>
            scan((key, value) =>
              add({
                key: bytesJson(key, hex),
                typedKey: typedOf(key),
                ...(!keysOnly && { value: bytesJson(value, hex) }),
              }),
            ),
          )
        }
        const { count, more } = await scan((key, value) =>
          writeSlowly(`${typedOf(key) ?? rowKey(key, hex)}${keysOnly ? '' : `\t${rowValue(value, hex)}`}\n`),
        )
        if (more) printNote(`${limit} rows shown, there are more: raise --limit to see them`)
        if (count === 0)
          printNote(`no key${Object.keys(range).length > 0 ? ' in this range' : ''} ${scopeText(options, dataModes)}`)
      },
    )
}

/** @returns false if the reader has closed the output */
type PrintValue = (at: number, value: Uint8Array | undefined) => Promise<boolean>

export function addBatchGet(kv: Command): void {
  kv.command('batch-get <keys...>')
    .description('print the values of several keys')
    .action(async (texts: string[], options: KvOptions) => {
      const hex = isHex(options)
      const wanted = texts.map(text => keyOf(text, options))
      let absent = 0
      const read = (print: PrintValue): Promise<object> =>
        withKeys(options, async keys => {
          for (let first = 0; first < wanted.length; first += batchKeysMax) {
            for (const [at, value] of (await keys.batchGet(wanted.slice(first, first + batchKeysMax))).entries()) {
              if (value === undefined) {
                absent++
                process.exitCode = exitCodes.failed
              }
              if (!(await print(first + at, value))) return {}
            }
          }
          return {}
        })
      if (options.json) {
        return await printJsonRows(add =>
          read((at, value) => add({ key: texts[at], value: value ? bytesJson(value, hex) : null })),
        )
      }
      const names = hex || options.typed ? texts : wanted.map(key => rowKey(key, false))
      const width = names.reduce((most, name) => Math.max(most, widthOf(name)), 'key'.length) + 2
      await read((at, value) =>
        writeSlowly(
          `${at === 0 ? `${padded('key', width)}value\n` : ''}${padded(names[at]!, width)}` +
            `${value === undefined ? '(absent)' : rowValue(value, hex)}\n`,
        ),
      )
      if (absent === wanted.length) printNote(`no such key ${scopeText(options, dataModes)}`)
    })
}
