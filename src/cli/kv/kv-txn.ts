import { statSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Command } from 'commander'
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { nameOfFile, streamLines, TextFileError } from '../../runtime/files/text-file.js'
import { CommandError, usageError } from '../../runtime/process/command-error.js'
import { bytesArgument } from '../arguments.js'
import { bytesJson, keyArgument, rowKey, rowValue } from '../bytes-text.js'
import { failureOf } from '../failures.js'
import { scopeText, txnModes } from '../key-modes.js'
import { jsonText, printLine, printNote, writeSlowly } from '../output.js'
import { isHex, onCluster, txnTranslation, type KvOptions } from './kv-keys.js'
import { statementsOfArgument, statementsOfLine, type Statement } from './txn-syntax.js'

/** The line of a script that is being read or run. */
interface Place {
  readonly file: string
  line: number | undefined
}

/** The idle limit of an interactive transaction: long enough for someone who is thinking at the prompt. */
const idleMs = 30 * 60_000

const help = `
begin [pessimistic] [snapshot]        commit        rollback
get KEY                    put KEY VALUE        insert KEY VALUE        del KEY
lock KEY...                getForUpdate KEY     (reads the latest value and locks the key)
scan [PREFIX] [LIMIT]      quit
Put arguments that contain spaces or ; in double quotes. Inside them, \\" is a quote and \\\\ a backslash. # starts a comment line.
Outside begin … commit, each statement is its own transaction.`

const examples = `
Examples:
  karst kv txn 'begin; put a 1; put b 2; commit'     run statements from the command line
  karst kv txn --file transfer.txt                   run one statement per line; --file - reads standard input
  karst kv txn                                       open a prompt; type help to list the statements
${help}

A script stops at the first statement that fails, and rolls back its open transaction.
Transactional keys are separate from raw keys: karst kv get sees them only with --mode txn.`

export function addTxn(kv: Command): void {
  kv.command('txn [words...]')
    .description('run transactions at a prompt, from a file or from the command line')
    .option('--file <path>', 'file of statements to run; - reads standard input')
    .addHelpText('after', examples)
    .action(async (words: string[], options: KvOptions & { readonly file?: string }) => {
      if (words.length > 0 && options.file !== undefined) throw usageError('give either statements or --file')
      // Standard input may be interactive, so there the timeout limits each statement instead of the whole command.
      const isTotal = options.isTotal && (words.length > 0 || (options.file ?? '-') !== '-')
      const place: Place = { file: options.file ?? '-', line: undefined }
      const inline = words.length > 0 ? statementsOfArgument(words.join(' ')) : undefined
      try {
        if (place.file !== '-') await checkScript(place)
        await onCluster({ ...options, isTotal }, async client => {
          const session = new TxnSession(client, options)
          if (inline === undefined && options.file === undefined && process.stdin.isTTY) await session.prompt()
          else await session.script(inline ?? statementsOfScript(place))
        })
      } catch (error) {
        if (place.line === undefined || error instanceof TextFileError) throw error
        const { code, message, exitCode, details } = failureOf(error)
        throw new CommandError(code, `${nameOfFile(place.file)}:${place.line}: ${message}`, exitCode, {
          ...details,
          ...place,
        })
      }
    })
}

const isQuit = ([first]: Statement): boolean => /^(quit|exit)$/i.test(first!.text)

async function* statementsOfScript(place: Place): AsyncGenerator<Statement> {
  for await (const { number, text, mistake } of streamLines(place.file)) {
    place.line = number
    if (mistake !== undefined && !text.trimStart().startsWith('#')) throw usageError(mistake)
    yield* statementsOfLine(text)
  }
  place.line = undefined
}

/** Reports a missing file, a wrong encoding or an unclosed quote before anything is written. Skips pipes, which can be read only once. */
async function checkScript(place: Place): Promise<void> {
  try {
    const found = statSync(place.file)
    if (!found.isFile() && !found.isDirectory()) return
  } catch {
    // Ignore the error: reading the script will report it.
  }
  for await (const statement of statementsOfScript(place)) if (isQuit(statement)) break
  place.line = undefined
}

/** Runs statements, at most one transaction at a time. */
class TxnSession {
  readonly #client: KarstClient
  readonly #options: KvOptions
  #txn: Transaction | undefined
  #hasNamedScope = false

  constructor(client: KarstClient, options: KvOptions) {
    this.#client = client
    this.#options = options
  }

  async script(statements: Iterable<Statement> | AsyncIterable<Statement>): Promise<void> {
    try {
      await this.#runAll(statements)
      if (this.#txn !== undefined)
        throw new CommandError('TxnOpen', 'the input ended before commit: the transaction was rolled back')
    } finally {
      await this.#txn?.rollback()
    }
  }

  async prompt(): Promise<void> {
    const lines = createInterface({ input: process.stdin, output: process.stdout, prompt: 'karst> ' })
    lines.prompt()
    for await (const line of lines) {
      try {
        if (line.includes('\ufffd'))
          throw usageError('the line is not valid UTF-8. Enter binary keys and values with --hex')
        if ((await this.#runAll(statementsOfLine(line))) === 'quit') break
      } catch (error) {
        if (!(error instanceof KarstError) && !(error instanceof CommandError)) throw error
        printNote(failureOf(error).message)
      }
      if (this.#txn?.isOpen === false) this.#txn = undefined
      lines.setPrompt(this.#txn === undefined ? 'karst> ' : 'karst (txn)> ')
      lines.prompt()
    }
    lines.close()
    await this.#txn?.rollback()
  }

  async #runAll(statements: Iterable<Statement> | AsyncIterable<Statement>): Promise<'quit' | undefined> {
    for await (const statement of statements) {
      if (isQuit(statement)) return 'quit'
      await this.#statement(statement[0]!.text, statement.slice(1))
    }
    return undefined
  }

  async #statement(word: string, rest: Statement): Promise<void> {
    switch (word.toLowerCase()) {
      case 'help':
        return printLine(help)
      case 'begin': {
        if (this.#txn !== undefined) throw usageError('a transaction is open: commit or rollback')
        const words = rest.map(one => one.text.toLowerCase())
        if (words.some(one => one !== 'pessimistic' && one !== 'snapshot'))
          throw usageError('expected "begin", optionally followed by "pessimistic" and "snapshot"')
        const isolation = words.includes('snapshot') ? 'snapshot' : 'serializable'
        this.#txn = this.#client.begin({ pessimistic: words.includes('pessimistic'), isolation, idleMs })
        return
      }
      case 'commit':
      case 'rollback': {
        const txn = this.#txn
        if (txn === undefined) throw usageError(`${word} without begin`)
        this.#txn = undefined
        if (word.toLowerCase() === 'rollback') return await txn.rollback()
        const commitTs = await txn.commit()
        await writeSlowly(`${this.#options.json ? jsonText({ commitTs }) : `committed at ${commitTs}`}\n`)
        return
      }
      default:
        if (this.#txn !== undefined) await this.#run(this.#txn, word, rest)
        else await this.#client.transact(txn => this.#run(txn, word, rest))
    }
  }

  async #run(txn: Transaction, word: string, words: Statement): Promise<void> {
    const hex = isHex(this.#options)
    const translation = txnTranslation(this.#options)
    const given = (at: number): Uint8Array => (words[at]!.isQuoted ? bytesArgument : keyArgument)(words[at]!.text, hex)
    const key = (at = 0): Uint8Array => translation.key(given(at))
    const takes = (least: number, most = least): void => {
      if (words.length >= least && words.length <= most) return
      const count = most === Infinity ? `${least} or more` : most > least ? `at most ${most}` : least
      const hint = words.length > most ? '. Text with spaces needs double quotes, and a comment needs its own line' : ''
      throw usageError(`${word} takes ${count} arguments, not ${words.length}; run "help" for the syntax${hint}`)
    }
    const name = word.toLowerCase()
    switch (name) {
      case 'get':
      case 'getforupdate': {
        takes(1)
        const value = name === 'get' ? await txn.get(key()) : await txn.getForUpdate(key())
        await this.#row(given(0), value, words[0]!.text)
        if (value === undefined) this.#noteEmpty()
        return
      }
      case 'put':
      case 'insert':
        takes(2)
        return txn[name](key(), bytesArgument(words[1]!.text, hex))
      case 'del':
      case 'delete':
        takes(1)
        return txn.delete(key())
      case 'lock':
        takes(1, Infinity)
        return await txn.lock(words.map((_word, at) => key(at)))
      case 'scan': {
        takes(0, 2)
        const rows = txn.scan(translation.range(words.length === 0 ? {} : { prefix: given(0) }), {
          limit: Number(words[1]?.text ?? 100),
        })
        let isEmpty = true
        for await (const row of rows) {
          isEmpty = false
          if (!(await this.#row(translation.back(row.key), row.value))) break
        }
        if (isEmpty) this.#noteEmpty()
        return
      }
      default:
        throw usageError(`unknown statement ${word}; run "help" to list the statements`)
    }
  }

  /** Names the scope once, because a script may have thousands of empty answers. */
  #noteEmpty(): void {
    if (!this.#hasNamedScope && !this.#options.json) printNote(`no such key ${scopeText(this.#options, txnModes)}`)
    this.#hasNamedScope = true
  }

  /** Prints one row. @param asTyped  the key for JSON output @returns false if the reader has closed the output */
  #row(key: Uint8Array, value: Uint8Array | undefined, asTyped?: string): Promise<boolean> {
    const hex = isHex(this.#options)
    const line = this.#options.json
      ? jsonText({
          key: asTyped ?? rowValue(key, hex, false),
          value: value === undefined ? null : bytesJson(value, hex),
        })
      : `${rowKey(key, hex)}\t${value === undefined ? '(absent)' : rowValue(value, hex)}`
    return writeSlowly(`${line}\n`)
  }
}
