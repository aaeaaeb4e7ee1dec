import type { Finding } from './history.js'

/** One transaction's use of one list: what it read from others, and what it appended. */
export interface ListUse {
  readonly txn: number
  /** The elements that the transaction read; undefined for a blind append, or if they are unknown. */
  readonly read: readonly number[] | undefined
  readonly isLocking: boolean
  readonly appended: readonly number[]
}

/** The writers of one key, in version order. */
export interface ListVersions {
  /** One entry per consecutive run of a writer's elements. */
  readonly writers: readonly { readonly txn: number; readonly end: number }[]
  /** Committed writers whose elements no read has seen. */
  readonly unseen: readonly number[]
}

/**
 * Derives a key's version order from the order of its list's elements, and reports reads that contradict each other.
 *
 * @param fateOf  a transaction's outcome
 */
export function versionsOf(
  key: string,
  uses: readonly ListUse[],
  fateOf: (txn: number) => 'ok' | 'fail' | 'info',
  find: (finding: Finding) => void,
): ListVersions {
  const writerOf = new Map<number, ListUse>()
  for (const use of uses) for (const element of use.appended) writerOf.set(element, use)
  const longest = uses.reduce<readonly number[]>(
    (best, { read }) => (read !== undefined && read.length > best.length ? read : best),
    [],
  )
  const report = (kind: string, text: string): void => {
    find({ kind, text: `${kind}: ${key} ${text}` })
  }
  if (new Set(longest).size < longest.length) report('duplicate-element', `was ${longest.join(' ')}`)
  for (const { read = [] } of uses) {
    const at = read.findIndex((element, position) => element !== longest[position])
    if (at >= 0) report('incompatible-order', `was ${read.join(' ')}, and ${longest.join(' ')}`)
  }
  for (const element of longest) {
    const writer = writerOf.get(element)
    if (writer === undefined) report('garbage-read', `had ${element}, which no transaction appended`)
    else if (fateOf(writer.txn) === 'fail') report('G1a', `had ${element}, from a failed transaction`)
  }
  for (const { txn, read = [] } of uses) {
    const last = read.at(-1)
    const writer = last === undefined ? undefined : writerOf.get(last)
    const isMiddle = writer !== undefined && writer.txn !== txn && writer.appended.at(-1) !== last
    if (isMiddle) report('G1b', `was read at ${last}, in the middle of a transaction`)
  }
  const writers: { txn: number; end: number }[] = []
  longest.forEach((element, at) => {
    const txn = writerOf.get(element)?.txn
    if (txn === undefined) return
    const previous = writers.at(-1)
    if (previous?.txn === txn) previous.end = at + 1
    else writers.push({ txn, end: at + 1 })
  })
  const seen = new Set(longest)
  const unseen = uses.filter(
    ({ txn, appended }) => appended.length > 0 && fateOf(txn) === 'ok' && !appended.some(element => seen.has(element)),
  )
  return { writers, unseen: unseen.map(({ txn }) => txn) }
}
