/** KvIngest: writes committed versions through the Raft log. */
import type { ServerError } from '../../common/errors.js'
import type { Term, Ts } from '../../common/ids.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { rangeOfKeys, wholeRegion, type RequestRange } from '../../common/keys/request-range.js'
import { err, ok, type Result } from '../../common/result.js'
import { Cf, type ScanPage } from '../../engine/api.js'
import { afterVersions } from '../../mvcc/keys.js'
import { readLater, type RegionStore } from '../../store/api.js'
import type { RequestContext, Requests, RpcResult } from '../../wire/messages.js'
import type { IngestRequest } from '../actions/ingest.js'
import { isAhead } from '../actions/key-errors.js'
import { boundsOf, ingestDirectly } from '../direct-ingest.js'
import { checkIngestKeys, checkKeys } from '../limits.js'
import type { IngestGuards } from './ingest-files.js'

type Respond = (result: RpcResult<'KvIngest'>) => void
type Keys = readonly Uint8Array[]
type Command = IngestRequest & { readonly context: RequestContext }

export interface RowIngestPorts extends Pick<IngestGuards, 'record'> {
  readonly store: RegionStore
  readonly keysMax: number | undefined
  /** Compares a timestamp with PD's time. If that is unknown, it fails the request instead. */
  readonly confirm: (ts: Ts, then: (isInFuture: boolean) => void) => void
  /** Runs the ingest as a transactional command, with latches and reads, in this term only. */
  readonly runCommand: (command: Command, keys: Keys, term: Term, done: Respond) => void
}

const noErrors = ok({ errors: [] })

/** The history must say in advance whether the versions are stamped. They nearly always are, and otherwise the first attempt aborts. */
export function ingestRows(ports: RowIngestPorts, request: Requests['KvIngest'], respond: Respond): void {
  attempt(ports, request, true, result => {
    if (result.ok && result.value.errors[0]?.kind === 'Abort') attempt(ports, request, false, respond)
    else respond(result)
  })
}

function attempt(ports: RowIngestPorts, request: Requests['KvIngest'], isStamped: boolean, respond: Respond): void {
  const { store } = ports
  const { context, commitTs, rows: puts, deletes } = request
  /** Runs `write` once the region's ingest history has the range that these wire keys span. */
  const recorded = (keys: Keys, write: (range: RequestRange, term: Term, done: Respond) => void): void => {
    ports.confirm(commitTs, isInFuture => {
      if (isInFuture) return respond(ok({ errors: [isAhead(commitTs, keys[0]!)] }))
      const range = rangeOfKeys(keys.map(encodeBytes))
      ports.record({
        context,
        range,
        oldestTs: commitTs,
        newestTs: commitTs,
        isStamped,
        findsGaps: true,
        hasKey: (matches, done) =>
          done(ok([...puts.unpack().map(({ key }) => key), ...deletes].some(key => matches(encodeBytes(key))))),
        refuse: respond,
        write: (term, ended) => write(range, term, result => ended(() => respond(result))),
      })
    })
  }
  if (puts.length + deletes.length === 0)
    return store.read(context, wholeRegion, viewed => respond(viewed.ok ? noErrors : viewed))
  if (request.isRangeUnused === true && deletes.length === 0) {
    const bounds = boundsOf(puts)
    if ('kind' in bounds) return respond(err(bounds))
    return recorded(bounds, (range, term, done) =>
      hasVersions(store, context, range, found => {
        if (!found.ok) return done(found)
        if (!found.value)
          return ingestDirectly(store, request, range, term, written => done(written.ok ? noErrors : written))
        // A resumed restore may have deleted these keys since, which only the command finds out.
        const rows = puts.unpack()
        ports.runCommand(
          { context, commitTs, rows, isStamped },
          rows.map(({ key }) => key),
          term,
          done,
        )
      }),
    )
  }
  const rows = [...puts.unpack(), ...deletes.map(key => ({ key, value: undefined }))]
  const keys = rows.map(({ key }) => key)
  const refusal = checkIngestKeys(keys) ?? checkKeys(keys, ports.keysMax)
  if (refusal !== undefined) return respond(err(refusal))
  recorded(keys, (_range, term, done) => ports.runCommand({ context, commitTs, rows, isStamped }, keys, term, done))
}

/** Whether the range may have commit records. */
function hasVersions(
  store: RegionStore,
  context: RequestContext,
  range: RequestRange,
  done: (result: Result<boolean, ServerError>) => void,
): void {
  const { start, last = start } = range
  const scan = { cf: Cf.Write, start, end: afterVersions(last), rowsMax: 1, bytesMax: 1 }
  store.read(context, range, viewed => {
    if (!viewed.ok) return done(viewed)
    readLater<ScanPage>(
      viewed.value,
      take => viewed.value.reader.scanLater(scan, take),
      ({ rows, more }) => done(ok(rows.length > 0 || more)),
      done,
    )
  })
}
