import { Option, type Command } from 'commander'
import { ttlSecondsMax } from '../../rawkv/limits.js'
import { exitCodes, usageError } from '../../runtime/process/command-error.js'
import { addressesOption, bytesArgument, durationOption, integerOption } from '../arguments.js'
import { bytesJson, rowValue, showKey } from '../bytes-text.js'
import { dataModes, scopeText, txnModes, withKeyOptions } from '../key-modes.js'
import { printJson, printLine, printNote } from '../output.js'
import { hasTimeout, timeoutHelp } from '../time-limit.js'
import { printWaterfall } from '../waterfall.js'
import { isHex, keyOf, rangeOf, withKeys, type KvOptions, type RangeOptions } from './kv-keys.js'
import { addBatchGet, addScan } from './kv-rows.js'
import { addTxn } from './kv-txn.js'
import { addWatch } from './kv-watch.js'
import { leftOfKeys, leftOfPrefix, printDeleted } from './typed-leftovers.js'
import { parseTypedKey } from './typed-spelling.js'

const help = `
Examples:
  karst kv put hello world
  karst kv put session/42 "{...}" --ttl 3600        expires after an hour
  karst kv get hello
  karst kv get hello --explain                      also show the store's time breakdown
  karst kv del hello
  karst kv cas counter 6 --expect 5                 write 6 if the value is 5
  karst kv cas lock me --absent                     write only if the key does not exist
  karst kv batch-put a 1 b 2 c 3
  karst kv batch-get a b c
  karst kv scan --prefix user/ --limit 10
  karst kv scan --start a --end m --reverse --keys-only
  karst kv del-range --prefix tmp/
  karst kv txn 'begin; put a 1; put b 2; commit'    write both keys atomically; without arguments, open a prompt
  karst kv watch --prefix user/                     stream the changes that transactions commit
  karst kv put --hex 00ff 0a0b                      pass keys and values as hex
  karst kv get "x'00ff'"                            a binary key, as karst prints it
  karst kv get 'seat("A", 12)' --typed --mode txn   a typed key, as kv scan prints it
  karst kv scan --mode v1-txn --prefix t            other kinds of keys: txn, v1-raw and v1-txn
  karst kv put -- -5 --value                        arguments after -- are never options

Exit codes: 0 success, 1 not found, not swapped or failed, 2 usage error, 3 the write may or may not have been applied.`

export function register(program: Command): void {
  const kv = program
    .command('kv')
    .description('read, write, scan and watch keys, and run transactions')
    .addHelpText('after', help)
  addGet(kv)
  addPut(kv)
  addDelete(kv)
  addSwap(kv)
  addBatchGet(kv)
  addBatches(kv)
  addScan(kv)
  addDeleteRange(kv)
  addTxn(kv)
  addWatch(kv)
  for (const command of kv.commands) {
    if (command.name() !== 'txn')
      command.addOption(new Option('--typed', `keys are typed keys, such as 'session("ada", 7)'`).conflicts('hex'))
    withKeyOptions(
      command,
      ['txn', 'watch'].includes(command.name()) ? txnModes : dataModes,
      'read and print keys and values as hex',
    )
      .option('--pd <addresses>', 'PD client addresses (host:port, comma-separated)', addressesOption, [
        '127.0.0.1:2379',
      ])
      .option(
        '--timeout <duration>',
        command.name() === 'watch' ? 'time limit for connecting and for each request' : timeoutHelp,
        durationOption,
        10_000,
      )
      .option('--json', 'print one JSON object on stdout')
      // Exempt `kv watch` from the overall time limit, because it runs until it is interrupted.
      .hook('preAction', () => {
        command.setOptionValue('isTotal', hasTimeout(command) && command.name() !== 'watch')
      })
  }
}

const valueOf = (text: string, options: KvOptions): Uint8Array => bytesArgument(text, isHex(options))

/** Prints a value. Without --hex, a pipe gets the raw bytes. */
function printValue(bytes: Uint8Array, options: KvOptions): void {
  process.stdout.write(isHex(options) || process.stdout.isTTY ? rowValue(bytes, isHex(options)) : bytes)
  process.stdout.write('\n')
}

function notFound(key: string, options: KvOptions, more: object = {}): void {
  process.exitCode = exitCodes.failed
  if (options.json) return printJson({ found: false, key, ...more })
  const hint = /^x([0-9a-f]{2})+$/.test(key)
    ? `. If the shell removed the quotes of a binary key, write "x'${key.substring(1)}'"`
    : !options.typed && parseTypedKey(key) !== undefined
      ? '. For a typed key, add --typed'
      : ''
  printNote(
    `no key ${isHex(options) || options.typed ? key : showKey(keyOf(key, options))} ${scopeText(options, dataModes)}${hint}`,
  )
}

function addGet(kv: Command): void {
  kv.command('get <key>')
    .description('print the value of a key')
    .option('--explain', "also show the store's time breakdown")
    .action(async (key: string, options: KvOptions & { explain?: true }) => {
      const [bytes, { explain }] = [keyOf(key, options), options]
      const { value, waterfall } = await withKeys(options, keys => keys.get(bytes, explain === true))
      const explained = explain && { waterfall: waterfall ?? null }
      if (value === undefined) notFound(key, options, explained)
      else if (options.json) printJson({ found: true, key, value: bytesJson(value, isHex(options)), ...explained })
      else printValue(value, options)
      if (explain && !options.json) printWaterfall(waterfall)
    })
  kv.command('ttl <key>')
    .description('print the seconds until a key expires; 0 ' + 'means never')
    .action(async (key: string, options: KvOptions) => {
      const bytes = keyOf(key, options)
      const ttl = await withKeys(options, keys => keys.getTtl(bytes))
      if (ttl === undefined) notFound(key, options)
      else if (options.json) printJson({ found: true, key, ttlSeconds: ttl })
      else printLine(String(ttl))
    })
}

function addPut(kv: Command): void {
  kv.command('put <key> <value>')
    .description('write a key')
    .option('--ttl <seconds>', 'expire the key after this many seconds', integerOption(1, ttlSecondsMax))
    .option('--if-absent', 'write only if the key does not exist')
    .action(async (key: string, value: string, options: KvOptions & { ifAbsent?: true }) => {
      if (options.ifAbsent) return await swap(key, undefined, value, options)
      const pair = [keyOf(key, options), valueOf(value, options)] as const
      await withKeys(options, keys => keys.put([pair], false))
      if (options.json) printJson({ ok: true, key })
      else printLine('ok')
    })
}

function addDelete(kv: Command): void {
  kv.command('del <key>')
    .alias('delete')
    .description('delete a key; succeeds if the key does not exist')
    .action(async (key: string, options: KvOptions) => {
      const bytes = keyOf(key, options)
      const left = await withKeys(options, async keys => {
        const found = await leftOfKeys(keys, [key], options)
        await keys.delete([bytes], false)
        return found
      })
      printDeleted(options, 'ok', { key }, left)
    })
}

function addSwap(kv: Command): void {
  kv.command('cas <key> [value]')
    .description('write only if the key has the expected value')
    .option('--expect <value>', 'the value that the key must have')
    .option('--absent', 'require that the key does not exist')
    .option('--delete', 'delete instead of writing')
    .option('--ttl <seconds>', 'expire the key after this many seconds', integerOption(1, ttlSecondsMax))
    .action(
      async (
        key: string,
        value: string | undefined,
        options: KvOptions & { expect?: string; absent?: true; delete?: true },
      ) => {
        if ((options.expect === undefined) === (options.absent === undefined))
          throw usageError('give either --expect VALUE or --absent')
        if ((value === undefined) !== (options.delete === true)) throw usageError('give a value to write, or --delete')
        if (options.delete && options.absent) throw usageError('--delete needs --expect')
        await swap(key, options.expect, value, options)
      },
    )
}

async function swap(
  key: string,
  expected: string | undefined,
  value: string | undefined,
  options: KvOptions,
): Promise<void> {
  const [before, after] = [expected, value].map(text => (text === undefined ? undefined : valueOf(text, options)))
  const bytes = keyOf(key, options)
  const { swapped, previous } = await withKeys(options, keys => keys.swap(bytes, before, after))
  if (!swapped) process.exitCode = exitCodes.failed
  if (options.json)
    printJson({ swapped, key, previous: previous === undefined ? null : bytesJson(previous, isHex(options)) })
  else if (swapped) printLine('ok')
  else if (previous === undefined) printNote(`not swapped, there is no such key ${scopeText(options, dataModes)}`)
  else {
    const shown = bytesJson(previous, isHex(options))
    printNote(
      `not swapped, the value is ${typeof shown === 'string' ? JSON.stringify(shown) : rowValue(previous, false)}`,
    )
  }
}

function addBatches(kv: Command): void {
  kv.command('batch-put <pairs...>')
    .description('write several keys: key value key value …')
    .option('--ttl <seconds>', 'expire the keys after this many seconds', integerOption(1, ttlSecondsMax))
    .action(async (words: string[], options: KvOptions) => {
      if (words.length % 2 !== 0) throw usageError('batch-put takes key-value pairs: give an even number of arguments')
      const pairs = Array.from(
        { length: words.length / 2 },
        (_, at) => [keyOf(words[at * 2] ?? '', options), valueOf(words[at * 2 + 1] ?? '', options)] as const,
      )
      await withKeys(options, keys => keys.put(pairs, true))
      if (options.json) printJson({ ok: true, keys: pairs.length })
      else printLine(`ok, ${pairs.length} keys`)
    })
  kv.command('batch-del <keys...>')
    .description('delete several keys')
    .action(async (keys: string[], options: KvOptions) => {
      const doomed = keys.map(key => keyOf(key, options))
      const left = await withKeys(options, async all => {
        const found = await leftOfKeys(all, keys, options)
        await all.delete(doomed, true)
        return found
      })
      printDeleted(options, `ok, ${keys.length} keys`, { keys: keys.length }, left)
    })
}

/** Commander keeps only the last value of a repeated option. */
const once =
  (flag: string) =>
  (value: string, previous: string | undefined): string => {
    if (previous !== undefined) throw usageError(`${flag} is given twice: run one command for each range`)
    return value
  }

function addDeleteRange(kv: Command): void {
  kv.command('del-range')
    .description('delete all keys of a range or prefix')
    .option('--start <key>', 'start key (inclusive)', once('--start'))
    .option('--end <key>', 'end key (exclusive)', once('--end'))
    .option('--prefix <key>', 'all keys with this prefix', once('--prefix'))
    .option('--unbounded', 'allow --start without --end, or the reverse')
    .option('--all', 'delete all keys of the mode and keyspace, with its tables and locks')
    .option('--include-internal', 'allow the range to hold the keys of tables, locks and elections')
    .action(async (options: DeleteRangeOptions) => {
      checkDeleteBounds(options)
      const range = rangeOf(options)
      const left = await withKeys(options, async keys => {
        // Read first, so that a failed read does not hide a deletion that has succeeded.
        const found = await leftOfPrefix(keys, options)
        await keys.deleteRange(range, options.all ?? options.includeInternal ?? false)
        return found
      })
      printDeleted(options, 'ok', {}, left)
    })
}

type DeleteRangeOptions = RangeOptions & { readonly [word in 'all' | 'unbounded' | 'includeInternal']?: true }

/** An unset shell variable becomes an empty bound, so that never means "no limit" here. */
function checkDeleteBounds(options: DeleteRangeOptions): void {
  const range = rangeOf(options)
  const given = (['prefix', 'start', 'end'] as const).filter(name => range[name] !== undefined)
  const empty = given.find(name => range[name]!.length === 0)
  const advice = 'give --start and --end, or --prefix. --unbounded allows one bound alone, and --all deletes all keys'
  if (empty !== undefined) throw usageError(`--${empty} is empty: ${advice}`)
  if (options.all) {
    if (given.length > 0) throw usageError(`--all cannot be combined with --${given[0]}`)
  } else if (given.length === 0 || (given.length === 1 && given[0] !== 'prefix' && !options.unbounded))
    throw usageError(advice)
}
