/**
 * The only code that parses karst's own messages. Releases up to 0.6.0 send some facts only inside a sentence. Later ones send a code or
 * a field too, and each function here prefers that. A sentence may quote a name, an address or a key that a client has chosen, so
 * every pattern is anchored.
 *
 * The nodes, clients and tools of those releases still parse what this release sends. So the sentences below keep their wording, as do
 * "another cluster secret" and "TLS" in a refused connection, "has another writer" in a log backup's failure, and "backup to" in the
 * reason of a backup's GC barrier.
 */
import type { BusyCode, DialRefusal, RefusalCode, ServerError } from './errors.js'
import type { Obstacle, ObstacleKind, ObstacleLists } from './obstacles.js'

type Patterns<Code> = readonly (readonly [Code, RegExp])[]

const firstMatch = <Code>(patterns: Patterns<Code>, text: string): Code | undefined =>
  patterns.find(([, pattern]) => pattern.test(text))?.[0]

const refusals: Patterns<RefusalCode> = [
  ['StoreTombstone', /^store \d+ is a tombstone$/],
  ['OutdatedCopy', /^store \d+ was started from another copy of this folder, at /],
]

const busyReasons: Patterns<BusyCode> = [
  ['RecipientBusy', /^the recipient of the snapshot is busy$/],
  ['Throttled', /^(too many requests wait for timestamps:|timestamps are requested faster|a window of timestamps) /],
]

export function codeOf(error: ServerError): RefusalCode | BusyCode | undefined {
  if (error.kind === 'InvalidArgument') return error.code ?? firstMatch(refusals, error.reason)
  return error.kind === 'ServerIsBusy' ? (error.code ?? firstMatch(busyReasons, error.reason)) : undefined
}

/** Whether PD is too old for the action of a ChangeScheduling request. */
export const isUnknownAction = (error: ServerError): boolean =>
  error.kind === 'Unimplemented' || (error.kind === 'InvalidArgument' && error.reason.startsWith('unknown action '))

/** Whether the body of a 404 comes from a PD leader that does not know this prefix of forwarded paths. */
export const isUnknownPrefix = (body: string, prefix: string): boolean =>
  /^\{\s*"error":\s*"PD's leader has no page (.*)/.exec(body)?.[1]?.startsWith(prefix) === true

const dialRefusals: Patterns<DialRefusal> = [
  ['NameRefused', /^the name ".*" of the client's TLS certificate is not allowed: [^"]*$/],
  ['Tls', /^[^"]*\bTLS\b/],
]

/** Why a server has refused to open a WebSocket. @param code  the value of its header, if it sent one */
export const dialRefusalOf = (code: string | undefined, reason: string): DialRefusal | undefined =>
  code === undefined ? firstMatch(dialRefusals, reason) : dialRefusals.find(([known]) => known === code)?.[0]

/** Whether a replica cannot apply its log because of its store's disk. */
export const isDiskStall = (stall: { readonly reason: string; readonly source?: string | undefined }): boolean =>
  stall.source === undefined ? /^the (disk is full|engine )/.test(stall.reason) : stall.source === 'disk'

const obstacleTexts: Patterns<ObstacleKind> = [
  ['scheduling-paused', /^all scheduling is paused: resume it$/],
  ['pd-quorum', /^PD would lose its quorum, /],
]

/** The obstacles in PD's explanation of a node. */
export const obstaclesIn = (explanation: ObstacleLists): Obstacle[] =>
  explanation.obstacles.map((text, at) => ({
    kind: explanation.obstacleKinds?.[at] ?? firstMatch(obstacleTexts, text) ?? 'other',
    text,
  }))

interface Subjects {
  readonly storeIds?: readonly number[] | undefined
  readonly member?: string | undefined
}

const storesOfProblems = [
  /^store (\d+)\b/,
  /^region \d+ cannot apply entry \d+ of \d+ on store (\d+),/,
  /^region \d+: the replica on store ([\d, ]+) does not (?:respond|answer)$/,
  /^region \d+ has no leader: store (\d+) was the last/,
]

/** A problem from PD, with the stores or the member that it is about. */
export function withSubjects<Problem extends Subjects & { readonly text: string }>(
  problem: Problem,
): Problem & Subjects {
  if (problem.storeIds !== undefined || problem.member !== undefined) return problem
  const member = /^PD member (\S+) /.exec(problem.text)?.[1]
  if (member !== undefined) return { ...problem, member }
  const [stores] = storesOfProblems.flatMap(pattern => pattern.exec(problem.text)?.[1] ?? [])
  return stores === undefined ? problem : { ...problem, storeIds: stores.split(', ').map(Number) }
}
