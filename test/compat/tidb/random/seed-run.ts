/** Runs the steps of one seed on karst and on unistore, and throws at the first difference. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import type mysql from 'mysql2/promise'
import { patienceMs } from '../../../../src/verify/waiting.js'
import { connectSql, scalar, type Row, type Sql } from '../kit.js'
import type { Query } from './queries.js'
import type { Read, Script, Step } from './script.js'
import type { Site } from './site.js'
import { StoreSteps } from './store-steps.js'

/** What the seeds have done, to show that a run without differences has compared something. */
export type Counts = Record<'queries' | 'rows' | 'copies' | 'locks' | 'splits' | 'index builds' | 'GC rounds', number>

type Sessions = Readonly<Record<'writer' | 'holder' | 'reader', Sql>>

const shortened = (value: string | null): string | null =>
  value === null || value.length <= 64
    ? value
    : `${value.length} bytes, md5 ${createHash('md5').update(value, 'latin1').digest('hex')}`

/** @returns a line for each row, or the number of changed rows */
async function linesOf(sql: Sql, text: string, isOrdered = false): Promise<string[]> {
  const [result] = await sql.query({ sql: text, timeout: 2 * patienceMs })
  if (!Array.isArray(result)) return [`${(result as mysql.ResultSetHeader).affectedRows} rows changed`]
  const lines = (result as unknown as Row[]).map(row => JSON.stringify(row.map(shortened)))
  return isOrdered ? lines : lines.sort()
}

function assertSame(found: readonly string[], wanted: readonly string[]): void {
  const at = [...wanted, undefined].findIndex((line, index) => line !== found[index])
  if (at < 0) return
  const around = (lines: readonly string[]): string => `${lines.length} rows: ${lines.slice(at, at + 3).join(' ')}`
  throw new Error(`the results differ from row ${at} on\n  karst:    ${around(found)}\n  unistore: ${around(wanted)}`)
}

export class SeedRun {
  /** All that was sent to karst, as SQL with comments. */
  readonly statements: string[] = []
  readonly #site: Site
  readonly #counts: Counts
  readonly #opened: Sql[] = []
  /** karst's timestamp at each mark. */
  readonly #marks = new Map<number, string>()
  /** unistore's rows for the reads at a mark. It runs them at the mark, because its snapshot reads can miss a row that has grown since. */
  readonly #rowsAtMarks = new Map<Read, string[]>()
  #steps: readonly Step[] = []
  #karst!: Sessions & { readonly cached: Sql }
  #reference!: Sessions
  #store: StoreSteps | undefined
  #firstTable = ''

  constructor(site: Site, counts: Counts) {
    this.#site = site
    this.#counts = counts
  }

  async run({ tables, steps }: Script): Promise<void> {
    const { plain, cached, reference } = this.#site.servers
    const open = async (tidb: { readonly port: number }): Promise<Sql> => {
      this.#opened.push(await connectSql(tidb))
      return this.#opened.at(-1)!
    }
    const sessions = async (tidb: { readonly port: number }): Promise<Sessions> => ({
      writer: await open(tidb),
      holder: await open(tidb),
      reader: await open(tidb),
    })
    this.#firstTable = tables[0]!
    this.#steps = steps
    try {
      this.#karst = { ...(await sessions(plain)), cached: await open(cached) }
      this.#reference = await sessions(reference)
      for (const step of steps) await this.#take(step)
      const store = await this.#storeSteps()
      await this.#take({ kind: 'write', session: 'writer', text: `admin check table ${tables.join(', ')}` })
      await this.#take({ kind: 'write', session: 'writer', text: `drop table ${tables.join(', ')}` })
      await store.destroy()
    } finally {
      this.#store?.close()
      for (const sql of this.#opened) sql.destroy()
    }
  }

  #onKarst(session: keyof Sessions | 'cached', text: string, isOrdered = false): Promise<string[]> {
    this.statements.push(`/* ${session} */ ${text};`)
    return linesOf(this.#karst[session], text, isOrdered)
  }

  #onReference(session: keyof Sessions, text: string, isOrdered = false): Promise<string[]> {
    return linesOf(this.#reference[session], text, isOrdered).catch((error: unknown) => {
      throw new Error(`unistore failed at: ${text}\n${String(error)}`)
    })
  }

  async #storeSteps(): Promise<StoreSteps> {
    const id = `select tidb_table_id from information_schema.tables where table_schema = 'test' and table_name = '${this.#firstTable}'`
    return (this.#store ??= await StoreSteps.open(this.#site.cluster, BigInt((await scalar(this.#karst.writer, id))!)))
  }

  async #take(step: Step): Promise<void> {
    if (!('text' in step) && step.kind !== 'read') this.statements.push(`-- ${JSON.stringify(step)}`)
    switch (step.kind) {
      case 'read':
        return await this.#read(step)
      case 'write':
        if (/^alter .* index/.test(step.text)) this.#counts['index builds']++
        return assertSame(
          await this.#onKarst(step.session, step.text),
          await this.#onReference(step.session, step.text),
        )
      case 'mark':
        return await this.#mark(step.mark)
      case 'split':
        this.#counts.splits++
        return void (await this.#onKarst('writer', step.text))
      case 'prewrite': {
        const locks = await (await this.#storeSteps()).prewrite(step.fractions, step.isExpired)
        return void (this.#counts.locks += locks)
      }
      case 'rollback':
        return await this.#store!.rollback()
      case 'gc':
        this.#counts['GC rounds']++
        return await (await this.#storeSteps()).collect(BigInt(this.#marks.get(step.mark)!))
    }
  }

  async #mark(mark: number): Promise<void> {
    const { writer } = this.#karst
    await writer.query('begin')
    this.#marks.set(mark, (await scalar(writer, 'select @@tidb_current_ts'))!)
    await writer.query('rollback')
    for (const step of this.#steps) {
      if (step.kind === 'read' && step.view === mark) this.#rowsAtMarks.set(step, await this.#wanted(step))
    }
  }

  #wanted({ query, view }: Read): Promise<string[]> {
    return this.#onReference(view === 'holder' ? view : 'reader', query.reference, query.isOrdered)
  }

  async #read(read: Read): Promise<void> {
    const { query, view, variables, isCopied } = read
    const session = view === 'holder' ? view : 'reader'
    const snapshot = typeof view === 'number' ? this.#marks.get(view)! : ''
    const wanted = this.#rowsAtMarks.get(read) ?? (await this.#wanted(read))
    const compare = async (on: typeof session | 'cached', set: string, times: number): Promise<void> => {
      await this.#onKarst(on, on === 'holder' ? set : `${set}, tidb_snapshot = '${snapshot}'`)
      for (let count = 0; count < times; count++) {
        assertSame(await this.#onKarst(on, query.text, query.isOrdered), wanted)
        this.#counts.queries++
        this.#counts.rows += wanted.length
      }
    }
    for (const set of variables) await compare(session, set, 1)
    // Only an equal request can hit TiDB's cache.
    if (session === 'reader') await compare('cached', variables[0]!, 2)
    if (isCopied) await this.#copy(query, wanted.length)
  }

  /** `copies` numbers its rows itself, so it keeps a row that the query returns twice. */
  async #copy({ text, width }: Query, rowCount: number): Promise<void> {
    const copy = this.#counts.copies++
    const fields = Array.from({ length: width }, (_, at) => `ifnull(crc32(c${at}), 'null')`)
    const insert = `insert into copies (copy, line) select ${copy}, concat_ws(' ', ${fields.join(', ')}) from (${text}) q`
    await this.#take({ kind: 'write', session: 'writer', text: insert })
    const select = `select line from copies where copy = ${copy}`
    const stored = await this.#onKarst('writer', select)
    assertSame(stored, await this.#onReference('writer', select))
    assert.equal(stored.length, rowCount)
  }
}
