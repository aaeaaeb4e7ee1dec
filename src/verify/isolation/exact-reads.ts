import type { Micro } from '../transactions/workloads.js'
import type { Finding, TxnLine } from './history.js'

const findingsMax = 8

interface Append {
  readonly element: number
  readonly commitTs: bigint
}

/**
 * Checks timestamps in a list-append history: a snapshot read must show an element if and only if it was committed at or below
 * the reader's snapshot timestamp (Percolator §2.2). The list-append check can pass with wrong timestamps, but watches and
 * historical reads depend on them. Lines without timestamps, and elements whose commit was not acknowledged, are skipped.
 */
export function checkExactReads(lines: readonly TxnLine[]): Finding[] {
  const done = lines.filter(({ f, type, value }) => f === 'txn' && type === 'ok' && Array.isArray(value))
  const appends = appendsOf(done)
  const findings: Finding[] = []
  for (const { value, start_ts: startTs, read_ts: readTs = startTs, commit_ts: commitTs } of done) {
    if (startTs === undefined || readTs === undefined) continue
    if (BigInt(readTs) < BigInt(startTs) || (readTs !== startTs && BigInt(readTs) > BigInt(commitTs ?? readTs))) {
      const text = `transaction ${startTs} reads at ${readTs}, which is before its start or after its commit`
      if (findings.push({ kind: 'inexact-read', text }) === findingsMax) return findings
    }
    const written = new Set<string>()
    for (const [kind, key, list] of value as readonly Micro[]) {
      if (kind !== 'r') written.add(key)
      if (kind !== 'r' || written.has(key)) continue
      const seen = new Set(list)
      const wrong = appends.get(key)?.find(append => seen.has(append.element) !== append.commitTs <= BigInt(readTs))
      if (wrong === undefined) continue
      const text =
        `a read of ${key} at ${readTs} ${seen.has(wrong.element) ? 'shows' : 'lacks'} ${wrong.element}, ` +
        `which was committed at ${wrong.commitTs}`
      if (findings.push({ kind: 'inexact-read', text }) === findingsMax) return findings
    }
  }
  return findings
}

function appendsOf(done: readonly TxnLine[]): ReadonlyMap<string, readonly Append[]> {
  const appends = new Map<string, Append[]>()
  for (const { value, commit_ts: commitTs } of done) {
    for (const [kind, key, element] of value as readonly Micro[]) {
      if (kind !== 'append' || commitTs === undefined) continue
      const known = appends.get(key) ?? []
      known.push({ element, commitTs: BigInt(commitTs) })
      appends.set(key, known)
    }
  }
  return appends
}
