/**
 * Refuses new and changed rows in a table that `copyFrom` has replaced, because its successor would lack them. Deletes stay possible,
 * to free the space.
 *
 * The copy puts the target's name and id into the source's record. The mark counts only while that table exists, so dropping the target
 * of an interrupted copy makes the source writable again. Writers read the record anyway, and pay nothing until it has a mark.
 */
import { InvalidArgumentError } from '../errors.js'
import type { ReadOptions } from '../raw-client.js'
import type { Deadline } from '../txn/calls.js'
import { toTxnKey } from '../txn/keys.js'
import type { SnapshotReads } from '../txn/snapshot-reads.js'
import { Transaction } from '../txn/transaction.js'
import { catalogKey } from './keys.js'
import { decodeTable, readTable, writeTable, type StoredTable } from './stored-table.js'
import { bytesOf } from './values.js'

type Mark = NonNullable<StoredTable['copiedTo']>[number]
type ReadTable = (name: string) => Promise<StoredTable | undefined>

/** The marks whose targets still exist. */
async function validMarks(source: StoredTable | undefined, read: ReadTable): Promise<Mark[]> {
  const marks = source?.copiedTo ?? []
  const targets = await Promise.all(marks.map(({ name }) => read(name)))
  return marks.filter(({ id }, at) => targets[at]?.id === id && !targets[at].isDropped)
}

/** Adds or removes the source's mark for this target, and keeps those of its other copies. */
export async function setMark(txn: Transaction, from: Mark, to: Mark, isSet: boolean): Promise<void> {
  const source = await readTable(txn, from.name)
  if (source?.id !== from.id || isSet === (source.copiedTo ?? []).some(({ id }) => id === to.id)) return
  const marks = (await validMarks(source, name => readTable(txn, name))).filter(({ id }) => id !== to.id)
  if (isSet) marks.push({ name: to.name, id: to.id })
  writeTable(txn, from.name, { ...source, copiedTo: marks.length > 0 ? marks : undefined })
}

/** A table that receives a copy is in use again, whatever has replaced it before. */
export async function clearMarks(txn: Transaction, { name, id }: Mark): Promise<void> {
  const stored = await readTable(txn, name)
  if (stored?.id === id && stored.copiedTo !== undefined) writeTable(txn, name, { ...stored, copiedTo: undefined })
}

export class CopyMark {
  /** The last record that had a mark, unless that has been found void. */
  #marked: StoredTable | undefined
  /** The transactions that have stored a row. */
  readonly #writers = new WeakSet<Transaction>()

  constructor(
    readonly keyspace: number,
    readonly name: string,
  ) {}

  /** Call it for each version of the table's record that is read. */
  observe(stored: StoredTable): void {
    if (stored.copiedTo !== undefined) this.#marked = stored
  }

  /** Call it before a row is stored, and after the record was read for that write. @throws InvalidArgumentError */
  async checkWrite(txn: Transaction, options: ReadOptions = {}): Promise<void> {
    if (this.#marked !== undefined) {
      const access = Transaction.accessOf(txn)
      await this.#check(await access.reads(options), access.deadline(options))
    }
    this.#writers.add(txn)
  }

  /** For an alterable table, after its record was read at the commit timestamp. @throws InvalidArgumentError */
  async checkCommit(txn: Transaction, reads: SnapshotReads, deadline: Deadline): Promise<void> {
    if (this.#marked !== undefined && this.#writers.has(txn)) await this.#check(reads, deadline)
  }

  async #check(earlier: SnapshotReads, deadline: Deadline): Promise<void> {
    const marked = this.#marked
    const reads = await earlier.renewed(deadline)
    const read: ReadTable = async name => {
      const { value } = await reads.get(toTxnKey(this.keyspace, bytesOf(catalogKey(name))), deadline)
      return value && decodeTable(name, value)
    }
    const mark = (await validMarks(await read(this.name), read)).at(-1)
    if (mark !== undefined) {
      throw new InvalidArgumentError(
        `table ${this.name} was copied to ${mark.name}, which would not get this write: use ${mark.name}. ` +
          `To go back to ${this.name}, drop ${mark.name}`,
      )
    }
    if (this.#marked === marked) this.#marked = undefined
  }
}
