import { createReadStream } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Command } from 'commander'
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import type { Transaction } from '../../client/txn/transaction.js'
import { bytesArgument } from '../arguments.js'
import { withClient } from '../connection.js'
import { failureOf } from '../failures.js'
import { bytesJson, CommandError, printJson, printLine, usageError } from '../output.js'

export interface TxnCommandOptions {
  readonly pd: readonly string[]
  readonly timeout: number
  readonly isTotal: boolean
  readonly keyspace: number
  readonly hex?: true
  readonly json?: true
  readonly file?: string
}

/** Who thinks at a prompt is not gone. */
const idleMs = 30 * 60_000

const help = `
begin [pessimistic]        commit        rollback
get KEY                    put KEY VALUE        insert KEY VALUE        del KEY
lock KEY...                getForUpdate KEY     (reads the latest value and locks the key)
scan [PREFIX] [LIMIT]      quit
Put arguments that contain spaces in double quotes. Outside begin … commit, each statement is its own transaction.`

const examples = `
Examples:
  karst kv txn 'begin; put a 1; put b 2; commit'     run statements from the command line
  karst kv txn --file transfer.txt                   run one statement per line; --file - reads standard input
  karst kv txn                                       open a prompt; type help to list the statements
${help}

A script stops at the first statement that fails, and rolls back its open transaction.
Transactional keys are separate from raw keys: karst kv get does not see them.`

export function addTxn(kv: Command): void {
  kv.command('txn [words...]').description('run transactions at a prompt, from a file or from the command line')
    .option('--file <path>', 'file of statements to run; - reads standard input')
    .addHelpText('after', examples)
    .action(async (words: string[], options: TxnCommandOptions) => {
      if (words.length > 0 && options.file !== undefined) throw usageError('give either statements or --file')
      // Standard input is a session: there the timeout limits each statement.
      const isTotal = options.isTotal && (words.length > 0 || (options.file ?? '-') !== '-')
      await withClient({ pd: options.pd, timeoutMs: options.timeout, isTotal, keyspace: options.keyspace }, async client => {
        const session = new TxnSession(client, options)
        if (words.length > 0) await session.script(words.join(' ').split(/[;\n]/))
        else if (options.file !== undefined || !process.stdin.isTTY) await session.script(linesOf(options.file ?? '-'))
        else await session.prompt()
      })
    })
}

const linesOf = (file: string): AsyncIterable<string> =>
  createInterface({ input: file === '-' ? process.stdin : createReadStream(file), crlfDelay: Infinity })

/** `put "two words" x` → three words. @throws CommandError */
export function wordsOf(line: string): string[] {
  const words: string[] = []
  const pattern = /\s*(?:"((?:[^"\\]|\\.)*)"|([^\s"]+))/y
  const text = line.trim()
  while (pattern.lastIndex < text.length) {
    const match = pattern.exec(text)
    if (match === null) throw usageError(`a quote is not closed: ${text}`)
    words.push(match[1] === undefined ? match[2]! : match[1].replace(/\\(.)/g, '$1'))
  }
  return words
}

/** Runs lines, at most one transaction at a time. */
class TxnSession {
  readonly #client: KarstClient
  readonly #options: TxnCommandOptions
  #txn: Transaction | undefined

  constructor(client: KarstClient, options: TxnCommandOptions) {
    this.#client = client
    this.#options = options
  }

  async script(lines: Iterable<string> | AsyncIterable<string>): Promise<void> {
    try {
      for await (const line of lines) if (await this.#line(line) === 'quit') break
      if (this.#txn !== undefined) throw new CommandError('TxnOpen', 'the input ended before commit: the transaction was rolled back')
    } finally {
      await this.#txn?.rollback()
    }
  }

  async prompt(): Promise<void> {
    const lines = createInterface({ input: process.stdin, output: process.stdout, prompt: 'karst> ' })
    lines.prompt()
    for await (const line of lines) {
      try {
        if (await this.#line(line) === 'quit') break
      } catch (error) {
        if (!(error instanceof KarstError) && !(error instanceof CommandError)) throw error
        process.stderr.write(`karst: ${failureOf(error).message}\n`)
      }
      if (this.#txn?.isOpen === false) this.#txn = undefined
      lines.setPrompt(this.#txn === undefined ? 'karst> ' : 'karst (txn)> ')
      lines.prompt()
    }
    lines.close()
    await this.#txn?.rollback()
  }

  async #line(line: string): Promise<'quit' | undefined> {
    const [word = '', ...rest] = wordsOf(line)
    if (word === '' || word.startsWith('#')) return undefined
    switch (word.toLowerCase()) {
      case 'quit': case 'exit': return 'quit'
      case 'help':
        printLine(help)
        return undefined
      case 'begin':
        if (this.#txn !== undefined) throw usageError('a transaction is open: commit or rollback')
        if (rest.length > 1 || (rest.length === 1 && rest[0] !== 'pessimistic')) throw usageError('expected "begin" or "begin pessimistic"')
        this.#txn = this.#client.begin({ pessimistic: rest[0] === 'pessimistic', idleMs })
        return undefined
      case 'commit': case 'rollback': {
        const txn = this.#txn
        if (txn === undefined) throw usageError(`${word} without begin`)
        this.#txn = undefined
        if (word.toLowerCase() === 'rollback') await txn.rollback()
        else this.#say({ commitTs: await txn.commit() }, ({ commitTs }) => `committed at ${commitTs}`)
        return undefined
      }
      default:
        if (this.#txn !== undefined) await this.#run(this.#txn, word, rest)
        else await this.#client.transact(txn => this.#run(txn, word, rest))
    }
    return undefined
  }

  async #run(txn: Transaction, word: string, words: readonly string[]): Promise<void> {
    const bytes = words.map(text => bytesArgument(text, this.#options.hex === true))
    const [key, value] = bytes
    const takes = (least: number, most = least): void => {
      if (words.length >= least && words.length <= most) return
      throw usageError(`${word} takes ${least}${most > least ? ' or more' : ''} arguments; run "help" for the syntax`)
    }
    switch (word.toLowerCase()) {
      case 'get': case 'getforupdate': {
        takes(1)
        const found = word.toLowerCase() === 'get' ? await txn.get(key!) : await txn.getForUpdate(key!)
        return this.#row(words[0]!, found)
      }
      case 'put':
        takes(2)
        return txn.put(key!, value!)
      case 'insert':
        takes(2)
        return txn.insert(key!, value!)
      case 'del': case 'delete':
        takes(1)
        return txn.delete(key!)
      case 'lock':
        takes(1, Infinity)
        return await txn.lock(bytes)
      case 'scan': {
        takes(0, 2)
        const limit = words[1] === undefined ? 100 : Number(words[1])
        for await (const row of txn.scan(key === undefined ? {} : { prefix: key }, { limit })) this.#row(this.#text(row.key), row.value)
        return
      }
      default: throw usageError(`unknown statement ${word}; run "help" to list the statements`)
    }
  }

  #text(bytes: Uint8Array): string {
    const shown = bytesJson(bytes, this.#options.hex === true)
    return typeof shown === 'string' ? shown : `x'${shown.hex}'`
  }

  #row(key: string, value: Uint8Array | undefined): void {
    this.#say({ key, value: value === undefined ? null : bytesJson(value, this.#options.hex === true) }, () =>
      value === undefined ? `${key}\t(absent)` : `${key}\t${this.#text(value)}`)
  }

  #say<T>(fields: T, text: (fields: T) => string): void {
    if (this.#options.json) printJson(fields)
    else printLine(text(fields))
  }
}

