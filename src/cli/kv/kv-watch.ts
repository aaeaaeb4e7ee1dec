import { isUtf8 } from 'node:buffer'
import type { Command } from 'commander'
import type { WatchOptions } from '../../client/txn/watch.js'
import { usageError } from '../../runtime/process/command-error.js'
import { integerOption } from '../arguments.js'
import { bytesJson, rowKey, rowValue } from '../bytes-text.js'
import { jsonText, writeSlowly } from '../output.js'
import { isHex, keyOf, onCluster, rangeOf, txnTranslation, type RangeOptions } from './kv-keys.js'

interface WatchCommandOptions extends RangeOptions {
  readonly from?: string
  readonly state?: true
  readonly oldValues?: true
  readonly limit?: number
}

/** Prints one line per committed change, until it is interrupted or its reader exits. */
export function addWatch(kv: Command): void {
  kv.command('watch [key]')
    .description('stream the changes that transactions commit to a key, prefix or range')
    .option('--prefix <key>', 'all keys with this prefix')
    .option('--start <key>', 'start key (inclusive)')
    .option('--end <key>', 'end key (exclusive)')
    .option(
      '--from <timestamp>',
      'replay changes committed after this timestamp; each output line starts with its commit timestamp',
    )
    .option('--state', 'print the current values first')
    .option('--old-values', 'also print the value before each change, in a fifth column that is absent for a new key')
    .option('--limit <changes>', 'exit after this many changes', integerOption(1, Number.MAX_SAFE_INTEGER))
    .action(async (key: string | undefined, options: WatchCommandOptions) => {
      const watchOptions = watchOptionsOf(key, options)
      const [hex, { back }] = [isHex(options), txnTranslation(options)]
      // Scripts written for earlier releases expect binary data on a pipe as bare hex digits.
      const text = (show: typeof rowKey, bytes: Uint8Array): string =>
        show(bytes, hex || (!process.stdout.isTTY && !isUtf8(bytes)))
      await onCluster(options, async client => {
        let left = options.limit ?? Infinity
        for await (const { key: stored, value, oldValue, commitTs } of client.watch(watchOptions)) {
          const changed = back(stored)
          const values = [value, oldValue]
            .slice(0, oldValue ? 2 : value ? 1 : 0)
            .map(one => (one ? text(rowValue, one) : ''))
          const line = options.json
            ? jsonText({
                commitTs,
                key: bytesJson(changed, hex),
                value: value === undefined ? null : bytesJson(value, hex),
                ...(options.oldValues && { oldValue: oldValue === undefined ? null : bytesJson(oldValue, hex) }),
              })
            : [commitTs, value ? 'put' : 'del', text(rowKey, changed), ...values].join('\t')
          if (!(await writeSlowly(`${line}\n`)) || --left <= 0) return
        }
      })
    })
}

function watchOptionsOf(key: string | undefined, options: WatchCommandOptions): WatchOptions {
  const [{ prefix, start, end, from, state }, translation] = [options, txnTranslation(options)]
  const given = [key, prefix, start ?? end].filter(one => one !== undefined)
  if (given.length > 1) throw usageError('give a key, --prefix, or --start and --end')
  if (from !== undefined && !/^\d{1,20}$/.test(from))
    throw usageError('--from takes a timestamp, such as the first column of this ' + "command's output")
  if (from !== undefined && state) throw usageError('--state cannot be combined with --from')
  const since = {
    ...(options.oldValues && { withOldValues: true }),
    ...(from !== undefined && { from: BigInt(from) }),
    ...(state && { withState: true }),
  }
  if (key !== undefined) return { key: translation.key(keyOf(key, options)), ...since }
  const range = translation.range(rangeOf(options))
  if (range.prefix !== undefined) return { prefix: range.prefix, ...since }
  return { ...(range.start && { start: range.start }), ...(range.end && { end: range.end }), ...since }
}
