import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { Finding } from './history.js'
import type { StoredVersion } from './stored-versions.js'

export interface DeliveredChange {
  readonly key: Uint8Array
  readonly value: Uint8Array | undefined
  readonly commitTs: bigint
}

type Version = Pick<StoredVersion, 'key' | 'value'> & { readonly commitTs: bigint }

const textOf = ({ key, value, commitTs }: Version): string =>
  `${commitTs} ${key}${value === undefined ? ' deleted' : `=${value.slice(0, 100)}`}`

/**
 * Compares what a watch of all keys delivered with the stored versions. Each must be delivered once, ordered by commit and then by key.
 *
 * @param fromTs  the start of the watch; versions at or below it are not delivered
 * @param collectedTs  versions at or below it may have been garbage-collected
 */
export function checkWatch(
  delivered: readonly DeliveredChange[],
  stored: readonly StoredVersion[],
  fromTs: bigint,
  collectedTs = 0n,
): readonly Finding[] {
  const received = delivered.map(({ key, value, commitTs }) => ({
    key: fromUtf8(key),
    value: value && fromUtf8(value),
    commitTs,
  }))
  const findings: Finding[] = []
  const report = (kind: string, text: string): void => {
    findings.push({ kind, text: `${kind}: ${text}` })
  }
  for (let at = 1; at < received.length; at++) {
    const one = received[at - 1]!
    const next = received[at]!
    const isInOrder = one.commitTs < next.commitTs || (one.commitTs === next.commitTs && one.key < next.key)
    if (!isInOrder)
      report(textOf(one) === textOf(next) ? 'twice' : 'order', `${textOf(next)} was delivered after ${textOf(one)}`)
  }
  const expected = new Set(stored.filter(({ commitTs }) => commitTs > fromTs).map(textOf))
  for (const text of received.map(textOf)) expected.delete(text)
  for (const text of expected) report('gap', `${text} was not delivered`)
  const known = new Set(stored.map(textOf))
  for (const one of received)
    if (one.commitTs > collectedTs && !known.has(textOf(one))) report('invented', `${textOf(one)} is not stored`)
  return findings
}
