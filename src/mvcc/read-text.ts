import { StorageError } from '../common/errors.js'
import { tsText, bytesText, describeKeyError, parseBytes, parseTs } from './text.js'
import type { GetResult, GetRead, Isolation, ReadAt, ReadRow, ScanResult, ScanRead } from './read.js'

/**
 * Formats a read as one line. Tests compare two readers by the text of their results, and use this line to replay a read on
 * which they disagree.
 */
export function describeRead(read: GetRead | ScanRead): string {
  const words: string[] = [read.kind, `ts=${tsText(read.ts)}`, `isolation=${read.isolation}`]
  if (read.resolvedLocks.length > 0) words.push(`resolved=${read.resolvedLocks.map(tsText).join()}`)
  if (read.committedLocks.length > 0) words.push(`committed=${read.committedLocks.map(tsText).join()}`)
  if (read.isReplicaRead) words.push('replica')
  if (read.needCommitTs) words.push('commitTs')
  words.push(`bytesMax=${read.bytesMax}`)
  if (read.kind === 'get') {
    words.push(`keys=${read.keys.map(bytesText).join()}`)
    return words.join(' ')
  }
  words.push(
    `start=${bytesText(read.start)}`,
    `end=${bytesText(read.end)}`,
    `rowsMax=${read.rowsMax}`,
    `keysMax=${read.keysMax}`,
  )
  if (read.isReverse) words.push('reverse')
  if (read.keysOnly) words.push('keysOnly')
  if (read.sampleStep > 1) words.push(`sampleStep=${read.sampleStep}`)
  return words.join(' ')
}

const isolations: readonly string[] = ['SI', 'RC', 'RcCheckTs'] satisfies readonly Isolation[]

/** The inverse of describeRead. Omitted fields default to SI, no limit and the whole range. @throws StorageError invalid */
export function parseRead(text: string): GetRead | ScanRead {
  const [kind, ...words] = text.trim().split(/\s+/)
  const facts = new Map(
    words.map(word => {
      const equals = word.indexOf('=')
      return equals < 0 ? [word, ''] : [word.slice(0, equals), word.slice(equals + 1)]
    }),
  )
  const list = (name: string): readonly string[] =>
    facts
      .get(name)
      ?.split(',')
      .filter(word => word !== '') ?? []
  const number = (name: string): number => Number(facts.get(name) ?? Number.MAX_SAFE_INTEGER)
  const isolation = facts.get('isolation') ?? 'SI'
  if ((kind !== 'get' && kind !== 'scan') || !isolations.includes(isolation))
    throw new StorageError('invalid', `not a read: ${text}`)
  const at: ReadAt = {
    ts: parseTs(facts.get('ts') ?? 'max'),
    isolation: isolation as Isolation,
    resolvedLocks: list('resolved').map(parseTs),
    committedLocks: list('committed').map(parseTs),
    isReplicaRead: facts.has('replica'),
    needCommitTs: facts.has('commitTs'),
  }
  const bytesMax = number('bytesMax')
  if (kind === 'get') return { ...at, kind, bytesMax, keys: list('keys').map(parseBytes) }
  return {
    ...at,
    kind,
    bytesMax,
    start: parseBytes(facts.get('start') ?? '0x'),
    end: parseBytes(facts.get('end') ?? '0x'),
    rowsMax: number('rowsMax'),
    keysMax: number('keysMax'),
    isReverse: facts.has('reverse'),
    keysOnly: facts.has('keysOnly'),
    sampleStep: Number(facts.get('sampleStep') ?? 0),
  }
}

const describeRow = (row: ReadRow): string =>
  row.error !== undefined
    ? `${bytesText(row.key)} ! ${describeKeyError(row.error)}`
    : `${bytesText(row.key)} = ${bytesText(row.value)}${row.commitTs === undefined ? '' : ` @${row.commitTs}`}`

/** Formats a result: one line per row, then the resume position and the statistics. */
export function describeResult(result: GetResult | ScanResult): string {
  const lines = result.rows.map(describeRow)
  if ('keysRead' in result) lines.push(`keys ${result.keysRead}`)
  else if (result.error !== undefined) lines.push(`! ${describeKeyError(result.error)}`)
  else lines.push(result.resume === undefined ? 'done' : `resume ${bytesText(result.resume)}`)
  const { processedVersions, processedVersionsSize, totalVersions } = result.statistics
  return `${lines.join('\n')}\nprocessed ${processedVersions} (${processedVersionsSize} bytes) of ${totalVersions} versions`
}
